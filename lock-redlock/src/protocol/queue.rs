//! Orders the waiters with the Redis backend's queue, on one of the servers.
//!
//! The queue only decides when a waiter requests the votes, so safety does not depend on it. A claim joins it after a
//! refusal, or if its client has waited for the lock recently. So an uncontended lock needs no other request.
//! Readers do not queue: a release wakes all of them.
use std::sync::Arc;

use lock_core::{Attempt, Claim, Contention, Result};
use lock_redis::parts::QueueState;

use crate::RedlockBackend;
use crate::instance::Instance;

impl<I: Instance> RedlockBackend<I> {
    /// Returns the server that has the queues.
    pub(crate) fn queue_server(&self) -> &Arc<I> {
        &self.members[self.queue_member].instance
    }

    /// Requests the votes, unless it is another waiter's turn.
    pub(crate) async fn acquire_in_turn(&self, claim: &Claim, has_readers: &mut bool) -> Result<Attempt> {
        let server = self.queue_server();
        let Some(entry) = server.enter_queue(claim, false).await else {
            return match self.acquire(claim, has_readers).await? {
                Attempt::Contended(contention) => Ok(self.enqueue(claim.clone(), contention).await),
                granted @ Attempt::Granted(_) => Ok(granted),
            };
        };
        if entry.state == QueueState::Reserved {
            let mut contention = Contention::new().with_place(entry.place);
            contention.retry_after = entry.retry_after;
            return Ok(Attempt::Contended(contention));
        }
        let mut queued = claim.clone();
        queued.place = Some(entry.place.clone());
        // Also if the lock is held there, since that server may have a grant that the majority has released.
        match self.acquire(claim, has_readers).await {
            Ok(Attempt::Granted(grant)) => Ok(Attempt::Granted(grant.with_place(entry.place))),
            Ok(Attempt::Contended(contention)) if entry.state == QueueState::Held => {
                Ok(Attempt::Contended(contention.with_place(entry.place)))
            }
            Ok(Attempt::Contended(contention)) => Ok(self.enqueue(queued, contention).await),
            Err(error) => {
                server.leave_queue(&queued).await;
                Err(error)
            }
        }
    }

    /// Adds a place to a refusal, if the queue's server agrees that the claim has to wait.
    async fn enqueue(&self, mut claim: Claim, mut contention: Contention) -> Attempt {
        let server = self.queue_server();
        match server.enter_queue(&claim, true).await {
            // No release would call it, so it watches the majority.
            Some(entry) if entry.state == QueueState::Free => {
                claim.place = Some(entry.place);
                server.leave_queue(&claim).await;
            }
            Some(entry) => {
                contention.place = Some(entry.place);
                contention.retry_after = contention.retry_after.into_iter().chain(entry.retry_after).min();
            }
            None => {}
        }
        Attempt::Contended(contention)
    }
}
