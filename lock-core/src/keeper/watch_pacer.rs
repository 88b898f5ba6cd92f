//! Limits the work for the watches of held locks. Extensions are not limited, so they go first.
//!
//! One event can affect every watch of a client: a slow call stops them, and a lost connection makes them return. A
//! holder whose watch has to wait still detects a loss at its next extension.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use super::service::Service;
use crate::{BootTime, Clock};

/// How many watches start in one [`INTERVAL`]. This is a rate, since a backend does not report when a watch is set up.
const STARTS_PER_INTERVAL: u32 = 200;
const INTERVAL: Duration = Duration::from_millis(100);

/// How many hints are checked concurrently. This is not a rate, since each of those locks may be lost.
const CONCURRENT_CHECKS: usize = 256;

pub(super) struct WatchPacer {
    clock: Clock,
    /// The mutex is fair, so watches start in the order in which they became due.
    interval: Mutex<Interval>,
    checks: Arc<Semaphore>,
}

struct Interval {
    ends_at: BootTime,
    starts: u32,
}

impl WatchPacer {
    pub(super) fn new(clock: &Clock) -> Self {
        Self {
            clock: clock.clone(),
            interval: Mutex::new(Interval { ends_at: BootTime::from_boot(Duration::ZERO), starts: 0 }),
            checks: Arc::new(Semaphore::new(CONCURRENT_CHECKS)),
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
}
