use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// How many claims of one client ask for their locks at once, at most. That is enough to keep a cluster busy. With more
/// at once, the answers would come so late that the requests are repeated.
const MOST: u32 = 64;

/// A cluster that takes longer for a claim is overloaded.
const SLOW: Duration = Duration::from_secs(2);

/// Limits how many claims ask for a lock at once. The others wait here, where they cost the cluster nothing and don't
/// hold up extensions.
///
/// The slower the cluster is, the fewer ask at once. Otherwise an overloaded cluster would spend its time on requests
/// that nobody waits for any more, answer none in time, and get all of them again.
#[derive(Debug)]
pub(crate) struct ConcurrencyLimit {
    room: Semaphore,
    /// How much of the room each claim takes at present. With all of it, only one claim asks at a time.
    share: AtomicU32,
}

/// Lasts while a claim asks.
pub(crate) struct Permit<'a> {
    limit: &'a ConcurrencyLimit,
    begun: Instant,
    _room: SemaphorePermit<'a>,
}

impl ConcurrencyLimit {
    pub(crate) fn new() -> Self {
        Self { room: Semaphore::new(MOST as usize), share: AtomicU32::new(1) }
    }

    /// Waits for less than `op_timeout`, so that the client learns that nothing was sent.
    pub(crate) async fn take(&self, op_timeout: Duration) -> Result<Permit<'_>> {
        let room = timeout(op_timeout * 4 / 5, self.room.acquire_many(self.share.load(Ordering::Relaxed)))
            .await
            .map_err(|_| {
                let message = "request not sent: the cluster is slow, and earlier acquires are still pending";
                Error::new(ErrorKind::Unavailable, message).without_effect()
            })?;
        Ok(Permit { limit: self, begun: Instant::now(), _room: room.expect("it is never closed") })
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let is_slow = self.begun.elapsed() >= SLOW;
        let next = |share: u32| Some(if is_slow { MOST.min(share * 2) } else { 1.max(share - 1) });
        // This can't fail: there always is a next value.
        let _ = self.limit.share.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
    }
}
