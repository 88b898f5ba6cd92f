//! Delays the proposals of waiters that compete without a queue.
//!
//! A proposal occupies a server for one round trip. Two proposals therefore collide unless they are sent about a round
//! trip apart.
use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::OwnerId;
use lock_core::internal::{Backoff, lock};

/// The shortest round trip that is assumed. Below it, the scheduling of the clients matters more than the network.
const MIN_ROUND_TRIP: Duration = Duration::from_millis(2);

/// The longest round trip that is assumed. This limit keeps the delays shorter than lock-core's polling interval.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// The upper bound of any delay.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// The upper bound of a waiter's delay in round trips. That is enough to separate a few dozen waiters.
const MAX_ROUND_TRIPS: u32 = 32;

/// The backoff after split votes grows to this many round trips, within the two limits below.
const SPLIT_ROUND_TRIPS: u32 = 4;
const MIN_SPLIT_LIMIT: Duration = Duration::from_millis(32);
const MAX_SPLIT_LIMIT: Duration = Duration::from_millis(500);

/// How many waiters are remembered. The backend is not notified when a waiter gives up, so it cannot remove single
/// entries. At this limit it forgets all waiters.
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
        let limit = (round_trip * SPLIT_ROUND_TRIPS).clamp(MIN_SPLIT_LIMIT, MAX_SPLIT_LIMIT);
        Backoff::new(round_trip, limit)
    }

    /// Returns how long a waiter delays its proposal after a release. The first delay is zero. If the waiter is woken
    /// again, another waiter was faster, and the delay grows.
    pub(crate) fn delay_after_release(&self, waiter: OwnerId) -> Duration {
        let round_trip = self.round_trip();
        let initial_backoff =
            Backoff::after_immediate_retry(round_trip * 2, MAX_DELAY.min(round_trip * MAX_ROUND_TRIPS));
        let mut waiters = lock(&self.waiters);
        if waiters.len() == MAX_WAITERS {
            waiters.clear();
        }
        let max_delay = waiters.entry(waiter).or_insert(initial_backoff).advance();
        max_delay.mul_f64(fastrand::f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_after_split_votes_grows_from_one_round_trip_to_four_within_limits() {
        for (round_trip, expected) in
            [(0, [2, 4, 8, 16, 32, 32]), (20, [20, 40, 80, 80, 80, 80]), (1000, [250, 500, 500, 500, 500, 500])]
        {
            let collisions = Collisions::default();
            collisions.record_round_trip(Duration::from_millis(round_trip));
            let mut backoff = collisions.split_backoff();
            assert_eq!(expected.map(|_| backoff.advance().as_millis()), expected);
        }
    }

    #[test]
    fn the_longest_delay_of_a_waiter_doubles_with_each_missed_release_up_to_32_round_trips() {
        let collisions = Collisions::default();
        collisions.record_round_trip(Duration::from_millis(10));
        let waiter = OwnerId::random();
        let fraction = fastrand::Rng::with_seed(1).f64();
        for longest in [0, 20, 40, 80, 160, 320, 320].map(Duration::from_millis) {
            fastrand::seed(1);
            assert_eq!(collisions.delay_after_release(waiter), longest.mul_f64(fraction));
        }
    }
}
