//! The checks with which a client connects, and their retries.
use std::time::Duration;

use crate::util::{Backoff, jitter};
use crate::{Error, ErrorKind, Finding, LockClient, Result};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

impl LockClient {
    /// Runs the [quick checks](Self::quick_preflight) until they pass, and returns their findings.
    ///
    /// It retries a [hiccup](Error::is_hiccup) within the client's timeouts, and any `Unavailable` for `wait`. The
    /// first attempt is never cut short. `on_failure` receives the error and the duration of each failed attempt.
    #[doc(hidden)]
    pub async fn check_with_retries(
        &self,
        wait: Duration,
        mut on_failure: impl FnMut(&Error, Duration),
    ) -> Result<Vec<Finding>> {
        let context = self.context();
        let started = context.clock.now();
        let mut attempt_started = started;
        let mut backoff = BACKOFF;
        let mut result = self.check_service().await;
        loop {
            let error = match result {
                Ok(findings) => return Ok(findings),
                Err(error) => error,
            };
            let now = context.clock.now();
            on_failure(&error, now.since(attempt_started));
            let period = if error.is_hiccup() { wait.max(context.service.timeouts.retry_period()) } else { wait };
            let left = period.saturating_sub(now.since(started));
            let backoff = jitter(backoff.advance(), fastrand::f32());
            let delay = error.retry_delay(backoff).max(backoff);
            if error.kind() != ErrorKind::Unavailable || backoff >= left {
                return Err(error);
            }
            if delay >= left {
                return Err(error.followed_by("; the server requests a retry after ", &format!("{delay:.0?}")));
            }
            self.sleep(delay).await?;
            attempt_started = context.clock.now();
            result = tokio::select! {
                biased;
                result = self.check_service() => result,
                _ = self.sleep(left - delay) => return Err(error),
            };
        }
    }

    /// Fails with the first refusal. Among unavailable servers it prefers one that may recover soon.
    async fn check_service(&self) -> Result<Vec<Finding>> {
        let findings = self.quick_preflight().await?;
        let mut refusals = findings.iter().cloned().filter_map(Finding::into_error);
        match refusals.next() {
            None => Ok(findings),
            Some(first) if first.is_hiccup() || first.kind() != ErrorKind::Unavailable => Err(first),
            Some(first) => Err(refusals.find(Error::is_hiccup).unwrap_or(first)),
        }
    }
}
