//! Detects an outage, by tracking what has happened to the admitted calls since the service's last response.
//!
//! An outage is defined as a period without any response, and not by the rate of errors.
use std::time::Duration;

use crate::{BootTime, Error, ErrorKind};

/// After this time without a call, earlier failures no longer indicate an outage.
const STALE_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Health {
    /// The time since which the client has been waiting for a response.
    waiting_since: Option<BootTime>,
    /// The time since which no call has been in flight. It is set only after a failure.
    idle_since: Option<BootTime>,
    pub(super) last_error: Option<Error>,
    /// The number of failed first attempts that may have taken effect, and so may need a release.
    pub(super) calls_in_doubt: usize,
}

impl Health {
    pub(super) fn is_unresponsive_for(&self, limit: Duration, now: BootTime) -> bool {
        self.waiting_since.is_some_and(|since| now.since(since) >= limit)
    }

    pub(super) fn forget_if_stale(&mut self, now: BootTime) {
        if self.idle_since.is_some_and(|since| now.since(since) > STALE_AFTER) {
            *self = Self::default();
        }
    }

    pub(super) fn on_start(&mut self, now: BootTime) {
        self.waiting_since.get_or_insert(now);
        self.idle_since = None;
    }

    pub(super) fn on_response(&mut self, now: BootTime) {
        *self = Self { waiting_since: Some(now), ..Self::default() };
    }

    pub(super) fn on_failure(&mut self, error: &Error, is_retry: bool) {
        if !is_retry && !error.had_no_effect() {
            self.calls_in_doubt += 1;
        }
        self.last_error = Some(error.clone());
    }

    /// Records that no call is in flight.
    pub(super) fn on_idle(&mut self, now: BootTime) {
        if self.last_error.is_none() {
            self.waiting_since = None;
        } else {
            self.idle_since = Some(now);
        }
    }
}

/// Returns whether `error` counts towards an outage. Any other kind of error is a response from the service, and so
/// shows that the service is available.
pub(super) fn is_failure(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOSECOND: Duration = Duration::from_nanos(1);
    const START: BootTime = BootTime::from_boot(Duration::ZERO);

    #[test]
    fn a_service_is_unresponsive_from_the_limit_on() {
        let limit = Duration::from_millis(500);
        let mut health = Health::default();
        health.on_start(START);
        assert!(!health.is_unresponsive_for(limit, START + (limit - NANOSECOND)));
        assert!(health.is_unresponsive_for(limit, START + limit));
    }

    #[test]
    fn an_idle_client_remembers_a_failure_until_it_is_stale() {
        let mut health = Health::default();
        health.on_failure(&Error::new(ErrorKind::Unavailable, "no response"), false);
        health.on_idle(START);
        health.forget_if_stale(START + STALE_AFTER);
        assert!(health.last_error.is_some());
        health.forget_if_stale(START + STALE_AFTER + NANOSECOND);
        assert!(health.last_error.is_none());
    }
}
