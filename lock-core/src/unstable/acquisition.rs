//! How `lockctl run` acquires and holds its locks.
use std::time::Duration;

use crate::lease::End;
use crate::{Error, Lock, LockClient, LockClientBuilder, LockGuard, LockName, LossReason, Semaphore};

/// Options for the first request of an acquisition.
pub trait FirstAttempt {
    /// Lets the first request outlast the [`wait`](Lock::wait), so that a short wait succeeds whenever a wait of zero
    /// would.
    #[must_use]
    fn finish_first_attempt(self) -> Self;

    /// Retries the first request after a short-lived error, for as long as [`check_with_retries`] does. The retries
    /// also happen with a wait of zero. Such an acquisition still ends as soon as it finds the lock held.
    ///
    /// [`check_with_retries`]: super::check_with_retries
    #[must_use]
    fn retry_short_lived_errors(self) -> Self;
}

impl FirstAttempt for Lock {
    fn finish_first_attempt(mut self) -> Self {
        self.options.finishes_first_attempt = true;
        self
    }

    fn retry_short_lived_errors(mut self) -> Self {
        self.options.retries_short_lived_errors = true;
        self
    }
}

impl FirstAttempt for Semaphore {
    fn finish_first_attempt(self) -> Self {
        self.map_locks(Lock::finish_first_attempt)
    }

    fn retry_short_lived_errors(self) -> Self {
        self.map_locks(Lock::retry_short_lived_errors)
    }
}

/// Returns the error of the last request that this client's waiters sent for `lock`, or `None` if it did not fail.
pub fn wait_error(lock: &Lock) -> Option<Error> {
    let name = lock.valid_name().ok()?;
    let error = lock.client.context().queues.outage(&name)?;
    Some(error.in_context(format_args!("lock {name:?}")))
}

/// Makes the client call `listener` with a lock's name and the remaining delay, whenever the client logs that it is
/// waiting out a takeover delay.
#[must_use]
pub fn on_takeover(mut builder: LockClientBuilder, listener: fn(&LockName, Duration)) -> LockClientBuilder {
    builder.takeover_listener = listener;
    builder
}

/// Ends the client's takeovers, as [`LockClient::close`] does, and waits up to 10 s for those that are opening a mark.
/// The deadline of a following `close` then has to cover only the releases. This needs a tokio runtime.
pub async fn end_takeovers(client: &LockClient) {
    client.context().takeovers.end().await;
}

/// Makes the client extend each lease earlier, by the stop margin.
///
/// `lockctl run` stops its command that margin before the lease expires. With the earlier extensions, the command still
/// survives the same outages as any other holder.
#[must_use]
pub fn with_stop_margin(mut builder: LockClientBuilder) -> LockClientBuilder {
    builder.has_stop_margin = true;
    builder
}

/// Drops the guard, and records a loss unless the lease has already ended. It is for a holder that stops its work
/// before the lease expires.
pub fn drop_as_lost(guard: LockGuard, reason: LossReason) {
    guard.end(End::Lost(reason));
}
