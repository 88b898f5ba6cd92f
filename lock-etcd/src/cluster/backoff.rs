//! The backoff of a request after each round of attempts. A round has one attempt per member.
use std::time::Duration;

use lock_core::Error;
use lock_core::internal::Backoff;

use crate::error::is_transport_error;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

pub(super) struct RoundBackoff {
    member_count: usize,
    attempts: usize,
    backoff: Backoff,
}

impl RoundBackoff {
    pub(super) fn new(member_count: usize) -> Self {
        Self { member_count, attempts: 0, backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF) }
    }

    /// Counts a failed attempt, and returns the delay before the next one, which is zero within a round.
    pub(super) fn after_failure(&mut self, error: &Error) -> Duration {
        self.attempts += 1;
        if !self.attempts.is_multiple_of(self.member_count) {
            return Duration::ZERO;
        }
        if is_transport_error(error) {
            // A new connection may work soon, so the delay must not grow. Advancing a copy returns the current delay,
            // and leaves `self.backoff` unchanged.
            let mut copy = self.backoff;
            return copy.advance();
        }
        // The members may be overloaded, so the delay doubles.
        self.backoff.advance()
    }
}
