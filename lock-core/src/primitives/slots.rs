//! The locks of a semaphore: one for each slot, and the gate.
use std::time::Duration;

use super::Permit;
use crate::client::{Attempts, HoldOptions};
use crate::internal::quoted;
use crate::{Error, ErrorKind, Lock, Result, TtlPer};

/// The gate's maximum TTL, which limits how long a paused or killed waiter delays the others.
const GATE_TTL: Duration = Duration::from_secs(6);

#[derive(Clone, Debug)]
pub(super) struct Slots {
    /// Has the semaphore's name, options and metrics, and is never acquired.
    pub(super) template: Lock,
    pub(super) count: usize,
}

impl Slots {
    pub(super) fn lock(&self, slot: usize) -> Lock {
        self.template.renamed(format!("{}/permit/{slot}", self.template.name()))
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

    /// Returns the error for a full semaphore. `when` describes the end of the wait.
    pub(super) fn all_held(&self, when: &str) -> Error {
        self.not_granted(&format!("{when}: no free permit was found among {}", self.count))
    }

    pub(super) fn not_granted(&self, detail: &str) -> Error {
        Error::new(ErrorKind::Timeout, format!("{} not granted {detail}", self.describe()))
    }

    pub(super) fn describe(&self) -> String {
        format!("semaphore {}", quoted(self.template.name()))
    }

    pub(super) fn gate(&self) -> Lock {
        let mut gate = self.template.renamed(format!("{}/gate", self.template.name()));
        gate.options.hold = HoldOptions::default();
        let capabilities = self.template.client.capabilities();
        // If TTLs belong to sessions, a shorter one would need a second session.
        if capabilities.ttl_per == TtlPer::Claim {
            gate.options.ttl = Some(gate.options.ttl().min(GATE_TTL).max(capabilities.ttl_min));
        }
        gate
    }

    /// Returns all slots, from a random start so that clients do not all try the same ones first.
    pub(super) fn sweep(&self) -> impl Iterator<Item = usize> + use<> {
        let start = fastrand::usize(..self.count);
        (start..self.count).chain(0..start)
    }

    pub(super) async fn try_slot(&self, slot: usize) -> Result<Option<Permit>> {
        let guard = self.lock(slot).reserve(Attempts::UnlessHeldLocally).await?;
        Ok(guard.map(|guard| Permit::new(slot, guard)))
    }
}
