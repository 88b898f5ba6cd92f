//! Some servers, and plain clients of them for the other side of every test.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Clock, FencingToken};
use lock_lab::{Server, WallClocks};
use lock_redis::RedisConfig;
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::Action;
use lock_redlock::{Redis, RedlockBackend};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, FromRedisValue};
use tokio::runtime::Builder;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// Instead of a minute.
pub(crate) const LONGEST_LEASE: Duration = Duration::from_secs(3);

pub(crate) async fn start<const SERVERS: usize>() -> [Server; SERVERS] {
    Server::start_together(|ports: [_; SERVERS]| ports.map(lock_lab::redis)).await.unwrap()
}

/// Until servers that were just started have votes of their own.
pub(crate) async fn grow_old() {
    // Their age may be wrong by a second.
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

/// The token, if the claim gets the lock.
pub(crate) async fn tries(client: &RedlockBackend, claim: &Claim) -> Option<FencingToken> {
    match client.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => Some(grant.token),
        Attempt::Contended(_) => None,
    }
}

/// Takes the lock, which is free.
pub(crate) async fn acquires(client: &RedlockBackend) -> Claim {
    let mut claim = claim();
    claim.token = Some(tries(client, &claim).await.expect("it is free"));
    claim
}

pub(crate) async fn plain(server: &Server) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://{}", server.address())).unwrap();
    // By default it waits half a second for an answer, which a busy machine may need.
    let patient = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
    client.get_multiplexed_async_connection_with_config(&patient).await.unwrap()
}

/// Asks a server with a plain client.
pub(crate) async fn ask<T: FromRedisValue>(server: &Server, command: &str) -> T {
    let mut words = Cmd::new();
    command.split(' ').for_each(|word| _ = words.arg(word));
    words.query_async(&mut plain(server).await).await.unwrap()
}

/// Waits until something is true.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    while !holds().await {
        sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) fn now() -> u64 {
    Clock::wall().duration_since(std::time::SystemTime::UNIX_EPOCH).unwrap().as_micros().try_into().unwrap()
}

pub(crate) async fn decides(server: &Arc<Redis>, claim: &Claim, action: Action) -> Answer {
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
