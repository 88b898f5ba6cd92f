use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::port_translator::PortMapping;
use crate::redis::{self, POLL_INTERVAL, redis};
use crate::{Port, Probe, REDIS, Server, ServerError, Setup, background_runtime, port_translator};

// The indexes of a group's servers.
const DATA_SERVERS: Range<usize> = 0..3;
const SENTINELS: Range<usize> = 3..6;
const FIRST_PRIMARY: usize = DATA_SERVERS.start;
const FIRST_SENTINEL: usize = SENTINELS.start;

const REPLICA_COUNT: usize = 2;

/// Returns the setup for a sentinel that monitors the service `main` at `primary`, with a quorum of 2.
///
/// Add directives with [`Setup::with_file`] and the path `sentinel.conf`. A restart resets that file.
pub fn redis_sentinel(port: Port, primary: SocketAddr) -> Setup {
    let config = format!(
        "bind 127.0.0.1\nport {}\nsentinel monitor main {} {} 2\n",
        port.number(),
        primary.ip(),
        primary.port()
    );
    Setup::new(REDIS, port)
        .with_file("sentinel.conf", config)
        .with_args(["sentinel.conf", "--sentinel"])
        .with_probe(Probe::new("PING\r\n", "\r\n"))
}

/// A Redis primary, two replicas and three sentinels. The sentinels monitor the primary as the service `main`.
///
/// Servers 0 to 2 store data, and server 0 starts as the primary. Servers 3 to 5 are the sentinels. The methods that
/// wait have no timeout.
#[derive(Debug)]
#[non_exhaustive]
pub struct SentinelGroup {
    servers: Vec<Server>,
    translators: Mutex<JoinSet<()>>,
}

impl SentinelGroup {
    /// Starts the servers, and waits until a failover is possible. The sentinels consider a server down after it has
    /// been unresponsive for `down_after`. `customize` receives the setup and the index of each data server.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Server::start`].
    pub async fn start(down_after: Duration, customize: impl Fn(Setup, usize) -> Setup) -> Result<Self, ServerError> {
        let data = Server::start_together(|ports: [Port; 3]| {
            let primary = ports[FIRST_PRIMARY].number().to_string();
            std::array::from_fn::<_, 3, _>(|index| {
                let mut setup = redis(ports[index].clone()).with_args(["--repl-diskless-sync-delay", "0"]);
                if index != FIRST_PRIMARY {
                    setup = setup.with_args(["--replicaof", "127.0.0.1", &primary]);
                }
                customize(setup, index)
            })
        });
        let mut group = Self { servers: data.await?.into(), translators: Mutex::default() };
        group.wait_for_replicas(FIRST_PRIMARY, REPLICA_COUNT).await;

        let primary = group.servers[FIRST_PRIMARY].address();
        let sentinels = Server::start_together(|ports: [Port; 3]| {
            std::array::from_fn::<_, 3, _>(|index| {
                redis_sentinel(ports[index].clone(), primary)
                    .with_file("sentinel.conf", config(&ports, index, down_after))
            })
        });
        group.servers.extend(sentinels.await?);

        let is_connected = |response: &str| !response.contains("disconnected");
        // A replica that is replicating has the `master-link-status` "ok".
        let are_replicating =
            |replicas: &str| is_connected(replicas) && replicas.matches("\nok\r").count() == REPLICA_COUNT;
        for sentinel in SENTINELS {
            group.wait_until(sentinel, "SENTINEL REPLICAS main", are_replicating).await;
            group.wait_until(sentinel, "SENTINEL SENTINELS main", is_connected).await;
            group.wait_until(sentinel, "SENTINEL MASTER main", is_connected).await;
        }
        Ok(group)
    }

    /// Returns the data servers, followed by the sentinels.
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// Returns the lock URL of the service.
    pub fn url(&self) -> String {
        url(self.servers[SENTINELS].iter().map(Server::address))
    }

    /// Returns the lock URL for a client that reaches the six servers only at `addresses`, which are usually those of
    /// relays. In the sentinels' responses, the client sees the ports from `addresses` instead of the data servers' own
    /// ports.
    ///
    /// # Panics
    ///
    /// Panics if no port is available, or if there are fewer than six addresses.
    pub fn url_via(&self, addresses: &[SocketAddr]) -> String {
        let mut ports = Vec::new();
        for (server, address) in self.servers[DATA_SERVERS].iter().zip(addresses) {
            ports.push(PortMapping { reported: server.address().port(), replacement: address.port() });
        }

        let mut translators = lock(&self.translators);
        let _runtime = background_runtime::runtime().enter();
        let mut proxies = Vec::new();
        for sentinel in &addresses[SENTINELS] {
            let port = Port::reserve().expect("failed to reserve a port");
            let listener = port.listen().expect("failed to listen on a reserved port");
            translators.spawn(port_translator::serve(listener, *sentinel, ports.clone()));
            proxies.push(port.address());
        }
        url(proxies.into_iter())
    }

    /// Sends an inline command other than `PING` to a server, and returns the raw RESP2 response.
    ///
    /// # Errors
    ///
    /// Returns the OS error if the connection fails.
    pub async fn command(&self, server: usize, command: &str) -> io::Result<String> {
        redis::command(&self.servers[server], command).await
    }

    /// Repeats a [command](Self::command) until `is_expected` accepts its response.
    pub async fn wait_until(&self, server: usize, command: &str, is_expected: impl Fn(&str) -> bool) {
        redis::wait_until(&self.servers[server], command, is_expected).await;
    }

    /// Waits until `count` replicas have synchronized with the server `primary` and sent it an acknowledgement.
    pub async fn wait_for_replicas(&self, primary: usize, count: usize) {
        redis::wait_for_replicas(&self.servers[primary], count).await;
    }

    /// Starts a planned failover with `SENTINEL FAILOVER` on the first sentinel, and waits until a replica of the
    /// server `old` has been promoted. The sentinels can take up to another second to report the new primary.
    pub async fn begin_failover(&self, old: usize) {
        self.wait_until(FIRST_SENTINEL, "SENTINEL FAILOVER main", |response| response.starts_with("+OK")).await;
        for server in DATA_SERVERS.filter(|server| *server != old).cycle() {
            if self.command(server, "ROLE").await.is_ok_and(|role| role.contains("master")) {
                return;
            }
            sleep(POLL_INTERVAL / 4).await;
        }
    }

    /// Waits until the first sentinel reports a primary other than the server `old`. Returns the new primary's index.
    pub async fn wait_for_failover(&self, old: usize) -> usize {
        loop {
            let address =
                self.command(FIRST_SENTINEL, "SENTINEL GET-MASTER-ADDR-BY-NAME main").await.unwrap_or_default();
            for server in DATA_SERVERS {
                let port = self.servers[server].address().port();
                if server != old && address.contains(&format!("\n{port}\r")) {
                    return server;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the directives for the sentinel at `ports[index]`. They list the other sentinels, which saves the seconds
/// that the sentinels would need to discover each other.
fn config(ports: &[Port], index: usize, down_after: Duration) -> String {
    let mut config = format!(
        "sentinel myid {index:040}\nsentinel down-after-milliseconds main {}\nsentinel failover-timeout main 5000\n",
        down_after.as_millis()
    );
    for (other, port) in ports.iter().enumerate().filter(|(other, _)| *other != index) {
        config += &format!("sentinel known-sentinel main 127.0.0.1 {} {other:040}\n", port.number());
    }
    config
}

fn url(sentinels: impl Iterator<Item = SocketAddr>) -> String {
    format!("redis+sentinel://{}/main", sentinels.map(|address| address.to_string()).collect::<Vec<_>>().join(","))
}
