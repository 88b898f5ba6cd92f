//! Delays the proposals of waiters that compete without a queue.
//!
//! A proposal occupies a server for a round trip, so proposals collide unless they are about that far apart.
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::OwnerId;
use lock_core::internal::{Backoff, lock};

/// The shortest round trip that is assumed. Below it, the scheduling of the clients matters more than the network.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(2);

/// The longest one. It keeps the delays below the core's interval between polls.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// The upper bound of any delay.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// The upper bound of a waiter's delay in round trips. That is enough to separate a few dozen waiters.
const MAX_ROUND_TRIPS: u32 = 32;

/// How many waiters are remembered. The backend does not learn when one gives up, so all are then forgotten.
const MAX_WAITERS: usize = 1024;

#[derive(Default)]
pub(crate) struct Collisions {
    /// How long a majority took to respond to the last failed proposal.
    round_trip: Mutex<Duration>,
    waiters: Mutex<HashMap<OwnerId, Backoff>>,
}

impl Collisions {
    pub(super) fn record_round_trip(&self, round_trip: Duration) {
        *lock(&self.round_trip) = round_trip;
    }

    fn round_trip(&self) -> Duration {
        lock(&self.round_trip).clamp(MIN_ROUND_TRIP, MAX_ROUND_TRIP)
    }

    /// Returns the upper bounds of the random delays after the split votes of one call.
    pub(super) fn split_backoff(&self) -> Backoff {
        let round_trip = self.round_trip();
        Backoff::new(round_trip, (round_trip * 4).clamp(MIN_ROUND_TRIP * 16, MAX_DELAY / 2))
    }

    /// Returns how long a waiter lets a lock that has become free wait. That is zero the first time. If the waiter is
    /// woken again, another one was faster, and the delay grows.
    pub(crate) fn delay_after_release(&self, waiter: OwnerId) -> Duration {
        let round_trip = self.round_trip();
        let first = Backoff::after_immediate_retry(round_trip * 2, MAX_DELAY.min(round_trip * MAX_ROUND_TRIPS));
        let mut waiters = lock(&self.waiters);
        if waiters.len() == MAX_WAITERS {
            waiters.clear();
        }
        waiters.entry(waiter).or_insert(first).advance().mul_f64(fastrand::f64())
    }
}
