//! Random choices.
use std::time::Duration;

use fastrand::Rng;

/// Returns a random, non-empty subset of `all`.
pub(crate) fn subset<T: Copy>(rng: &mut Rng, all: &[T]) -> Vec<T> {
    let mut chosen = all.to_vec();
    rng.shuffle(&mut chosen);
    chosen.truncate(pick(rng, &[1, 2, 3, 5, all.len()]));
    chosen
}

pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

pub(crate) fn chance(rng: &mut Rng, percent: u8) -> bool {
    rng.u8(..100) < percent
}

/// Returns a random duration of at most `max`. It is a whole number of milliseconds, which is the resolution of tokio's
/// timers, so that events often coincide.
pub(crate) fn up_to(rng: &mut Rng, max: Duration) -> Duration {
    Duration::from_millis(rng.u64(..=max.as_millis() as u64))
}

/// Like [`up_to`], but short durations are more likely.
pub(crate) fn skewed(rng: &mut Rng, max: Duration) -> Duration {
    let divisor = pick(rng, &[1, 2, 4, 8, 64]);
    up_to(rng, max / divisor)
}
