//! The locks under which a command runs.
use futures_util::future::join_all;
use lock_core::internal::first_loss;
use lock_core::{BootTime, Clock, LockGuard, LockName, LockSet, LossReason, Permit, Release};

use crate::exit::log_message;

pub(crate) struct Held {
    /// Sorted by name, and never empty.
    guards: Vec<LockGuard>,
    slot: Option<usize>,
}

/// A guard, with the deadline that it had when this value was created.
pub(crate) struct Expiry<'a> {
    pub(crate) guard: &'a LockGuard,
    pub(crate) deadline: BootTime,
}

impl Held {
    /// Returns the slot, if this is a permit of a semaphore.
    pub(crate) fn slot(&self) -> Option<usize> {
        self.slot
    }

    pub(crate) fn guards(&self) -> &[LockGuard] {
        &self.guards
    }

    pub(crate) fn guard(&self, name: &str) -> Option<&LockGuard> {
        let index = self.guards.binary_search_by_key(&name, |guard| guard.name().as_str()).ok()?;
        Some(&self.guards[index])
    }

    pub(crate) fn first(&self) -> &LockGuard {
        &self.guards[0]
    }

    /// Returns the lock whose deadline limits the command, with that deadline.
    pub(crate) fn first_to_expire(&self) -> Expiry<'_> {
        let expiries = self.guards.iter().map(|guard| Expiry { guard, deadline: guard.deadline() });
        expiries.min_by_key(|expiry| expiry.deadline).expect("there is at least one guard")
    }

    /// Resolves when any lock is lost.
    pub(crate) async fn lost(&self) -> (LockName, LossReason) {
        let leases = Vec::from_iter(self.guards.iter().map(LockGuard::lease));
        let (index, reason) = first_loss(&leases).await;
        (self.guards[index].name().clone(), reason)
    }

    /// Releases all locks. If the service reports that a lock was not held although its lease was still valid, returns
    /// the name of the first such lock.
    ///
    /// A failed release is retried in the background, and closing the client reports whether that has succeeded.
    pub(crate) async fn release(&self) -> Option<LockName> {
        let releases = self.guards.iter().map(async |guard| {
            let deadline = guard.deadline();
            let released = guard.release().await;
            if let Err(error) = &released
                && !error.is_retryable()
            {
                log_message(error);
            }
            // `NotHeld` proves an early loss only before the deadline. After the deadline, the lease may simply have
            // expired.
            let was_gone = matches!(released, Ok(Release::NotHeld)) && Clock::system().now() < deadline;
            if was_gone { Some(guard.name().clone()) } else { None }
        });
        join_all(releases).await.into_iter().flatten().next()
    }

    /// Returns the guard of the lock `name`, and drops the others.
    pub(crate) fn into_guard(self, name: &LockName) -> LockGuard {
        self.guards.into_iter().find(|guard| guard.name() == name).expect("the name is that of a guard")
    }
}

impl From<LockGuard> for Held {
    fn from(guard: LockGuard) -> Self {
        Self { guards: vec![guard], slot: None }
    }
}

impl From<LockSet> for Held {
    fn from(set: LockSet) -> Self {
        Self { guards: set.into_guards(), slot: None }
    }
}

impl From<Permit> for Held {
    fn from(permit: Permit) -> Self {
        Self { slot: Some(permit.slot()), guards: vec![permit.into()] }
    }
}
