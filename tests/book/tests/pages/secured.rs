//! Runs the pages' permission commands and TLS examples on servers that enforce both.
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use lock_lab::{RedisCluster, SentinelGroup, Server, mysql_query, psql};
use lock_matrix::{Certificate, Deployment, Kind, Options};

use crate::markdown::{blocks, only};
use crate::terminal::Terminal;

pub(crate) const PERMISSIONS: &str = "Permissions";
pub(crate) const CONNECT: &str = "Connect with TLS and a password";
pub(crate) const UPGRADE: &str = "From 0.1.0";

/// Uses the operations that a plain run does not. The force-release ends the run with status 70.
const OTHER_OPERATIONS: &str = "lockctl run held -- sh -ec \
    'lockctl list | grep held; lockctl inspect held; lockctl release --force held; sleep 100'";

/// Returns a terminal that has the files which the pages name.
async fn terminal() -> Terminal {
    let mut terminal = Terminal::for_code("").await;
    let directory = terminal.directory.path().to_owned();
    fs::write(directory.join("password"), "s3cret/p@ss\n").unwrap();
    for password in [
        "/run/secrets/redis",
        "/run/secrets/etcd-root",
        "/run/secrets/etcd",
        "/run/secrets/zk",
        "/run/secrets/postgres",
        "/run/secrets/mysql",
        "/run/secrets/sentinel",
    ] {
        terminal.substitute(password, directory.join("password").display().to_string());
    }
    terminal
}

/// Starts a service with TLS, whose certificate replaces the file `ca` of the pages.
async fn start(kind: Kind, ca: &'static str, settings: &[&str]) -> (Terminal, Deployment) {
    let mut terminal = terminal().await;
    let certificate = Certificate::signed();
    terminal.substitute(ca, certificate.ca());
    let deployment = terminal.start(kind, Options { tls: Some(&certificate), settings, ..Options::default() }).await;
    (terminal, deployment)
}

/// Starts Redis servers in place of `hosts`, and creates the page's user on them.
async fn start_redis(kind: Kind, hosts: &'static str) -> Terminal {
    let (mut terminal, deployment) = start(kind, "/etc/redis/ca.pem", &[]).await;
    terminal.substitute(hosts, deployment.access.hosts());
    create_redis_user(&terminal, &deployment.addresses()).await;
    terminal
}

async fn create_redis_user(terminal: &Terminal, servers: &[SocketAddr]) {
    for port in servers.iter().map(SocketAddr::port) {
        let grant = only("backends/redis.md", PERMISSIONS, "sh").replace("redis-cli", &format!("redis-cli -p {port}"));
        assert_eq!(terminal.run("sh", &grant).await.expect_success(), "OK\n");
    }
}

/// Runs the example of `page`, which has to work with the right password and fail with a wrong one.
async fn assert_example_works(terminal: &Terminal, page: &str) {
    let example = blocks(page, CONNECT, "sh").remove(0);
    let runs = terminal.lines_of("runs").len();
    terminal.run("sh", &example).await.expect_success();
    assert_eq!(terminal.lines_of("runs").len(), runs + 1);

    let export = example.lines().next().unwrap();
    let done = terminal.run("sh", &format!("{export}\n{OTHER_OPERATIONS}")).await;
    assert_eq!(done.status, Some(70), "{done:#?}");

    fs::write(terminal.directory.path().join("password"), "wrong").unwrap();
    let done = terminal.run("sh", &format!("{export}\nlockctl run reindex -- ./reindex")).await;
    assert_eq!(done.status, Some(77), "{done:#?}");
}

pub(crate) async fn the_redis_examples_work_with_tls_and_the_documented_acl() {
    let terminal = start_redis(Kind::Redis, "redis.example.com:6380").await;

    // The doc test only compiles the program, so its URL is used here.
    let program = terminal.localize(&only("backends/redis.md", CONNECT, "rust,no_run"));
    let locks = fencelock::connect(program.split('"').nth(1).unwrap()).await.unwrap();
    locks.lock("reindex").run(|_lease| async {}).await.unwrap();

    terminal.write("locks.toml", &terminal.localize(&only("reference/configuration.md", "Fields", "toml")));
    terminal.run("sh", &only("reference/configuration.md", "Fields", "sh")).await.expect_success();
    assert_eq!(terminal.lines_of("runs"), ["reindex"]);

    assert_example_works(&terminal, "backends/redis.md").await;
}

pub(crate) async fn the_sentinel_example_works_with_the_documented_acls() {
    let terminal = terminal().await;
    let group = SentinelGroup::start(Duration::from_secs(600), |setup, _| setup).await.unwrap();
    let addresses = Vec::from_iter(group.servers().iter().map(Server::address));
    let (data_servers, sentinels) = addresses.split_at(3);
    create_redis_user(&terminal, data_servers).await;
    for sentinel in sentinels {
        let grant =
            only("backends/redis-sentinel.md", PERMISSIONS, "sh").replace("26379", &sentinel.port().to_string());
        assert_eq!(terminal.run("sh", &grant).await.expect_success(), "OK\n");
    }
    let example = only("backends/redis-sentinel.md", "Connect through Sentinel", "sh")
        .replace("s1,s2,s3", &format!("app@{},{},{}", sentinels[0], sentinels[1], sentinels[2]))
        .replace('?', "?sentinel_username=watcher&password_file=/run/secrets/redis&");
    terminal.run("sh", &example).await.expect_success();
    assert_eq!(terminal.lines_of("runs"), ["reindex"]);

    let done = terminal.run("sh", &format!("{}\nlockctl doctor", example.lines().next().unwrap())).await;
    let warnings = done.stdout.lines().filter_map(|line| line.strip_prefix("warning")?.split_whitespace().next());
    assert_eq!(Vec::from_iter(warnings), ["failover", "replicas"], "{done:#?}");
    assert!(done.stdout.contains(&format!("replica {}", data_servers[1])), "{done:#?}");
}

pub(crate) async fn the_cluster_example_works_with_the_documented_acls() {
    let terminal = terminal().await;
    let cluster = RedisCluster::start(3, 1, |setup, _| setup).await.unwrap();
    let grants =
        ["backends/redis.md", "backends/redis-cluster.md"].map(|page| only(page, PERMISSIONS, "sh")).join("\n");
    for node in cluster.servers() {
        let grants = grants.replace("redis-cli", &format!("redis-cli -p {}", node.address().port()));
        assert_eq!(terminal.run("sh", &grants).await.expect_success(), "OK\nOK\n");
    }
    let example = only("backends/redis-cluster.md", "Connect to a cluster", "sh")
        .replace("n1,n2,n3", &format!("app@{}", cluster.servers()[0].address()))
        .replace('?', "?password_file=/run/secrets/redis&");
    terminal.run("sh", &example).await.expect_success();
    assert_eq!(terminal.lines_of("runs"), ["reindex"]);

    let checks = format!("{}\nlockctl list && lockctl doctor", example.lines().next().unwrap());
    let report = terminal.run("sh", &checks).await.expect_success();
    assert!(report.contains("all 3 primaries") && report.contains("no slot is migrating"), "{report}");
}

pub(crate) async fn the_redlock_example_works_with_tls_and_the_documented_acl() {
    let terminal = start_redis(Kind::Redlock, "one:6380,two:6380,three:6380").await;
    assert_example_works(&terminal, "backends/redlock.md").await;
}

pub(crate) async fn the_etcd_example_works_with_tls_and_the_documented_role() {
    let (mut terminal, deployment) = start(Kind::Etcd, "/etc/etcd/ca.pem", &[]).await;
    let plain = deployment.addresses()[0];
    terminal.substitute("etcdctl", format!("ETCDCTL_API=3 etcdctl --endpoints {plain} --command-timeout 60s"));
    terminal.substitute("one,two,three", deployment.access.hosts());
    // doctor warns about the version that Debian has.
    terminal.substitute("lockctl doctor", "lockctl doctor || [ $? = 1 ]");
    let [grant, enable] = blocks("backends/etcd.md", PERMISSIONS, "sh").try_into().unwrap();
    terminal.run("sh", &(enable + &grant)).await.expect_success();
    assert_example_works(&terminal, "backends/etcd.md").await;
}

pub(crate) async fn the_zookeeper_example_works_with_tls_and_the_documented_acl() {
    let (mut terminal, deployment) =
        start(Kind::ZooKeeper, "/etc/zookeeper/ca.pem", &["maxSessionTimeout=50000"]).await;
    let plain = deployment.addresses()[0];
    terminal
        .substitute("zkCli.sh -server localhost:2181", format!("/usr/share/zookeeper/bin/zkCli.sh -server {plain}"));
    terminal.substitute("one:2281,two:2281,three:2281", deployment.access.hosts());
    let done = terminal.run("sh", &only("backends/zookeeper.md", PERMISSIONS, "sh")).await;
    assert!(done.stderr.contains("Created /lock"), "{done:#?}");
    assert_example_works(&terminal, "backends/zookeeper.md").await;
}

pub(crate) async fn the_postgres_example_works_with_tls_and_the_printed_sql() {
    let (mut terminal, deployment) = start(Kind::Postgres, "/etc/postgresql/ca.pem", &[]).await;
    let address = deployment.addresses()[0];
    let mut admin = psql(address);
    admin.args(["-c", "CREATE DATABASE shop", "-c", "CREATE USER app PASSWORD 's3cret/p@ss'"]);
    assert!(admin.args(["-c", "CREATE USER reports PASSWORD 'word'"]).status().unwrap().success());
    terminal.substitute("psql", admin.get_program().display().to_string());
    terminal.substitute("db.example.com", address.to_string());
    terminal.substitute("$ADMIN_URL", format!("postgres://postgres@{address}/shop"));
    let upgrade = only("reference/upgrading.md", UPGRADE, "sh");
    let [create, grant] = blocks("backends/postgres.md", PERMISSIONS, "sh").try_into().unwrap();
    terminal.run("sh", &(create + &grant)).await.expect_success();
    terminal
        .run("sh", "lockctl run a --once-per 1h --url postgres://reports:word@db.example.com/shop true")
        .await
        .expect_success();
    let downgrade = "DROP TABLE fencelock.lock_watermarks; \
                     DROP PROCEDURE fencelock.lock_write_watermark_v1, fencelock.lock_execute_v2";
    let upgrade = upgrade.replace("-- Second procedure", "-- Watermarks") + &upgrade;
    let check = "psql \"$ADMIN_URL\" -c \"SELECT 'fencelock.lock_execute_v2'::regproc\"";
    terminal.run("sh", &format!("psql \"$ADMIN_URL\" -c '{downgrade}'\n{upgrade}\n{check}")).await.expect_success();
    let url = "postgres://app@db.example.com/shop?password_file=/run/secrets/postgres";
    terminal.run("sh", &format!("lockctl run a --once-per 1h --url '{url}' true")).await.expect_success();
    assert_example_works(&terminal, "backends/postgres.md").await;
}

pub(crate) async fn the_printed_mysql_schema_is_enough_for_doctor() {
    let (mut terminal, deployment) = start(Kind::MySql, "/etc/mysql/ca.pem", &[]).await;
    let server = &deployment.servers()[0];
    mysql_query(server.address(), "CREATE USER app IDENTIFIED BY 's3cret/p@ss' REQUIRE SSL").await.unwrap();
    terminal.substitute("db.example.com", deployment.access.hosts());
    let socket = server.directory().join("mysql.sock");
    terminal.substitute("| mysql", format!("| mariadb --no-defaults -uroot -S {}", socket.display()));
    terminal.run("sh", &only("backends/mysql.md", PERMISSIONS, "sh")).await.expect_success();
}
