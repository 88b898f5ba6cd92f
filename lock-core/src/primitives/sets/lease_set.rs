use std::sync::Arc;
use std::time::Duration;

use crate::lease::first_loss;
use crate::{FencingToken, Lease, LockName, LossReason};

/// A live, read-only view of the leases of a [`LockSet`](crate::LockSet). It does not keep the locks held.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LeaseSet {
    /// Sorted by name, and not empty.
    leases: Arc<[Arc<Lease>]>,
}

impl LeaseSet {
    pub(super) fn new(leases: impl Iterator<Item = Arc<Lease>>) -> Self {
        Self { leases: leases.collect() }
    }

    /// Returns the fencing token of the lock `name`, or `None` if it is not in the set. Each lock has its own tokens.
    pub fn token(&self, name: &str) -> Option<FencingToken> {
        let index = self.leases.binary_search_by_key(&name, |lease| lease.name().as_str()).ok()?;
        Some(self.leases[index].token())
    }

    /// Returns the leases, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<Lease>> {
        self.leases.iter()
    }

    /// Returns whether all locks are held, by the local clock. See [`Lease::is_held`].
    pub fn is_held(&self) -> bool {
        self.iter().all(|lease| lease.is_held())
    }

    /// Returns the time until the first lease expires, or zero if a lock is not held.
    pub fn remaining(&self) -> Duration {
        self.iter().map(|lease| lease.remaining()).min().unwrap_or_default()
    }

    /// Returns a future that resolves when any lock is lost. Its output is that lock's name and the reason for the
    /// loss. It resolves immediately if a lock is already lost, and never if the set was released first.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub fn lost(&self) -> impl Future<Output = (LockName, LossReason)> + Send + use<> {
        let leases = Arc::clone(&self.leases);
        async move {
            let (index, reason) = first_loss(&leases).await;
            (leases[index].name().clone(), reason)
        }
    }
}
