//! The health check: acquires and releases a trial lock in the way that the application acquires its own locks.
//!
//! Only a grant proves anything, since a full or read-only server can still report that a lock is held. The trial lock
//! has one of a few fixed names, because some backends keep data for each name forever. A client keeps its name until
//! that name is held or fails, so clients spread over only as many names as they need.
//!
//! Some backends treat the claim specially:
//!
//! - Files, ZooKeeper, Kubernetes, MySQL and PostgreSQL also test that they can create a new name, since a quota or a
//!   permission may forbid only that. MySQL tests for space once a write has found its table full.
//! - etcd adds no revision to its history.
//! - Redis reads the state of a lock delay first. The claim is exempt from the delay, so that it does not start one.
//! - A migration does not repair its record, which would make that of a rehearsal permanent.
//! - Redis Cluster has a trial lock for each primary. Behind a proxy the shards are unknown, so only one is checked.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;

use super::Attempts;
use crate::backend::{TRIAL_NAMES, trial_name};
use crate::base::{Backoff, jitter};
use crate::{Error, ErrorKind, Lock, LockClient, LockName, Result};

/// The backoff before another name is tried.
const BACKOFF: Backoff = Backoff::after_immediate_retry(Duration::from_millis(2), Duration::from_millis(100));

impl LockClient {
    /// Checks that this client can acquire a lock now, by acquiring and releasing a test lock. Use it in a readiness
    /// probe, and not in a liveness probe: see `docs/guide/recipes.md`.
    ///
    /// Unlike a read, it fails on a full or read-only server. It also fails while the client is draining or overloaded,
    /// if any primary of a Redis Cluster grants no locks, and while a lock delay is due or running. It does not start
    /// that delay. A SQL database on a full disk can still grant some locks, including this one.
    ///
    /// It costs about as much as one lock, so it can run every few seconds. It leaves nothing that grows, has no span,
    /// and is not counted in the metrics.
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](ErrorKind::Unavailable) if the check does not complete within `timeout`.
    /// - Otherwise the error that [`try_acquire`](crate::Lock::try_acquire) or the release would return. A failed
    ///   request is not retried.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the test lock is released in the background.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// match locks.check_health(Duration::from_secs(2)).await {
    ///     Ok(()) => println!("ready"),
    ///     Err(error) => println!("not ready: {error}"),
    /// }
    /// # }
    /// ```
    pub fn check_health(&self, timeout: Duration) -> impl Future<Output = Result<()>> + Send + use<> {
        let client = self.clone();
        async move {
            client.context().check_may_acquire()?;
            let check = HealthCheck { client: client.clone(), is_contended: AtomicBool::new(false) };
            client.in_background(check.run(timeout)).await
        }
    }
}

/// One call of [`LockClient::check_health`].
struct HealthCheck {
    client: LockClient,
    /// Whether the last response was that a trial lock is held.
    is_contended: AtomicBool,
}

impl HealthCheck {
    async fn run(self, timeout: Duration) -> Result<()> {
        let result = match tokio::time::timeout(timeout, self.check_all()).await {
            Ok(result) => result,
            Err(_elapsed) => Err(self.obstacle().in_context(format_args!("no lock was acquired within {timeout:?}"))),
        };
        if result.is_err() {
            // The cause may be limited to one name, such as a damaged record.
            self.change_name();
        }
        result
    }

    async fn check_all(&self) -> Result<()> {
        let suffixes = self.client.call_backend(async |backend| backend.shard_suffixes().await).await?;
        try_join_all(suffixes.iter().map(|suffix| self.check_shard(suffix))).await?;
        if self.client.capabilities().takeover_delay.is_some() {
            // Each acquisition then needs a watermark too.
            let raised = self.client.raise_watermark(&LockName::new(trial_name(0))?, 1).await;
            raised.map_err(|error| error.in_context("takeover_delay needs watermarks"))?;
        }
        Ok(())
    }

    async fn check_shard(&self, suffix: &str) -> Result<()> {
        let mut backoff = BACKOFF;
        loop {
            let number = self.client.inner.trial_number.load(Ordering::Relaxed);
            let guard =
                Lock::for_health_check(&self.client, trial_name(number) + suffix).reserve(Attempts::One).await?;
            self.is_contended.store(guard.is_none(), Ordering::Relaxed);
            if let Some(guard) = guard {
                // If a release fails, the next client cannot acquire that lock.
                return guard.release().await.map(drop);
            }
            self.change_name();
            tokio::time::sleep(jitter(backoff.advance(), fastrand::f32())).await;
        }
    }

    fn change_name(&self) {
        self.client.inner.trial_number.store(fastrand::u8(..TRIAL_NAMES), Ordering::Relaxed);
    }

    /// Returns why the check has not completed.
    fn obstacle(&self) -> Error {
        if self.is_contended.load(Ordering::Relaxed) {
            return Error::new(ErrorKind::Unavailable, "the service has reported each test lock as held");
        }
        self.client.context().no_response()
    }
}
