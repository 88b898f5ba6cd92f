//! The steps between a grant and the moment at which the caller may use it.
use std::sync::Arc;
use std::time::Duration;

use super::mark::Mark;
use crate::base::Backoff;
use crate::clock::NEVER;
use crate::telemetry::log_event;
use crate::{Clock, Error, ErrorKind, Lease, LockName, Result};

/// The interval between two reads of an open mark. It starts short, since a release may still be closing the mark.
const POLLING: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_secs(2));

/// The wait for an open mark is reported after this time, or after a quarter of the delay if that is sooner.
const REPORT_AFTER: Duration = Duration::from_millis(500);

/// The successor's clock may run fast by up to `1 / DRIFT`, so the wait is longer by that fraction. A lease has the
/// same allowance for a slow clock.
const DRIFT: u32 = 500;

/// Called when a wait is reported, with the lock's name and the remaining delay.
pub(crate) type Listener = fn(&LockName, Duration);

/// The requests for one lock, with their timeouts and retries.
pub(crate) trait Requests {
    fn lease(&self) -> Arc<Lease>;

    /// Raises the lock's mark to at least `to`, and returns the stored value. `Mark(0)` therefore only reads the mark.
    async fn raise_mark(&self, to: Mark) -> Result<Mark>;

    /// Checks that the service still has the grant.
    async fn confirm(&self) -> Result<()>;
}

/// Runs the protocol for one client.
#[derive(Clone, Copy)]
pub(crate) struct Successor<'a> {
    pub(crate) delay: Duration,
    pub(crate) clock: &'a Clock,
    pub(crate) listener: Listener,
}

impl Successor<'_> {
    /// Waits until no earlier holder of `lock` can still have a lease, and returns the last mark that it has read. The
    /// lock must already be granted.
    pub(crate) async fn wait_for_predecessor(self, lock: &impl Requests) -> Result<Mark> {
        let mut mark = lock.raise_mark(Mark(0)).await?;
        while mark.is_open() {
            match self.wait_for_change(lock, mark).await? {
                Some(changed) => mark = changed,
                None => break,
            }
        }
        Ok(mark)
    }

    /// Waits until the stored mark differs from `open`, and returns the new mark. Returns `None` if the delay elapses
    /// first.
    ///
    /// The delay is at least the successor's own delay, and the wait fails if the successor's lease ends. If the
    /// successor had already lost its grant when it read the mark, its lease ends within that delay, so it never
    /// replaces the mark. That matters because its mark could hide the longer delay of the current holder.
    async fn wait_for_change(self, lock: &impl Requests, open: Mark) -> Result<Option<Mark>> {
        let lease = lock.lease();
        let delay = open.delay().max(self.delay);
        let started = self.clock.now();
        let ends_at = started + delay + delay / DRIFT;
        let mut report_at = started + REPORT_AFTER.min(delay / 4);
        let mut polling = POLLING;
        loop {
            tokio::select! {
                biased;
                _ = lease.lost() => {}
                () = self.clock.sleep_until(ends_at.min(report_at).min(self.clock.now() + polling.advance())) => {}
            }
            let now = self.clock.now();
            if !lease.is_held() {
                return Err(lease.ended_error());
            }
            if now >= ends_at {
                return Ok(None);
            }
            if now >= report_at {
                report_at = NEVER;
                self.report(lease.name(), ends_at.since(now));
            }
            // This read can only end the wait early, so its failure is no reason to give up.
            match lock.raise_mark(Mark(0)).await {
                Ok(mark) if mark != open => return Ok(Some(mark)),
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Opens the mark, after [`wait_for_predecessor`](Self::wait_for_predecessor) has returned `seen`.
    pub(crate) async fn open_mark(self, lock: &impl Requests, seen: Mark) -> Result<()> {
        let own = seen.opened(self.delay);
        let stored = lock.raise_mark(own).await?;
        if stored.sequence() > own.sequence() {
            // Either another client has been granted the lock, or the read that returned `seen` was stale.
            let message = format!("lock {:?}: another client has changed its takeover mark", lock.lease().name());
            return Err(Error::new(ErrorKind::Lost, message));
        }
        lock.confirm().await?;
        // Record the mark only after the confirmation. Until then, another holder could have opened the same mark.
        lock.lease().takeover_mark.get_or_init(|| own.0);
        Ok(())
    }

    fn report(self, name: &LockName, remaining: Duration) {
        let remaining_ms = remaining.as_millis() as u64;
        log_event!(WARN, "lock.takeover", %name, remaining_ms, "waiting out a holder that did not release");
        (self.listener)(name, remaining);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::runtime::Handle;

    use super::*;
    use crate::unstable::on_takeover;
    use crate::{Backend, LockClient, TestLocks};

    #[tokio::test(start_paused = true)]
    async fn a_wait_is_reported_once_after_500_ms_or_a_quarter_of_a_short_delay() {
        static REMAINING: Mutex<Vec<Duration>> = Mutex::new(Vec::new());
        for seconds in [1, 10] {
            let service = TestLocks::new();
            service.raise_watermark(&"@takeover:a".parse().unwrap(), 1010).await.unwrap();
            let builder = LockClient::builder(service.clone()).clock(service.clock().clone());
            let builder = builder.on_runtime(Handle::current()).takeover_delay(Duration::from_secs(seconds)).unwrap();
            let client = on_takeover(builder, |_, remaining| REMAINING.lock().unwrap().push(remaining)).build();
            client.lock("a").run(async |_| ()).await.unwrap();
        }
        // Each wait includes the allowance for clock drift.
        assert_eq!(*REMAINING.lock().unwrap(), [1002 - 250, 10_020 - 500].map(Duration::from_millis));
    }
}
