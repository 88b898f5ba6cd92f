//! Logs the failures that occur repeatedly during an outage.
use std::sync::atomic::{AtomicBool, Ordering};

use super::rate_limit::RateLimit;
use super::{Operation, log_event};
use crate::{Claim, Clock, Error, ErrorKind, LockName};

/// The rate-limited failure events of one client.
pub(crate) struct FailureLog {
    acquisitions: RateLimit,
    acquire_requests: RateLimit,
    extensions: RateLimit,
    releases: RateLimit,
    shed: RateLimit,
    /// Whether an outage has been logged, and the recovery from it has not been logged yet.
    is_in_outage: AtomicBool,
}

impl FailureLog {
    pub(crate) fn new(clock: &Clock) -> Self {
        let [acquisitions, acquire_requests, extensions, releases, shed] =
            std::array::from_fn(|_| RateLimit::new(clock));
        Self { acquisitions, acquire_requests, extensions, releases, shed, is_in_outage: AtomicBool::new(false) }
    }

    pub(crate) fn not_acquired(&self, name: &LockName, error: &Error) {
        if let Some(suppressed) = self.admit(&self.acquisitions, error) {
            log_event!(WARN, "lock.not_acquired", %name, %error, suppressed, "lock not acquired");
        }
    }

    pub(crate) fn acquire_failed(&self, Claim { name, .. }: &Claim, error: &Error) {
        if let Some(suppressed) = self.admit(&self.acquire_requests, error) {
            log_event!(WARN, "lock.unavailable", %name, %error, suppressed, "lock service unavailable, retrying");
        }
    }

    pub(crate) fn extension_failed(&self, Claim { name, owner, .. }: &Claim, error: &Error) {
        if let Some(suppressed) = self.admit(&self.extensions, error) {
            log_event!(WARN, "lock.extension_failed", %name, %owner, %error, suppressed, "lock extension failed");
        }
    }

    pub(crate) fn release_failed(&self, Claim { name, owner, .. }: &Claim, error: &Error, will_retry: bool) {
        if let Some(suppressed) = self.admit(&self.releases, error) {
            log_event!(
                WARN, "lock.release_failed", %name, %owner, %error, will_retry, suppressed, "lock release failed"
            );
        }
    }

    pub(crate) fn shed(&self, name: &LockName, operation: Operation, error: &Error) {
        if let Some(suppressed) = self.shed.admit() {
            let operation = Operation::NAMES[operation as usize];
            log_event!(WARN, "lock.shed", %name, operation, %error, suppressed, "lock request shed");
        }
    }

    pub(crate) fn request_succeeded(&self) {
        // Read the flag before swapping it, so that a request normally causes no write.
        if !self.is_in_outage.load(Ordering::Relaxed) {
            return;
        }
        let was_in_outage = self.is_in_outage.swap(false, Ordering::Relaxed);
        if was_in_outage {
            log_event!(INFO, "lock.recovered", "lock service available again");
        }
    }

    /// Applies the rate limit. If the event may be logged, records whether it shows an outage, and returns how many
    /// events were suppressed before it.
    fn admit(&self, limit: &RateLimit, error: &Error) -> Option<u64> {
        let suppressed = limit.admit()?;
        self.is_in_outage.fetch_or(error.kind() == ErrorKind::Unavailable, Ordering::Relaxed);
        Some(suppressed)
    }
}
