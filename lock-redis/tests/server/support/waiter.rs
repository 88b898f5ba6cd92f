//! A queueing claim whose requests a test sends one by one.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Contention, Watching};
use lock_lab::soon;
use lock_redis::RedisBackend;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::support::{claim, until};

/// How long a free lock is reserved for the waiter whose turn it is.
pub(crate) const TURN: Duration = Duration::from_millis(120);

/// A claim on the lock `a`, with its own connection.
pub(crate) struct Waiter {
    pub(crate) backend: Arc<RedisBackend>,
    pub(crate) claim: Claim,
    pub(crate) watch: Option<JoinHandle<()>>,
}

impl Waiter {
    pub(crate) fn new(backend: RedisBackend) -> Self {
        let mut claim = claim("a");
        claim.may_queue = true;
        Self { backend: Arc::new(backend), claim, watch: None }
    }

    /// Joins the queue of a held lock. A slow subscription makes a request return without a place.
    pub(crate) async fn queued(backend: RedisBackend) -> Self {
        let mut waiter = Self::new(backend);
        until(async || waiter.request().await.unwrap().place.is_some()).await;
        waiter
    }

    /// Returns `None` if the lock was granted. Otherwise starts a watch.
    pub(crate) async fn request(&mut self) -> Option<Contention> {
        let attempt = self.claim.try_acquire_on(&self.backend).await.unwrap();
        self.stop_watch();
        let Attempt::Contended(contention) = attempt else {
            self.claim.place = None;
            return None;
        };
        self.claim.place.clone_from(&contention.place);
        let backend = Arc::clone(&self.backend);
        let claim = self.claim.clone();
        self.watch = Some(tokio::spawn(async move { backend.watch(&claim, Watching::Turn).await }));
        Some(contention)
    }

    pub(crate) async fn wait_for_notification(&mut self) {
        soon(self.watch.take().unwrap()).await.unwrap();
    }

    /// Retries only when it is notified or after the delay that the server has returned, if that is at most a turn.
    pub(crate) async fn acquires_without_polling(&mut self) {
        self.wait_for_notification().await;
        while let Some(contention) = self.request().await {
            match contention.retry_after.filter(|delay| *delay <= TURN) {
                Some(delay) => sleep(delay).await,
                None => self.wait_for_notification().await,
            }
        }
    }

    fn stop_watch(&mut self) {
        if let Some(watch) = self.watch.take() {
            watch.abort();
        }
    }

    pub(crate) async fn release(&self) {
        self.backend.release(&self.claim).await.unwrap();
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.stop_watch();
    }
}

pub(crate) async fn holder(backend: RedisBackend) -> Waiter {
    let mut holder = Waiter::new(backend);
    assert_eq!(holder.request().await, None);
    holder
}
