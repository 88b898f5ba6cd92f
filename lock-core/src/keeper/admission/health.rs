//! What has happened to the admitted calls since the last response.
//!
//! An outage is a time without any response, and not a rate of errors.
use std::time::Duration;

use crate::{BootTime, Error, ErrorKind};

/// After this time without a call, earlier failures no longer indicate an outage.
const STALE_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Health {
    /// Since when a response has been expected.
    waiting_since: Option<BootTime>,
    idle_since: Option<BootTime>,
    pub(super) last_error: Option<Error>,
    /// How many first attempts have failed, and may need a release.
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

/// Returns whether `error` counts towards an outage. Any other is a response, so the service is available.
pub(super) fn is_failure(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable
}
