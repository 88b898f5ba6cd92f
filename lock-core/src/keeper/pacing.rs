//! Limits the work that one event can start for every held lock. Extensions are not limited, so they go first.
//!
//! A slow call stops all watches, a lost connection makes them all return, and `close` releases all locks. A holder
//! whose watch has to wait still detects a loss at its next extension.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::service::Service;
use crate::{BootTime, Clock};

/// How many watches start in one [`INTERVAL`]. This is a rate, since a backend does not report when a watch is set up.
const STARTS_PER_INTERVAL: u32 = 200;
const INTERVAL: Duration = Duration::from_millis(100);

/// How many hints are checked concurrently. This is not a rate, since each of those locks may be lost.
const CONCURRENT_CHECKS: usize = 256;

/// How many releases that no caller waits for are sent concurrently. With more, they would time out in the service's
/// queue, and their retries would add to its load.
const CONCURRENT_RELEASES: usize = 1024;

pub(super) struct Pacer {
    clock: Clock,
    /// The mutex is fair, so watches start in the order in which they became due.
    interval: Mutex<Interval>,
    checks: Arc<Semaphore>,
    releases: Semaphore,
}

struct Interval {
    ends_at: BootTime,
    starts: u32,
}

impl Pacer {
    pub(super) fn new(clock: &Clock) -> Self {
        Self {
            clock: clock.clone(),
            interval: Mutex::new(Interval { ends_at: BootTime::from_boot(Duration::ZERO), starts: 0 }),
            checks: Arc::new(Semaphore::new(CONCURRENT_CHECKS)),
            releases: Semaphore::new(CONCURRENT_RELEASES),
        }
    }

    /// Waits until one more watch may start, and no call is slow.
    pub(super) async fn wait_to_watch(&self, service: &Service) {
        let mut interval = self.interval.lock().await;
        if interval.starts == STARTS_PER_INTERVAL {
            self.clock.sleep_until(interval.ends_at).await;
        }
        service.wait_for_no_slow_calls().await;
        let now = self.clock.now();
        if now >= interval.ends_at {
            *interval = Interval { ends_at: now + INTERVAL, starts: 0 };
        }
        interval.starts += 1;
    }

    /// Waits until one more hint may be checked. The permit has to be held until the response or its timeout.
    pub(super) async fn wait_to_check(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.checks).acquire_owned().await.expect("the semaphore is never closed")
    }

    /// Waits until one more release may be sent. The permit has to be held until the response or its timeout.
    pub(super) async fn wait_to_release(&self) -> SemaphorePermit<'_> {
        self.releases.acquire().await.expect("the semaphore is never closed")
    }
}
