//! Exponential backoff. The caller supplies the random numbers, so that a test can choose them.
use std::time::Duration;

/// The shortest backoff after a hint that turned out to be wrong. Without this backoff, a watch that always returns
/// immediately would cause a busy loop.
pub(crate) const HINT_BACKOFF: Duration = Duration::from_millis(50);

/// A delay that doubles up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    min: Duration,
    pub(crate) max: Duration,
    pub(crate) current: Duration,
}

impl Backoff {
    /// Starts at `min`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, current: min }
    }

    /// Starts with one retry without a delay, and continues at `min`.
    pub const fn after_immediate_retry(min: Duration, max: Duration) -> Self {
        Self { min, max, current: Duration::ZERO }
    }

    /// Returns the current delay, and doubles it for the next call.
    pub fn advance(&mut self) -> Duration {
        let next = self.current.saturating_mul(2).min(self.max).max(self.min);
        std::mem::replace(&mut self.current, next)
    }

    /// Returns to the shortest delay.
    pub fn reset(&mut self) {
        self.current = self.min;
    }

    pub(crate) fn skip_to_max(&mut self) {
        self.current = self.max;
    }
}

/// Returns a duration between `delay / 2` and `delay`, so that clients do not all retry at the same time. `random` is
/// in `0.0..1.0`.
pub fn jitter(delay: Duration, random: f32) -> Duration {
    delay / 2 + delay.mul_f32(random / 2.0)
}
