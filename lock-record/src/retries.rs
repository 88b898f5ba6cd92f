use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;

/// Limits the attempts of one call.
#[derive(Default)]
pub(crate) struct Retries {
    first_retry_at: Option<Instant>,
}

impl Retries {
    /// Permits another attempt after `delay`, unless the call's retries could then take longer than `limit`.
    pub(crate) fn allow_another(&mut self, limit: Duration, delay: Duration, attempt_time: Duration) -> Result<()> {
        let first_retry_at = self.first_retry_at.get_or_insert_with(Instant::now);
        // Allow for an attempt that takes twice the average.
        let expected_total = first_retry_at.elapsed() + delay + attempt_time * 2;
        if expected_total < limit {
            return Ok(());
        }
        let message = format!("contention: the writes of other clients prevented a write within {limit:?}");
        // Retry immediately: during a backoff, the client could miss the pause that it has requested.
        Err(Error::new(ErrorKind::Unavailable, message).with_retry_after(Duration::ZERO))
    }

    pub(crate) fn is_first(&self) -> bool {
        self.first_retry_at.is_none()
    }

    /// Converts the error of one attempt to the error of the whole call. If there was an earlier attempt, the call may
    /// have had an effect: when a proxy resends a write, the write takes effect and still reports a conflict.
    pub(crate) fn fail(&self, error: Error) -> Error {
        if self.first_retry_at.is_some() { error.with_possible_effect() } else { error }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_retry_needs_time_for_its_delay_and_two_attempts() {
        let ms = Duration::from_millis;
        let mut retries = Retries::default();
        let mut is_allowed = || retries.allow_another(ms(1000), ms(100), ms(200)).is_ok();
        assert!(is_allowed());
        sleep(ms(499)).await;
        assert!(is_allowed());
        sleep(ms(1)).await;
        assert!(!is_allowed());
    }
}
