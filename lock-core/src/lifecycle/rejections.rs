//! Lets a waiter keep waiting if the service rejects its requests for a short time. That can happen while the waiter's
//! permissions are being replaced, or while a proxy reloads its routes.
use std::time::Duration;

use crate::{BootTime, Error, ErrorKind};

const GRACE_PERIOD: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Rejections {
    /// The service has never accepted a request of this waiter. A rejection is then probably a mistake in the setup,
    /// and ends the wait.
    #[default]
    Final,
    /// No request was rejected since the service last accepted one.
    None,
    /// Requests have been rejected since this time.
    Since(BootTime),
}

impl Rejections {
    /// Records that the service has accepted a request, and found the lock held.
    pub(crate) fn on_contention(&mut self) {
        *self = Self::None;
    }

    /// Records an error, and returns whether the waiter should keep waiting.
    pub(crate) fn tolerates(&mut self, error: &Error, now: BootTime) -> bool {
        match (error.kind(), *self) {
            (ErrorKind::Unavailable, _) => true,
            (ErrorKind::Denied | ErrorKind::InvalidConfig, Self::None) => {
                *self = Self::Since(now);
                true
            }
            (ErrorKind::Denied | ErrorKind::InvalidConfig, Self::Since(first)) => now.since(first) < GRACE_PERIOD,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_are_tolerated_until_the_grace_period_ends() {
        let start = BootTime::from_boot(Duration::ZERO);
        let denied = Error::new(ErrorKind::Denied, "no permission");
        let mut rejections = Rejections::None;
        let times = [Duration::ZERO, GRACE_PERIOD - Duration::from_nanos(1), GRACE_PERIOD];
        assert_eq!(times.map(|after| rejections.tolerates(&denied, start + after)), [true, true, false]);
    }
}
