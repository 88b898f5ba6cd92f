//! Connects to the service, within the time that `--wait` allows.
use std::time::Duration;

use lock_core::{Clock, Error, ErrorKind, LockClient};

use crate::exit::{Failure, log_message, log_step};
use crate::metrics::Connecting;
use crate::run::wait_notices::{FIRST_NOTICE, NEXT_NOTICE};
use crate::service::Service;

/// Connects to the service, and returns what remains of `wait`. A transient error is always retried. An outage is
/// retried only if `wait` is set.
pub(crate) async fn connect(
    service: &Service,
    locks: &LockClient,
    wait: Option<Duration>,
    metrics: &Connecting,
) -> Result<Option<Duration>, Failure> {
    let clock = Clock::system();
    let started = clock.now();
    let remaining = || wait.map(|wait| wait.saturating_sub(clock.now().since(started)));
    let mut next_notice = started + FIRST_NOTICE;
    let on_failure = |error: &Error, duration: Duration| {
        metrics.attempt_failed(duration);
        // Print a notice only while `wait` has time left. Without a wait the retries end soon, and if the job then
        // succeeds, its output should not make cron send mail.
        let is_waiting =
            error.kind() == ErrorKind::Unavailable && remaining().is_some_and(|remaining| !remaining.is_zero());
        if is_waiting && clock.now() >= next_notice {
            log_message(format_args!("waiting for the service: {error}"));
            next_notice = clock.now() + NEXT_NOTICE;
        } else {
            log_step(|| format!("cannot connect: {error}"));
        }
    };
    service.check(locks, wait.unwrap_or_default(), on_failure).await?;
    Ok(remaining())
}
