//! The backend passes the whole suite on real servers, except for the cases that need a queue in order.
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

/// Instead of a minute, for which nobody wants to wait after each restart.
const LONGEST_LEASE: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let mut suites = vec![suite("three servers", start::<3>(Trouble::None))];
    if Extra::enabled() {
        let five = [
            ("five servers", Trouble::None),
            ("five servers, two dead", Trouble::TwoDead),
            ("five servers, one silent", Trouble::OneSilent),
        ];
        // The suites share one pool of threads.
        suites.extend(five.map(|(name, trouble)| {
            let suite = suite(&Extra::TOPOLOGIES.tag(name), start::<5>(trouble)).with_parallelism(5);
            if trouble == Trouble::None { suite } else { suite.with_degraded_service() }
        }));
    }
    Suite::run_together(suites)
}

fn suite(name: &str, start: impl Fn() -> Result<Service, String> + Send + Sync + 'static) -> Suite {
    Suite::starting(name, start)
        .with_processes(|addresses| backend(addresses.split(' ').map(|address| address.parse().expect("it is one"))))
        .with_expected_skips(EXPECTED_SKIPS)
        .with_version(Suite::VERSION)
}

fn backend(addresses: impl IntoIterator<Item = SocketAddr>) -> RedlockBackend {
    let server = |address: SocketAddr| Redis::new(RedisConfig::new(address.ip().to_string(), address.port()));
    RedlockBackend::over(addresses.into_iter().map(server), LONGEST_LEASE)
}

/// What is wrong with some of the servers all the time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    None,
    TwoDead,
    /// It lets clients connect, and never answers.
    OneSilent,
}

/// Servers of their own, with what an operator can do to them.
fn start<const SERVERS: usize>(trouble: Trouble) -> impl Fn() -> Result<Service, String> {
    move || {
        if let Some(reason) = REDIS.reason_to_skip() {
            return Err(reason);
        }
        let runtime = Runtime::new().expect("the system gives threads");
        let servers = runtime.block_on(Server::start_together(|ports: [_; SERVERS]| ports.map(lock_lab::redis)));
        let servers = servers.map_err(|error| error.to_string())?;
        let out_of_order = match trouble {
            Trouble::None => 0,
            Trouble::TwoDead => 2,
            Trouble::OneSilent => 1,
        };
        for server in &servers[..out_of_order] {
            match trouble {
                Trouble::OneSilent => server.stop(),
                _ => server.kill(),
            }
            .map_err(|error| error.to_string())?;
        }
        runtime.block_on(grow_old());
        Ok(service(servers.into(), out_of_order))
    }
}

/// The first servers are broken.
fn service(servers: Vec<Server>, out_of_order: usize) -> Service {
    let addresses = servers.iter().map(Server::address).collect::<Vec<_>>();
    let living = addresses[out_of_order..].to_vec();
    // Somebody may hold the lock on this many servers while another one can still get it.
    let spare = living.len() - (addresses.len() / 2 + 1);
    let (evicted, looked, linked, servers) = (living.clone(), living, addresses.clone(), Arc::new(servers));
    let text = addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    Service::new(move || backend(addresses.clone()))
        .with_address(text)
        .with_evict(move |name| {
            let servers = evicted.clone();
            async move {
                for server in servers {
                    let _: () = ask(server, redis::cmd("DEL").arg(key(&name))).await;
                }
            }
        })
        .with_look(move |name| {
            let servers = looked.clone();
            async move {
                let mut left = Vec::new();
                for server in servers {
                    left.extend(u64::try_from(ask::<i64>(server, redis::cmd("PTTL").arg(key(&name))).await));
                }
                left.sort_unstable();
                let until = left.len().checked_sub(spare + 1).map(|last| left[last]);
                until.map(|left| Entry::new().with_remaining(Duration::from_millis(left))).into_iter().collect()
            }
        })
        .with_link(move || {
            let (addresses, networks): (Vec<_>, Vec<_>) = linked.iter().copied().map(link).unzip();
            (backend(addresses), move |network| networks.iter().for_each(|set| set(network)))
        })
        .with_restart(move || {
            let servers = Arc::clone(&servers);
            async move {
                for server in &servers[out_of_order..] {
                    server.restart(Data::Lost).await.expect("it starts again");
                }
                grow_old().await;
            }
        })
}

/// Until the servers are old enough for a vote of their own.
async fn grow_old() {
    // Their age may be wrong by a second.
    tokio::time::sleep(LONGEST_LEASE + Duration::from_secs(1)).await;
}

fn key(name: &lock_core::LockName) -> String {
    format!("lock:{name}")
}

/// Asks a server with a plain client.
async fn ask<T: redis::FromRedisValue>(address: SocketAddr, command: &redis::Cmd) -> T {
    let client = redis::Client::open(format!("redis://{address}")).expect("the address is one");
    // By default it waits half a second for an answer, which a busy machine may need.
    let patient = redis::AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    let mut connection =
        client.get_multiplexed_async_connection_with_config(&patient).await.expect("the server is there");
    command.query_async(&mut connection).await.expect("the server answers")
}
