use std::ops::Deref;
use std::time::Duration;

use futures_util::future::join_all;

use super::LeaseSet;
use crate::client::{block_on, spawn_under};
use crate::{Finished, LockGuard, Release, Result};

/// Several held locks, from a [`MultiLock`](crate::MultiLock). [`finish`](Self::finish) releases them and reports a
/// loss. Dropping the set releases them in the background.
///
/// The set dereferences to its [`LeaseSet`], which provides the fencing [tokens](LeaseSet::token) and the
/// [loss signal](LeaseSet::lost). Losing one lock loses the set. The other locks stay held until the set is released,
/// because the work under them may still be running.
#[derive(Debug)]
#[must_use = "dropping the set releases its locks"]
#[non_exhaustive]
pub struct LockSet {
    /// Sorted by name, and not empty.
    pub(super) guards: Vec<LockGuard>,
    leases: LeaseSet,
}

impl LockSet {
    pub(super) fn new(guards: Vec<LockGuard>) -> Self {
        Self { leases: LeaseSet::new(guards.iter().map(LockGuard::lease)), guards }
    }

    /// Returns a shared handle to the leases, for code that works under the locks.
    pub fn leases(&self) -> LeaseSet {
        self.leases.clone()
    }

    /// Returns the guards, sorted by name, so that the locks can be released separately.
    pub fn into_guards(self) -> Vec<LockGuard> {
        self.guards
    }

    /// Runs `body` in a task, and releases all locks when the body returns, as [`LockGuard::spawn`] does. The loss of
    /// any lock stops the body, and the other locks are then released.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::spawn`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future discards the body's value, and has no other effect.
    pub fn spawn<F, B, T>(self, body: F) -> impl Future<Output = Result<Finished<T>>> + Send + 'static
    where
        F: FnOnce(LeaseSet) -> B,
        B: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        spawn_under(self.guards, || body(self.leases))
    }

    /// Extends all leases concurrently, to `ttl` from now.
    ///
    /// # Errors
    ///
    /// The first error of [`LockGuard::extend`]. The other leases may have been extended.
    ///
    /// # Cancel safety
    ///
    /// As for [`LockGuard::extend`].
    pub async fn extend(&self, ttl: Duration) -> Result<()> {
        let extensions = Vec::from_iter(self.guards.iter().map(|guard| guard.extend(ttl)));
        join_all(extensions).await.into_iter().collect()
    }

    /// Releases all locks, and checks that all leases lasted until then.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::finish`]. [`Lost`](crate::ErrorKind::Lost) takes precedence, and names the lock.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the set.
    pub async fn finish(self) -> Result<()> {
        let released = self.release().await;
        self.guards.iter().try_for_each(LockGuard::check_not_lost)?;
        released.map(drop)
    }

    /// Releases all locks concurrently. **It also succeeds if a lock was lost**, and then returns
    /// [`Release::NotHeld`].
    ///
    /// # Errors
    ///
    /// The first error of [`LockGuard::release`].
    ///
    /// # Cancel safety
    ///
    /// Once the future has been polled, the locks are released even if the future is dropped.
    pub async fn release(&self) -> Result<Release> {
        let releases = LockGuard::release_all(&self.guards).await.into_iter().collect::<Result<Vec<_>>>()?;
        Ok(if releases.contains(&Release::NotHeld) { Release::NotHeld } else { Release::Released })
    }

    /// Blocks until [`finish`](Self::finish) completes.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::finish_blocking`].
    pub fn finish_blocking(self) -> Result<()> {
        self.guards[0].check_runtime()?;
        block_on(self.finish())?
    }

    /// Blocks until [`release`](Self::release) completes.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::release_blocking`].
    pub fn release_blocking(&self) -> Result<Release> {
        self.guards[0].check_runtime()?;
        block_on(self.release())?
    }

    /// Blocks until [`extend`](Self::extend) completes.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::extend_blocking`].
    pub fn extend_blocking(&self, ttl: Duration) -> Result<()> {
        self.guards[0].check_runtime()?;
        block_on(self.extend(ttl))?
    }
}

impl Deref for LockSet {
    type Target = LeaseSet;

    fn deref(&self) -> &LeaseSet {
        &self.leases
    }
}
