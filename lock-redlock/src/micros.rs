//! Time in microseconds, the unit of fencing tokens.
use std::time::{Duration, SystemTime};

use lock_core::Clock;

pub(crate) fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

/// Returns the local wall clock's time since the Unix epoch.
pub(crate) fn wall_micros() -> u64 {
    micros(Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
