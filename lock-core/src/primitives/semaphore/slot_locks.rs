//! The locks of a semaphore's slots.
use super::permit::Permit;
use crate::base::quoted;
use crate::client::Attempts;
use crate::{Error, ErrorKind, Lock, Result};

#[derive(Clone, Debug)]
pub(super) struct Slots {
    /// The lock from which the locks of the slots and the gate are derived. It has the semaphore's name, options and
    /// metrics, and is never acquired itself.
    pub(super) template: Lock,
    /// The lowest slot that is tried.
    pub(super) first: usize,
    /// The semaphore's number of permits.
    pub(super) count: usize,
}

impl Slots {
    pub(super) fn lock(&self, slot: usize) -> Lock {
        self.template.renamed(format!("{}/permit/{slot}", self.template.name()))
    }

    /// Returns whether the gate's holder might leave one of these slots untried. It always tries the first one.
    pub(super) fn may_have_untried(&self) -> bool {
        self.count - self.first > 1
    }

    /// Tries up to `limit` slots, once each.
    pub(super) async fn try_some(&self, limit: usize) -> Result<Option<Permit>> {
        for slot in self.sweep().take(limit) {
            if let Some(permit) = self.try_slot(slot).await? {
                return Ok(Some(permit));
            }
        }
        Ok(None)
    }

    /// Returns the error for a full semaphore. `when` follows "not granted" in the message, as in "in time".
    pub(super) fn all_held(&self, when: &str) -> Error {
        self.not_granted(&format!("{when}: no free permit was found among {}", self.count))
    }

    pub(super) fn not_granted(&self, detail: &str) -> Error {
        Error::new(ErrorKind::Timeout, format!("{} not granted {detail}", self.describe()))
    }

    pub(super) fn describe(&self) -> String {
        format!("semaphore {}", quoted(self.template.name()))
    }

    /// Returns all slots, from a random start so that clients do not all try the same ones first.
    pub(super) fn sweep(&self) -> impl Iterator<Item = usize> + use<> {
        let start = fastrand::usize(self.first..self.count);
        (start..self.count).chain(self.first..start)
    }

    pub(super) async fn try_slot(&self, slot: usize) -> Result<Option<Permit>> {
        let guard = self.lock(slot).reserve(Attempts::UnlessHeldLocally).await?;
        Ok(guard.map(|guard| Permit::new(slot, guard)))
    }
}
