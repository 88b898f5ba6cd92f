//! Tests of the backend on servers with scripted responses, in paused time.
mod acquire;
mod connections;
mod errors;
mod inspect;
mod queue;
mod release;
mod stub;
mod watch;
mod watermark;

use std::time::{Duration, SystemTime};

use lock_core::{Claim, Clock, FencingToken, LockName};
use lock_redis::parts::StoredGrant;
use tokio::time::Instant;

pub(crate) const MAX_TTL: Duration = Duration::from_secs(60);

/// A second in microseconds, the unit of tokens.
pub(crate) const SECOND: u64 = 1_000_000;
pub(crate) const HOUR: u64 = 3600 * SECOND;

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the wall clock's time as a token. It does not follow the paused time.
pub(crate) fn now() -> u64 {
    Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros().try_into().unwrap()
}

/// Returns another client's grant, which expires in `seconds`.
pub(crate) fn grant(token: u64, seconds: u64) -> StoredGrant {
    StoredGrant::new(format!("{} {token} ", "1".repeat(32)), Some(Duration::from_secs(seconds)))
}

fn name() -> LockName {
    "a".parse().unwrap()
}

fn claim() -> Claim {
    Claim::new(name(), ms(30_000))
}

fn token(value: u64) -> Option<FencingToken> {
    Some(FencingToken::new(value).unwrap())
}

async fn timed<T>(call: impl Future<Output = T>) -> (T, Duration) {
    let start = Instant::now();
    (call.await, start.elapsed())
}
