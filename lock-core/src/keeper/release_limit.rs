//! Limits the concurrent releases that no caller waits for, such as those of `close`.
//!
//! Without a limit, most of these releases would time out in the service's queue, and their retries would add to the
//! service's load. The limit applies only while responses keep arriving, since one unresponsive server must not delay
//! the releases on other servers.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

const LIMIT: usize = 1024;

/// After this time without a response, the number of releases in flight may double.
const STALL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct ReleaseLimit {
    /// How many more releases may start although `LIMIT` is reached. The next release holds this mutex while it waits.
    /// The mutex is fair, so releases start in order.
    allowance: Mutex<usize>,
    in_flight: AtomicUsize,
    completed: Notify,
}

/// Counts a release as in flight, for as long as the permit exists.
pub(super) struct ReleasePermit<'a>(&'a ReleaseLimit);

impl ReleaseLimit {
    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self { allowance, in_flight, completed: _ } = self;
        vec![
            ("releases in flight", in_flight.load(Ordering::Relaxed)),
            ("release at the limit", usize::from(allowance.try_lock().is_err())),
        ]
    }

    pub(super) async fn acquire(&self) -> ReleasePermit<'_> {
        let mut allowance = self.allowance.lock().await;
        loop {
            let in_flight = self.in_flight.load(Ordering::Relaxed);
            if in_flight < LIMIT || *allowance > 0 {
                break;
            }
            let has_stalled = timeout(STALL, self.completed.notified()).await.is_err();
            if has_stalled {
                *allowance = in_flight;
            }
        }
        let is_over_limit = self.in_flight.fetch_add(1, Ordering::Relaxed) >= LIMIT;
        *allowance = if is_over_limit { *allowance - 1 } else { 0 };
        ReleasePermit(self)
    }
}

impl Drop for ReleasePermit<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.0.completed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn releases_beyond_the_limit_wait_for_a_stall_which_doubles_it() {
        let limit = ReleaseLimit::default();
        let started = Instant::now();
        let mut permits = Vec::new();
        for (in_flight, stalls) in [(LIMIT, 0), (LIMIT + 1, 1), (LIMIT * 2, 1), (LIMIT * 2 + 1, 2)] {
            while permits.len() < in_flight {
                permits.push(limit.acquire().await);
            }
            assert_eq!(started.elapsed(), STALL * stalls, "{in_flight}");
        }
    }
}
