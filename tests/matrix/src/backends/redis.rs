use std::net::SocketAddr;

use lock_core::async_trait;
use lock_lab::{Port, Probe, RedisCluster, Server, ServerError, Setup, redis};

use crate::servers::{Access, Options, PASSWORD, Servers};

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
        let command = Probe::new(format!("ACL SETUSER app reset on >{password} ~* &* +@all\r\n"), "+OK");
        for server in &self.servers {
            assert!(command.succeeds(server.address()).await);
        }
    }

    fn tls_addresses(&self) -> Vec<SocketAddr> {
        self.tls_ports.iter().map(Port::address).collect()
    }
}

pub(super) async fn start_cluster(options: Options<'_>) -> Result<RedisCluster, ServerError> {
    assert!(options.round_trip.is_none(), "a cluster would redirect its clients past the relays");
    RedisCluster::start(3, 0, |setup, _| setup.with_args(options.settings)).await
}

impl Servers for RedisCluster {
    fn all(&self) -> &[Server] {
        self.servers()
    }

    fn url(&self, access: &Access) -> String {
        access.url("redis+cluster")
    }
}
