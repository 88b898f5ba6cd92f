use std::ops::Add;
use std::time::{Duration, SystemTime};

use lock_core::{Result, Settings};
use serde::{Deserialize, Serialize};

const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);

/// Reads the URL option `clock_skew` of a store with several servers.
///
/// # Errors
///
/// `InvalidConfig` if it is invalid or too large.
pub fn clock_skew(settings: &mut Settings<'_>, default: Duration) -> Result<Duration> {
    let skew = settings.duration("clock_skew")?.unwrap_or(default);
    if skew > MAX_CLOCK_SKEW {
        return Err(settings.invalid(format!("invalid clock_skew {skew:?}: expected at most 1h")));
    }
    Ok(skew)
}

/// A time on the server's wall clock, in microseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ServerTime(pub(crate) u64);

impl ServerTime {
    /// Creates a time from microseconds since the Unix epoch.
    pub fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Returns the microseconds since the Unix epoch.
    pub fn as_micros(self) -> u64 {
        self.0
    }

    pub(crate) fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(micros_rounded_up(duration)))
    }

    /// Returns the time from `earlier` to this one, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

fn micros_rounded_up(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1000)).unwrap_or(u64::MAX)
}

impl Add<Duration> for ServerTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(micros_rounded_up(duration)))
    }
}

impl From<SystemTime> for ServerTime {
    fn from(time: SystemTime) -> Self {
        Self(0) + time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    }
}

impl From<ServerTime> for SystemTime {
    fn from(time: ServerTime) -> Self {
        Self::UNIX_EPOCH + Duration::from_micros(time.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_skew_is_at_most_an_hour() {
        let read = |skew: &str| {
            let url: lock_core::LockUrl = format!("s3://locks?clock_skew={skew}").parse().unwrap();
            clock_skew(&mut url.settings(), Duration::ZERO).ok()
        };
        assert_eq!(["3600s", "3600001ms"].map(read), [Some(MAX_CLOCK_SKEW), None]);
    }
}
