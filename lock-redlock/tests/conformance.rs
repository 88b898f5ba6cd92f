//! The backend passes the whole suite on real servers, except for the cases that need a FIFO queue.
mod expected_skips;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Service, Suite};
use lock_lab::{Data, Extra, REDIS, Server, link};
use lock_redis::RedisConfig;
use lock_redlock::{Redis, RedlockBackend};
use tokio::runtime::Runtime;

use crate::expected_skips::EXPECTED_SKIPS;

/// Shorter than the default of 60 s, because the tests wait this long after each restart.
const LONGEST_LEASE: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let mut suites = vec![suite("three servers", start::<3>(Fault::None))];
    if Extra::enabled() {
        let five = [
            ("five servers", Fault::None),
            ("five servers, two dead", Fault::TwoDead),
            ("five servers, one silent", Fault::OneUnresponsive),
        ];
        // The suites share one pool of threads.
        suites.extend(five.map(|(name, fault)| {
            let suite = suite(&Extra::TOPOLOGIES.tag(name), start::<5>(fault)).with_parallelism(5);
            if fault == Fault::None { suite } else { suite.with_degraded_service() }
        }));
    }
    Suite::run_together(suites)
}

fn suite(name: &str, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    Suite::starting(name, start)
        .with_processes(|addresses| {
            backend(addresses.split(' ').map(|address| address.parse().expect("the address is valid")))
        })
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(addresses: impl IntoIterator<Item = SocketAddr>) -> RedlockBackend {
    let server = |address: SocketAddr| Redis::new(RedisConfig::new(address.ip().to_string(), address.port()));
    RedlockBackend::over(addresses.into_iter().map(server), LONGEST_LEASE)
}

/// A fault that some of the servers have during the whole suite.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    TwoDead,
    /// The server accepts connections, and never responds.
    OneUnresponsive,
}

/// Returns a function that starts dedicated servers, and injects `fault`.
fn start<const SERVERS: usize>(fault: Fault) -> impl Fn() -> Result<Service, String> {
    move || {
        if let Some(reason) = REDIS.reason_to_skip() {
            return Err(reason);
        }
        let runtime = Runtime::new().expect("the runtime starts");
        let servers = runtime.block_on(Server::start_together(|ports: [_; SERVERS]| ports.map(lock_lab::redis)));
        let servers = servers.map_err(|error| error.to_string())?;
        let faulty = match fault {
            Fault::None => 0,
            Fault::TwoDead => 2,
            Fault::OneUnresponsive => 1,
        };
        for server in &servers[..faulty] {
            match fault {
                Fault::OneUnresponsive => server.stop(),
                _ => server.kill(),
            }
            .map_err(|error| error.to_string())?;
        }
        runtime.block_on(wait_for_voting_uptime());
        Ok(service(servers.into(), faulty))
    }
}

/// The first `faulty` servers are dead or unresponsive.
fn service(servers: Vec<Server>, faulty: usize) -> Service {
    let addresses = servers.iter().map(Server::address).collect::<Vec<_>>();
    let healthy = addresses[faulty..].to_vec();
    // One client's grant can remain on this many servers without blocking another client.
    let spare = healthy.len() - (addresses.len() / 2 + 1);
    let (evicted, inspected, linked, servers) = (healthy.clone(), healthy, addresses.clone(), Arc::new(servers));
    let text = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    Service::new(move || backend(addresses.clone()))
        .with_address(text)
        .with_evict(move |name| {
            let servers = evicted.clone();
            async move {
                for server in servers {
                    let _: () = query(server, redis::cmd("DEL").arg(key(&name))).await;
                }
            }
        })
        .with_look(move |name| {
            let servers = inspected.clone();
            async move {
                let mut ttls = Vec::new();
                for server in servers {
                    ttls.extend(u64::try_from(query::<i64>(server, redis::cmd("PTTL").arg(key(&name))).await));
                }
                ttls.sort_unstable();
                let blocked_for = ttls.len().checked_sub(spare + 1).map(|last| ttls[last]);
                blocked_for.map(|ttl| Entry::new().with_remaining(Duration::from_millis(ttl))).into_iter().collect()
            }
        })
        .with_link(move || {
            let (addresses, networks): (Vec<_>, Vec<_>) = linked.iter().copied().map(link).unzip();
            (backend(addresses), move |network| networks.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move {
                for server in &servers[faulty..] {
                    server.restart(Data::Lost).await.expect("the server restarts");
                }
                wait_for_voting_uptime().await;
            }
        })
}

/// Waits until the servers have been up long enough for their votes to count.
async fn wait_for_voting_uptime() {
    // The reported uptime may be off by a second.
    tokio::time::sleep(LONGEST_LEASE + Duration::from_secs(1)).await;
}

fn key(name: &lock_core::LockName) -> String {
    format!("lock:{name}")
}

/// Sends a command with a plain Redis client.
async fn query<T: redis::FromRedisValue>(address: SocketAddr, command: &redis::Cmd) -> T {
    let client = redis::Client::open(format!("redis://{address}")).expect("the address is valid");
    // A busy machine can exceed the default response timeout of 500 ms.
    let no_timeouts = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection =
        client.get_multiplexed_async_connection_with_config(&no_timeouts).await.expect("the server is up");
    command.query_async(&mut connection).await.expect("the server responds")
}
