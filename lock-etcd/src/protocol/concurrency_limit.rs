//! Limits the number of concurrent acquires of one client.
//!
//! Acquires beyond the limit wait in the client, where they neither load the cluster nor delay extensions.
//!
//! The limit shrinks when the cluster is slow. With a fixed limit, an overloaded cluster would spend its time on
//! requests that have already timed out. It would respond to none in time, and so would receive all of them again.
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// The highest limit. It is enough to keep a cluster busy. With a higher one, responses would be so late that the
/// requests are resent.
const MAX_CONCURRENT: u32 = 64;

/// An acquire that lasts this long indicates an overloaded cluster.
const SLOW: Duration = Duration::from_secs(2);

pub(crate) struct ConcurrencyLimit {
    permits: Semaphore,
    /// How many permits each acquire needs. A higher number lowers the limit: at [`MAX_CONCURRENT`], only one acquire
    /// runs at a time.
    permits_per_acquire: AtomicU32,
}

/// Held during an acquire. Dropping it adjusts the limit.
pub(crate) struct Permit<'a> {
    limit: &'a ConcurrencyLimit,
    started_at: Instant,
    _permits: SemaphorePermit<'a>,
}

impl ConcurrencyLimit {
    pub(crate) fn new() -> Self {
        Self { permits: Semaphore::new(MAX_CONCURRENT as usize), permits_per_acquire: AtomicU32::new(1) }
    }

    /// Waits for a permit. Gives up before `op_timeout` has passed, so that the caller gets this method's error, which
    /// says that no request was sent.
    pub(crate) async fn acquire(&self, op_timeout: Duration) -> Result<Permit<'_>> {
        let count = self.permits_per_acquire.load(Ordering::Relaxed);
        let permits = timeout(op_timeout * 4 / 5, self.permits.acquire_many(count)).await.map_err(|_| {
            let message = "overloaded: earlier calls have no response yet; the request was not sent";
            Error::new(ErrorKind::Unavailable, message).without_effect()
        })?;
        Ok(Permit {
            limit: self,
            started_at: Instant::now(),
            _permits: permits.expect("the semaphore is never closed"),
        })
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let is_slow = self.started_at.elapsed() >= SLOW;
        let adjust = |count: u32| {
            let adjusted = if is_slow { count * 2 } else { count - 1 };
            Some(adjusted.clamp(1, MAX_CONCURRENT))
        };
        // This cannot fail, since `adjust` always returns a value.
        let _ = self.limit.permits_per_acquire.fetch_update(Ordering::Relaxed, Ordering::Relaxed, adjust);
    }
}
