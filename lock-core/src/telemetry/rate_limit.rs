//! Keeps a lasting failure from flooding the log.
use std::sync::Mutex;
use std::time::Duration;

use crate::base::lock;
use crate::{BootTime, Clock};

/// How many events may be logged in quick succession.
const BURST: u32 = 3;

/// The time between events after the burst.
const INTERVAL: Duration = Duration::from_secs(30);

/// A token bucket for one kind of event.
#[derive(Debug)]
pub(super) struct RateLimit {
    clock: Clock,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// When the bucket is full again.
    full_at: BootTime,
    suppressed: u64,
}

impl RateLimit {
    pub(super) fn new(clock: &Clock) -> Self {
        let state = State { full_at: BootTime::from_boot(Duration::ZERO), suppressed: 0 };
        Self { clock: clock.clone(), state: Mutex::new(state) }
    }

    /// If an event may be logged now, returns how many were suppressed since the last one.
    pub(super) fn admit(&self) -> Option<u64> {
        let now = self.clock.now();
        let mut state = lock(&self.state);
        if state.full_at > now + INTERVAL * (BURST - 1) {
            state.suppressed += 1;
            return None;
        }
        state.full_at = state.full_at.max(now) + INTERVAL;
        Some(std::mem::take(&mut state.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_burst_of_events_is_followed_by_one_per_interval() {
        let millisecond = Duration::from_millis(1);
        let limit = RateLimit::new(&Clock::tokio());
        assert!((0..BURST).all(|_| limit.admit() == Some(0)));
        assert_eq!(limit.admit(), None);
        tokio::time::sleep(INTERVAL - millisecond).await;
        assert_eq!(limit.admit(), None);
        tokio::time::sleep(millisecond).await;
        assert_eq!([limit.admit(), limit.admit()], [Some(2), None]);
    }
}
