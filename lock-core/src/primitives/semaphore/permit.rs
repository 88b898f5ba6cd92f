use std::ops::Deref;
use std::sync::Arc;

use crate::{Finished, Lease, LockGuard, Result};

/// One of the permits of a [`Semaphore`](crate::Semaphore). Dropping it releases it in the background.
///
/// A permit is the lock of one slot, and dereferences to that lock's [`LockGuard`], which provides the fencing
/// [token](LockGuard::token), the [loss signal](LockGuard::lost), [`extend`](LockGuard::extend) and
/// [`release`](LockGuard::release).
///
/// **Fencing tokens are comparable only within a slot.** The protected resource stores one token for each slot.
#[derive(Debug)]
#[must_use = "dropping the permit releases it"]
#[non_exhaustive]
pub struct Permit {
    slot: usize,
    guard: LockGuard,
}

impl Permit {
    pub(super) fn new(slot: usize, guard: LockGuard) -> Self {
        guard.slot.get_or_init(|| slot);
        Self { slot, guard }
    }

    /// Returns the permit's slot, from 0 to one less than the number of permits. No other valid permit has this slot.
    pub fn slot(&self) -> usize {
        self.slot
    }

    /// Runs `body` in a task, and releases the permit when the body returns, as [`LockGuard::spawn`] does. The body can
    /// read its slot from [`Lease::slot`].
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
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        self.guard.spawn(body)
    }

    /// Releases the permit, and checks that its lease lasted until then.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::finish`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the permit.
    pub async fn finish(self) -> Result<()> {
        self.guard.finish().await
    }

    /// Blocks until [`finish`](Self::finish) completes.
    ///
    /// # Errors
    ///
    /// As for [`LockGuard::finish_blocking`].
    pub fn finish_blocking(self) -> Result<()> {
        self.guard.finish_blocking()
    }
}

impl Deref for Permit {
    type Target = LockGuard;

    fn deref(&self) -> &LockGuard {
        &self.guard
    }
}

impl From<Permit> for LockGuard {
    fn from(permit: Permit) -> Self {
        permit.guard
    }
}
