# Servers for trying one job on several backends. They listen only on loopback, since they are not secured.
#
#   docker compose up --detach --wait
#   lockctl run hello --url URL -- printenv LOCK_TOKEN
#   docker compose down --volumes
#
# Each service has its URL in `x-url`. To start only some, name them after `up`.
name: fencelock

services:
  redis:
    x-url: redis://127.0.0.1
    image: redis:8
    ports: ["127.0.0.1:6379:6379"]
    healthcheck:
      test: [CMD, redis-cli, ping]
      <<: &polling {interval: 2s, retries: 60}

  etcd:
    x-url: etcd://127.0.0.1
    image: gcr.io/etcd-development/etcd:v3.5.30
    command: [etcd, --listen-client-urls, "http://0.0.0.0:2379", --advertise-client-urls, "http://127.0.0.1:2379"]
    ports: ["127.0.0.1:2379:2379"]
    healthcheck:
      test: [CMD, etcdctl, endpoint, health]
      <<: *polling

  zookeeper:
    x-url: zookeeper://127.0.0.1
    image: zookeeper:3.9
    ports: ["127.0.0.1:2181:2181"]
    healthcheck:
      test: [CMD, zkServer.sh, status]
      <<: *polling

  postgres:
    x-url: postgres://app:secret@127.0.0.1/locks
    image: postgres:18
    environment: {POSTGRES_USER: app, POSTGRES_PASSWORD: secret, POSTGRES_DB: locks}
    ports: ["127.0.0.1:5432:5432"]
    healthcheck:
      # Over TCP, since the temporary server that creates the database listens only on its socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, app, --dbname, locks]
      <<: *polling

  mysql:
    x-url: mysql://app:secret@127.0.0.1/locks
    image: mysql:8.4
    environment: {MYSQL_USER: app, MYSQL_PASSWORD: secret, MYSQL_DATABASE: locks, MYSQL_RANDOM_ROOT_PASSWORD: "yes"}
    ports: ["127.0.0.1:3306:3306"]
    healthcheck:
      test: [CMD, mysqladmin, ping, --host, 127.0.0.1]
      <<: *polling
