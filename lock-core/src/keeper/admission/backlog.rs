//! Counts the pending calls. If there are so many that their keepers would saturate the client's thread, new calls are
//! shed on the caller's thread.
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::base::lock;
use crate::{BootTime, Clock};

const MAX: usize = 20_000;

/// Counts the keepers that have not run yet, and those that are waiting for admission.
#[derive(Default)]
pub(crate) struct Backlog {
    count: AtomicUsize,
    /// The time at which the count reached `MAX`. It is cleared once the count has fallen below half of `MAX`.
    filled_at: Mutex<Option<BootTime>>,
}

impl Backlog {
    pub(crate) fn add(&self) {
        self.count.fetch_add(1, Relaxed);
    }

    pub(crate) fn remove(&self) {
        let previous_count = self.count.fetch_sub(1, Relaxed);
        if previous_count == MAX / 2 {
            *lock(&self.filled_at) = None;
        }
    }

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> crate::keeper::Usage {
        let Self { count, filled_at } = self;
        vec![("calls in the backlog", count.load(Relaxed)), ("full backlog", lock(filled_at).iter().count())]
    }

    /// Returns how long the backlog has been full, or `None` if it has room now.
    pub(crate) fn full_for(&self, clock: &Clock) -> Option<Duration> {
        if self.count.load(Relaxed) < MAX {
            return None;
        }
        let now = clock.now();
        let filled_at = *lock(&self.filled_at).get_or_insert(now);
        Some(now.since(filled_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_is_full_from_its_maximum_and_remembers_that_down_to_half_of_it() {
        let clock = Clock::tokio();
        let backlog = Backlog::default();
        (1..MAX).for_each(|_| backlog.add());
        assert_eq!(backlog.full_for(&clock), None);
        backlog.add();
        assert_eq!(backlog.full_for(&clock), Some(Duration::ZERO));

        let second = Duration::from_secs(1);
        tokio::time::sleep(second).await;
        for (removed, full_for) in [(MAX / 2, second), (MAX / 2 + 1, Duration::ZERO)] {
            (0..removed).for_each(|_| backlog.remove());
            (0..removed).for_each(|_| backlog.add());
            assert_eq!(backlog.full_for(&clock), Some(full_for));
        }
    }
}
