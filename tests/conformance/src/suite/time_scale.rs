//! Derives the TTLs and timeouts of a run from the backend's capabilities and the time scale.
use std::time::Duration;

use lock_core::Capabilities;

/// The factor by which all TTLs and timeouts of a run are multiplied. Their unscaled values are based on the shortest
/// TTL that the backend allows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeScale {
    /// The factor. A value of 1 suits an otherwise idle machine.
    pub(crate) scale: f64,
}

/// The environment variable that sets the scale.
pub(crate) const VARIABLE: &str = "LOCK_CONFORMANCE_TIME_SCALE";

/// The shortest TTL that any case uses. With a shorter TTL, a busy machine's scheduling delays could outlast the lease.
pub(crate) const SHORT_TTL: Duration = Duration::from_millis(300);

/// A TTL at which automatic extensions arrive in time. lock-core extends a lease within a third of its TTL, and a third
/// of this value far exceeds a busy machine's scheduling delays.
const STEADY_TTL: Duration = Duration::from_millis(1500);

/// A TTL that outlasts a case on any machine.
const LONG_TTL: Duration = Duration::from_secs(120);

impl TimeScale {
    /// Reads `LOCK_CONFORMANCE_TIME_SCALE`. The default is 1.
    ///
    /// # Panics
    ///
    /// Panics if the variable is not a positive number.
    pub(crate) fn from_environment() -> Self {
        let Ok(text) = std::env::var(VARIABLE) else { return Self { scale: 1.0 } };
        let scale = text.parse().ok().and_then(|factor| Self { scale: 1.0 }.try_scaled(factor));
        scale.unwrap_or_else(|| panic!("invalid {VARIABLE} {text:?}: expected a positive number, such as 2.5"))
    }

    pub(crate) fn scaled(self, factor: f64) -> Self {
        self.try_scaled(factor).unwrap_or_else(|| panic!("invalid time scale {factor}: expected a positive number"))
    }

    fn try_scaled(self, factor: f64) -> Option<Self> {
        if factor.is_finite() && factor > 0.0 { Some(Self { scale: self.scale * factor }) } else { None }
    }

    pub(crate) fn short_ttl(self, capabilities: &Capabilities) -> Duration {
        round_ttl(capabilities.ttl_min.max(SHORT_TTL).mul_f64(self.scale), capabilities)
    }

    pub(crate) fn steady_ttl(self, capabilities: &Capabilities) -> Duration {
        round_ttl(capabilities.ttl_min.max(STEADY_TTL).mul_f64(self.scale), capabilities)
    }

    pub(crate) fn long_ttl(self, capabilities: &Capabilities) -> Duration {
        LONG_TTL.mul_f64(self.scale).clamp(capabilities.ttl_min, capabilities.ttl_max)
    }

    /// Multiplies a time limit by the scale. A scale below 1 leaves the limit unchanged.
    pub(crate) fn limit(self, limit: Duration) -> Duration {
        limit.mul_f64(self.scale.max(1.0))
    }

    pub(crate) fn wait_limit(self, capabilities: &Capabilities) -> Duration {
        let minimum = self.limit(Duration::from_secs(15));
        let ttl = self.short_ttl(capabilities);
        (ttl * 10).max(minimum) + capabilities.longest_life(ttl).saturating_sub(ttl)
    }

    pub(crate) fn case_timeout(self, capabilities: &Capabilities) -> Duration {
        // Allow for two lock delays: one may be in progress when the case starts, and the case may cause another.
        self.wait_limit(capabilities) * 8 + lock_delay(capabilities) * 2
    }

    /// Returns the scale for a retry on a machine that was too slow.
    pub(crate) fn doubled(self) -> Self {
        self.scaled(2.0)
    }
}

/// Returns the lock delay: the period in which the service grants no locks, because it may have lost earlier grants.
pub(crate) fn lock_delay(capabilities: &Capabilities) -> Duration {
    if capabilities.has_lock_delay { capabilities.ttl_max } else { Duration::ZERO }
}

/// Adjusts `ttl` so that the backend accepts it and the service does not have to round it up to whole seconds.
///
/// If the service did the rounding, the client would not always learn the actual TTL. It learns none for a queue
/// position, or for a grant whose response is lost.
fn round_ttl(ttl: Duration, capabilities: &Capabilities) -> Duration {
    let counts_seconds = capabilities.ttl_min >= Duration::from_secs(1);
    let ttl = if counts_seconds { Duration::from_secs(ttl.as_secs_f64().ceil() as u64) } else { ttl };
    ttl.clamp(capabilities.ttl_min, capabilities.ttl_max)
}
