//! The backend passes the whole suite on real servers, except for the cases that need a FIFO queue.
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{Entry, Need, Service, Suite};
use lock_core::{LockUrl, Result};
use lock_lab::{Data, Extra, ServerError};
use lock_matrix::{Deployment, Kind, Options, Subject};
use lock_redis::RedisConfig;
use lock_redlock::{Redis, RedlockBackend};

const SUBJECT: Subject<RedlockBackend> = Subject { kind: Kind::Redlock, open, lacks: &[Need::Fifo] };

/// Shorter than the default of 60 s, because the tests wait this long after each restart.
const LONGEST_LEASE: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let mut suites = vec![SUBJECT.suite("three servers", || start(Size::Three, Fault::None))];
    if Extra::enabled() {
        let five = [
            ("five servers", Fault::None),
            ("five servers, two dead", Fault::TwoDead),
            ("five servers, one silent", Fault::OneUnresponsive),
        ];
        // The suites share one pool of threads.
        suites.extend(five.map(|(name, fault)| {
            let suite =
                SUBJECT.suite(&Extra::TOPOLOGIES.tag(name), move || start(Size::Five, fault)).with_parallelism(5);
            if fault == Fault::None { suite } else { suite.with_degraded_service() }
        }));
    }
    Suite::run_together(suites)
}

fn open(url: &str) -> Result<RedlockBackend> {
    let servers = RedisConfig::at_hosts(&mut url.parse::<LockUrl>()?.settings(), false)?;
    Ok(RedlockBackend::over(servers.into_iter().map(Redis::new), LONGEST_LEASE))
}

/// The number of servers.
#[derive(PartialEq, Eq)]
enum Size {
    Three,
    Five,
}

/// A fault that some of the servers have during the whole suite.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    None,
    TwoDead,
    /// The server accepts connections, and never responds.
    OneUnresponsive,
}

/// Starts dedicated servers, and injects `fault` into the first ones.
async fn start(size: Size, fault: Fault) -> Result<Service, ServerError> {
    let is_large = size == Size::Five;
    let deployment = Deployment::start_with(Kind::Redlock, Options { is_large, ..Options::default() }).await?;
    let faulty = match fault {
        Fault::None => 0,
        Fault::TwoDead => 2,
        Fault::OneUnresponsive => 1,
    };
    for server in &deployment.servers()[..faulty] {
        if fault == Fault::OneUnresponsive { server.stop()? } else { server.kill()? }
    }
    wait_for_voting_uptime().await;
    let healthy = deployment.addresses().split_off(faulty);
    // One client's grant can remain on this many servers without blocking another client.
    let spare = healthy.len() - (deployment.servers().len() / 2 + 1);
    let evicted = healthy.clone();
    let inspected = healthy;
    Ok(SUBJECT
        .service(&deployment, "")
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
                    let ttl: i64 = query(server, redis::cmd("PTTL").arg(key(&name))).await;
                    // The TTL of a missing key is negative.
                    if let Ok(ttl) = u64::try_from(ttl) {
                        ttls.push(ttl);
                    }
                }
                ttls.sort_unstable();
                let blocked_for = ttls.len().checked_sub(spare + 1).map(|last| ttls[last]);
                blocked_for.map(|ttl| Entry::new().with_remaining(Duration::from_millis(ttl))).into_iter().collect()
            }
        })
        .with_restart(move || {
            let deployment = deployment.clone();
            async move {
                for server in &deployment.servers()[faulty..] {
                    server.restart(Data::Lost).await.expect("the server restarts");
                }
                wait_for_voting_uptime().await;
            }
        }))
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
