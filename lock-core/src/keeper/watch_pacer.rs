//! Limits how fast a client starts the watches of its held locks, and how many of their hints it checks concurrently.
//! Scheduled extensions are not limited, so they take priority.
//!
//! The limits are needed because one event can affect every watch of a client: a slow call stops all watches, and a
//! lost connection makes all of them return. A holder whose watch has to wait still detects a loss at its next
//! extension.
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use super::service::Service;
use crate::{BootTime, Clock};

/// How many watches may start in one [`INTERVAL`]. This limits the rate of starts and not their concurrency, since a
/// backend does not report when it has finished setting up a watch.
const STARTS_PER_INTERVAL: u32 = 200;
const INTERVAL: Duration = Duration::from_millis(100);

/// How many hints may be checked concurrently. This limits concurrency and not the rate: each hint may mean that a lock
/// is lost, so the checks should run as fast as the service responds.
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

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self { interval, checks, clock: _ } = self;
        vec![
            ("watch at the pacer", usize::from(interval.try_lock().is_err())),
            ("checks of hints", CONCURRENT_CHECKS - checks.available_permits()),
        ]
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

    /// Waits until one more hint may be checked. The caller has to hold the permit until the check gets a response or
    /// times out.
    pub(super) async fn wait_to_check(&self) -> OwnedSemaphorePermit {
        Arc::clone(&self.checks).acquire_owned().await.expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn watches_beyond_the_limit_start_in_the_next_interval() {
        let clock = Clock::tokio();
        let service = Service::new(Arc::new(crate::MemoryBackend::new()), &clock, crate::Timeouts::default());
        let pacer = WatchPacer::new(&clock);
        let started = clock.now();
        for earlier_watches in 0..=STARTS_PER_INTERVAL * 2 {
            pacer.wait_to_watch(&service).await;
            assert_eq!(clock.now().since(started), INTERVAL * (earlier_watches / STARTS_PER_INTERVAL));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_beyond_the_limit_waits_for_another_to_end() {
        let pacer = WatchPacer::new(&Clock::tokio());
        let start_check = || tokio::time::timeout(INTERVAL, pacer.wait_to_check());
        let mut running = Vec::new();
        for _ in 0..CONCURRENT_CHECKS {
            running.push(start_check().await.unwrap());
        }
        assert!(start_check().await.is_err());
        running.pop();
        assert!(start_check().await.is_ok());
    }
}
