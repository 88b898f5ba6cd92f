use std::net::SocketAddr;

use lock_core::async_trait;
use lock_lab::{Port, Probe, RedisCluster, Server, ServerError, Setup, redis};

use crate::servers::{Access, Options, PASSWORD, Servers};
use crate::users::Users;

const ALL_PERMISSIONS: &str = "~* &* +@all";

/// A single Redis server, or the independent servers of a Redlock deployment.
#[derive(Default)]
struct Redis {
    servers: Vec<Server>,
    tls_ports: Vec<Port>,
}

pub(super) async fn start(count: usize, options: Options<'_>) -> Result<impl Servers + use<>, ServerError> {
    let mut redis = Redis::default();
    for _ in 0..count {
        let tls_port = Port::reserve().unwrap();
        redis.servers.push(Server::start(|port| setup(port, &tls_port, options)).await?);
        redis.tls_ports.push(tls_port);
    }
    if options.has_password {
        redis.set_password(PASSWORD).await;
    }
    Ok(redis)
}

fn setup(port: Port, tls_port: &Port, options: Options<'_>) -> Setup {
    let setup = options.with_environment(redis(port).with_args(options.settings));
    let Some(tls) = options.tls else { return setup };
    setup
        .with_args(["--tls-port", &tls_port.number().to_string(), "--tls-ca-cert-file", &tls.ca()])
        .with_args(["--tls-cert-file", &tls.path(), "--tls-key-file", &tls.key()])
        .with_args(["--tls-auth-clients", if options.is_mutual { "yes" } else { "no" }])
}

#[async_trait]
impl Servers for Redis {
    fn all(&self) -> &[Server] {
        &self.servers
    }

    fn url(&self, access: &Access) -> String {
        access.url(if self.servers.len() == 1 { "redis" } else { "redlock" })
    }

    async fn set_password(&self, password: &str) {
        set_user(&self.servers, "app", password, ALL_PERMISSIONS).await;
    }

    async fn add_users(&self) -> Users {
        add_users(&self.servers).await
    }

    fn tls_addresses(&self) -> Vec<SocketAddr> {
        self.tls_ports.iter().map(Port::address).collect()
    }
}

async fn set_user(servers: &[Server], name: &str, password: &str, permissions: &str) {
    let command = Probe::new(format!("ACL SETUSER {name} reset on >{password} {permissions}\r\n"), "+OK");
    for server in servers {
        assert!(command.succeeds(server.address()).await);
    }
}

async fn add_users(servers: &[Server]) -> Users {
    let permissions = ["~other:* &* +@all", "~* &* +@all -@write", "~lock:* &lock:* +@all"];
    for (name, permissions) in Users::NAMES.into_iter().zip(permissions) {
        set_user(servers, name, &Users::password(name), permissions).await;
    }
    Users::named()
}

pub(super) async fn start_cluster(options: Options<'_>) -> Result<RedisCluster, ServerError> {
    assert!(options.round_trip.is_none(), "a cluster would redirect its clients past the relays");
    let cluster = RedisCluster::start(3, 0, |setup, _| setup.with_args(options.settings)).await?;
    if options.has_password {
        cluster.set_password(PASSWORD).await;
    }
    Ok(cluster)
}

#[async_trait]
impl Servers for RedisCluster {
    fn all(&self) -> &[Server] {
        self.servers()
    }

    fn url(&self, access: &Access) -> String {
        access.url("redis+cluster")
    }

    async fn set_password(&self, password: &str) {
        set_user(self.servers(), "app", password, ALL_PERMISSIONS).await;
    }

    async fn add_users(&self) -> Users {
        add_users(self.servers()).await
    }
}
