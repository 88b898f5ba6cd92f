//! The running takeovers of a client, which have to end before the client or its process does.
use std::sync::Arc;
use std::time::Duration;

use super::observable::Observable;

/// The longest wait for the takeovers to end. One that is opening a mark needs two more calls, so this is twice the
/// default `op_timeout`. The others end immediately.
pub(super) const END_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Takeovers {
    /// Set when the client drains or closes, or the process exits. No takeover starts to open a mark from then on.
    pub(crate) must_end: Observable<bool>,
    running: Arc<Observable<usize>>,
}

/// Counts one running takeover, for as long as this value exists.
pub(crate) struct TakeoverCount(Arc<Observable<usize>>);

impl Takeovers {
    pub(crate) fn count(&self) -> TakeoverCount {
        self.running.update(|running| {
            *running += 1;
            false
        });
        TakeoverCount(Arc::clone(&self.running))
    }

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self { running, must_end: _ } = self;
        vec![("takeovers", running.get())]
    }

    /// Ends all takeovers, and waits until they have dropped their guards.
    pub(crate) async fn end(&self) {
        self.must_end.set();
        let _ = tokio::time::timeout(END_TIMEOUT, self.running.wait_for(|running| *running == 0)).await;
    }
}

impl Drop for TakeoverCount {
    fn drop(&mut self) {
        self.0.update(|running| {
            *running -= 1;
            *running == 0
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_end_waits_for_a_running_takeover_until_the_timeout() {
        let takeovers = Takeovers::default();
        let started = Instant::now();
        let running = takeovers.count();
        takeovers.end().await;
        assert_eq!(started.elapsed(), END_TIMEOUT);
        drop(running);
        takeovers.end().await;
        assert_eq!(started.elapsed(), END_TIMEOUT);
    }
}
