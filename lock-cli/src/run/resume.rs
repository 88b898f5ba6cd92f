//! A detached lock that lockctl resumes with its ticket.
use lock_core::unstable::{bearer_lock, resume_for_step};
use lock_core::{Lock, LockGuard, LossReason, Result, Ticket};

use crate::exit::warn;

#[derive(Clone)]
pub(crate) struct Resume {
    pub(crate) lock: Lock,
    pub(crate) ticket: Ticket,
    pub(crate) purpose: Purpose,
}

#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    /// To run a command. Later steps have the ticket too, so the lock stays detached however this one ends.
    Step,
    Release,
}

impl Resume {
    pub(crate) async fn acquire(&self) -> Result<LockGuard> {
        match self.purpose {
            Purpose::Step => resume_for_step(&self.lock, &self.ticket).await,
            Purpose::Release => self.lock.resume(&self.ticket).await,
        }
    }

    /// Returns the lock that a running step holds, and that the next one waits for.
    pub(crate) fn bearer_lock(&self) -> Lock {
        bearer_lock(&self.lock, &self.ticket)
    }

    /// Detaches the lock again after a step. Returns `false` if the service no longer had the lock, which may have been
    /// lost during the step.
    pub(crate) async fn end_step(&self, guard: &LockGuard) -> bool {
        match guard.detach(self.ticket.ttl()).await {
            Ok(_) => {}
            Err(error) if error.loss_reason() == Some(LossReason::Gone) => return false,
            // The command has ended under a valid lease, so its status stands.
            Err(error) => warn(&format!("{error}; the ticket may expire earlier than usual")),
        }
        true
    }
}
