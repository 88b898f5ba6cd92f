//! Sheds a call on the caller's thread, if so many are pending that their keepers would saturate the client's thread.
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crate::base::lock;
use crate::{BootTime, Clock};

const MAX: usize = 20_000;

/// Counts the keepers that have not run yet, or wait for admission.
#[derive(Default)]
pub(crate) struct Backlog {
    count: AtomicUsize,
    /// When the count reached its maximum. It is reset once the count has halved.
    filled_at: Mutex<Option<BootTime>>,
}

impl Backlog {
    pub(crate) fn add(&self) {
        self.count.fetch_add(1, Relaxed);
    }

    pub(crate) fn remove(&self) {
        if self.count.fetch_sub(1, Relaxed) == MAX / 2 {
            *lock(&self.filled_at) = None;
        }
    }

    /// Returns for how long it has been full, if there is no room now.
    pub(crate) fn full_for(&self, clock: &Clock) -> Option<Duration> {
        if self.count.load(Relaxed) < MAX {
            return None;
        }
        let now = clock.now();
        let filled_at = *lock(&self.filled_at).get_or_insert(now);
        Some(now.since(filled_at))
    }
}
