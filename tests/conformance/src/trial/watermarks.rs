//! Watermarks and periods in a case.
use std::time::Duration;

use lock_core::{Backend, LockName};

use crate::Trial;
use crate::trial::instance::Instance;

/// The period of all jobs. Cases move their clients' clocks instead of waiting for it.
pub(crate) const PERIOD: Duration = Duration::from_secs(3600);

impl Trial {
    /// Registers the watermark `name` to be deleted when the case ends, since a watermark never expires.
    pub(crate) fn uses_watermark(&self, name: &LockName) {
        self.cleanup.add_watermark(name);
    }

    /// Raises a watermark and returns its value.
    #[track_caller]
    pub(crate) fn raises_watermark<'a>(
        &'a self,
        backend: &'a Instance,
        name: &'a LockName,
        to: u64,
    ) -> impl Future<Output = u64> {
        self.uses_watermark(name);
        self.retry_while_unavailable(move || backend.raise_watermark(name, to))
    }

    /// Returns the start of a future period, as a Unix time. That time is ahead of every clock in the case.
    pub(crate) fn future_period(&self) -> Duration {
        let current_period = self.clock.unix_time().as_secs() / PERIOD.as_secs();
        Duration::from_secs((current_period + 2) * PERIOD.as_secs())
    }
}
