//! Remembers for a few seconds whether the server's settings are safe for locks.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, Result};
use tokio::sync::OnceCell;
use tokio::time::Instant;

const MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct SettingsCache {
    /// The latest verdict. Concurrent requests wait for it in a `OnceCell`, which wakes all of them together. An async
    /// mutex would wake them one at a time, and each would have to wait until the client's thread polls it. On a busy
    /// client, the queue for that mutex would never drain.
    cell: Mutex<Arc<OnceCell<Entry>>>,
}

/// The result of checking the settings.
#[derive(Debug)]
pub(crate) enum Verdict {
    Safe,
    Unsafe(Error),
}

struct Entry {
    verdict: Verdict,
    read_at: Instant,
}

impl SettingsCache {
    /// Fails unless the settings are safe. Uses the cached verdict if it is recent, and otherwise runs `check`. A
    /// failure to read the settings is not cached.
    pub(crate) async fn get_or_check(&self, check: impl Future<Output = Result<Verdict>>) -> Result<()> {
        let read = || async { check.await.map(|verdict| Entry { verdict, read_at: Instant::now() }) };
        let cell = self.current();
        match &cell.get_or_try_init(read).await?.verdict {
            Verdict::Safe => Ok(()),
            Verdict::Unsafe(error) => Err(error.clone()),
        }
    }

    /// Returns the cell for the verdict. If the verdict is too old, first replaces the cell with an empty one.
    fn current(&self) -> Arc<OnceCell<Entry>> {
        let mut cell = lock(&self.cell);
        if cell.get().is_some_and(|entry| entry.read_at.elapsed() >= MAX_AGE) {
            *cell = Arc::default();
        }
        Arc::clone(&cell)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn a_request_does_not_queue_behind_the_waiters_of_a_finished_check() {
        let cache = SettingsCache::default();
        let (respond, response) = oneshot::channel();
        let mut first = pin!(cache.get_or_check(response.map(Result::unwrap)));
        let mut waiter = pin!(cache.get_or_check(pending()));
        assert!(first.as_mut().now_or_never().is_none());
        assert!(waiter.as_mut().now_or_never().is_none());
        respond.send(Ok(Verdict::Safe)).unwrap();
        first.now_or_never().unwrap().unwrap();
        cache.get_or_check(pending()).now_or_never().unwrap().unwrap();
        waiter.now_or_never().unwrap().unwrap();
    }
}
