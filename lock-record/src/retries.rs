use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

/// Limits the attempts of one call.
#[derive(Default)]
pub(crate) struct Retries {
    first_at: Option<Instant>,
}

impl Retries {
    /// Fails if the attempts would last for more than `limit` with another one after `delay`.
    pub(crate) fn allow_another(&mut self, limit: Duration, delay: Duration, attempt_time: Duration) -> Result<()> {
        if self.first_at.get_or_insert_with(Instant::now).elapsed() + delay + attempt_time * 2 < limit {
            return Ok(());
        }
        let message = format!("contention: the writes of other clients prevented a write within {limit:?}");
        // After a backoff, the client could miss the pause that it has requested.
        Err(Error::new(ErrorKind::Unavailable, message).with_retry_after(Duration::ZERO))
    }

    pub(crate) fn is_first(&self) -> bool {
        self.first_at.is_none()
    }

    /// Returns the call's error for that of an attempt. A write that a proxy has resent conflicts with itself.
    pub(crate) fn fail(&self, error: Error) -> Error {
        if self.first_at.is_some() { error.with_possible_effect() } else { error }
    }
}
