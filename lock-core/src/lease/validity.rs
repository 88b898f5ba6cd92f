//! How long a lease is valid. Mutual exclusion depends on this file.
use std::time::Duration;

use crate::BootTime;
use crate::clock::NEVER;

/// The client's clock may run slower than the service's clock by up to `1 / DRIFT`. Real quartz clocks drift far less.
const DRIFT: u32 = 500;

/// The allowance for clocks that count in milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    pub(crate) deadline: BootTime,
    /// When the latest successful request was sent.
    pub(crate) confirmed_at: BootTime,
    /// The TTL that the service granted last.
    pub(crate) ttl: Duration,
    /// When `max_hold` elapses.
    pub(crate) limit: BootTime,
}

impl Validity {
    pub(crate) fn new(sent_at: BootTime, ttl: Duration) -> Self {
        Self { deadline: expiry(sent_at, ttl), confirmed_at: sent_at, ttl, limit: NEVER }
    }

    pub(crate) fn limited_to(self, limit: BootTime) -> Self {
        Self { deadline: self.deadline.min(limit), limit, ..self }
    }

    /// Moves the deadline, given the `ttl` that the service granted to the request that was sent at `confirmed_at`. The
    /// deadline never moves backwards.
    pub(crate) fn extend(&mut self, ttl: Duration) {
        self.deadline = expiry(self.confirmed_at, ttl).max(self.deadline).min(self.limit);
        self.ttl = ttl;
    }
}

/// Returns the time until which a grant of `ttl` is certainly valid, if it was requested at `sent_at`.
///
/// The TTL counts from before the request was sent, since the response may have been delayed for any length of time.
/// See "Is the algorithm asynchronous?" in <https://redis.io/docs/latest/develop/use/patterns/distributed-locks/>.
fn expiry(sent_at: BootTime, ttl: Duration) -> BootTime {
    sent_at + ttl.saturating_sub(ttl / DRIFT).saturating_sub(ROUNDING)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowances_shorten_a_ttl_and_can_use_it_up() {
        let sent_at = BootTime::from_boot(Duration::from_secs(1));
        assert_eq!(expiry(sent_at, Duration::from_millis(2)), sent_at);
        assert_eq!(expiry(sent_at, Duration::from_secs(1)).since(sent_at), Duration::from_millis(996));
    }
}
