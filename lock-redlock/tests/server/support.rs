//! Starts servers, and connects backends and plain Redis clients to them.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Clock, FencingToken};
use lock_lab::{Server, WallClocks};
pub(crate) use lock_matrix::until;
use lock_redis::RedisConfig;
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::Action;
use lock_redlock::{Redis, RedlockBackend};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Shorter than the default of 60 s, so that the votes of new servers count sooner.
pub(crate) const LONGEST_LEASE: Duration = Duration::from_secs(3);

pub(crate) async fn start<const SERVERS: usize>() -> [Server; SERVERS] {
    Server::start_together(|ports: [_; SERVERS]| ports.map(lock_lab::redis)).await.unwrap()
}

/// Waits until servers that were just started have been up long enough for their votes to count.
pub(crate) async fn wait_for_voting_uptime() {
    // The reported uptime may be off by a second.
    sleep(LONGEST_LEASE + Duration::from_millis(1100)).await;
}

pub(crate) fn config(address: SocketAddr) -> RedisConfig {
    RedisConfig::new(address.ip().to_string(), address.port())
}

pub(crate) fn client(addresses: impl IntoIterator<Item = SocketAddr>) -> RedlockBackend {
    RedlockBackend::over(addresses.into_iter().map(|address| Redis::new(config(address))), LONGEST_LEASE)
}

pub(crate) fn claim() -> Claim {
    Claim::new("a".parse().unwrap(), LONGEST_LEASE)
}

/// Returns the token, if the lock is granted.
pub(crate) async fn try_acquire(client: &RedlockBackend, claim: &Claim) -> Option<FencingToken> {
    match client.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => Some(grant.token),
        Attempt::Contended(_) => None,
    }
}

/// Acquires the free lock.
pub(crate) async fn acquire(client: &RedlockBackend) -> Claim {
    let mut claim = claim();
    claim.token = Some(try_acquire(client, &claim).await.expect("the lock is free"));
    claim
}

pub(crate) async fn raw_connection(server: &Server) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
    // A busy machine can exceed the default response timeout of 500 ms.
    let no_timeouts = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    client.get_multiplexed_async_connection_with_config(&no_timeouts).await.unwrap()
}

/// Sends a command with a plain Redis client.
pub(crate) async fn query<T: FromRedisValue>(server: &Server, command: &str) -> T {
    let mut words = Cmd::new();
    for word in command.split(' ') {
        words.arg(word);
    }
    words.query_async(&mut raw_connection(server).await).await.unwrap()
}

/// Returns how many scripts the server has run by their hash.
pub(crate) async fn script_calls(server: &Server) -> u64 {
    let statistics = query::<String>(server, "INFO commandstats").await;
    let calls = statistics.split_once("cmdstat_evalsha:calls=").and_then(|(_, rest)| rest.split_once(','));
    calls.map_or(0, |(calls, _)| calls.parse().unwrap())
}

pub(crate) fn now() -> u64 {
    Clock::wall().duration_since(std::time::SystemTime::UNIX_EPOCH).unwrap().as_micros().try_into().unwrap()
}

pub(crate) async fn send_action(server: &Arc<Redis>, claim: &Claim, action: Action) -> Answer {
    Arc::clone(server).ask(Request::new(claim, action)).await.unwrap().answer
}

/// Starts three servers whose clocks can be set.
pub(crate) async fn start_with_clocks() -> ([Server; 3], WallClocks) {
    let clocks = WallClocks::new(3).unwrap();
    let setup = |port, number| clocks.for_server(lock_lab::redis(port), number);
    let servers = Server::start_together(|[a, b, c]| [setup(a, 0), setup(b, 1), setup(c, 2)]).await.unwrap();
    (servers, clocks)
}

/// Runs a client whose wall clock is ahead by `seconds`.
pub(crate) async fn with_fast_clock<T: Send + 'static>(
    seconds: u64,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    let run = || Builder::new_current_thread().enable_all().build().unwrap().block_on(work);
    spawn_blocking(move || Clock::ahead_by(Duration::from_secs(seconds), run)).await.unwrap()
}
