//! Orders the waiters with the Redis backend's queue, on one of the servers.
//!
//! The queue only decides when a waiter requests the votes, so safety does not depend on it. A claim joins it after a
//! rejection, or if its client has waited for the lock recently. So an uncontended lock needs no other request.
//! Readers do not queue: a release wakes all of them.
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Result};
use lock_redis::parts::QueueState;

use super::acquire::Acquirer;
use crate::broadcast::Servers;
use crate::instance::Instance;

/// Requests the votes, unless the queue leaves that to other waiters.
pub(crate) async fn acquire_in_turn<I: Instance>(
    servers: &Servers<I>,
    acquirer: &Acquirer<I>,
    claim: &Claim,
    has_readers: &mut bool,
) -> Result<Attempt> {
    let server = &**servers.queue_server();
    let Some(entry) = server.enter_queue(claim, false).await else {
        return match acquirer.acquire(claim, has_readers).await? {
            Attempt::Contended(contention) => Ok(enqueue(server, claim.clone(), contention).await),
            granted @ Attempt::Granted(_) => Ok(granted),
        };
    };
    // The holder that this server reports may be a proposal. If all waiters made one too, they would keep colliding.
    let may_have_grant = claim.unsure || claim.token.is_some();
    if entry.state == QueueState::Reserved || (entry.state == QueueState::HeldWithWaiters && !may_have_grant) {
        let mut contention = Contention::new().with_place(entry.place);
        contention.retry_after = entry.retry_after;
        return Ok(Attempt::Contended(contention));
    }
    let mut queued = claim.clone();
    queued.place = Some(entry.place.clone());
    // Even if this server reports a holder, the majority may have released that grant.
    match acquirer.acquire(claim, has_readers).await {
        Ok(Attempt::Granted(grant)) => Ok(Attempt::Granted(grant.with_place(entry.place))),
        Ok(Attempt::Contended(mut contention)) if entry.state == QueueState::Announced => {
            // The proposal may have overtaken the release. The waiter keeps its turn for another one.
            contention.retry_after = Some(Duration::ZERO);
            Ok(Attempt::Contended(contention.with_place(entry.place)))
        }
        Ok(Attempt::Contended(contention)) if entry.state != QueueState::Free => {
            Ok(Attempt::Contended(contention.with_place(entry.place)))
        }
        Ok(Attempt::Contended(contention)) => Ok(enqueue(server, queued, contention).await),
        Err(error) => {
            server.leave_queue(&queued).await;
            Err(error)
        }
    }
}

/// Gives a rejected claim a place in the queue, if `server` agrees that the claim has to wait.
async fn enqueue<I: Instance>(server: &I, mut claim: Claim, mut contention: Contention) -> Attempt {
    match server.enter_queue(&claim, true).await {
        // No release on this server would wake the waiter, so it watches the majority instead.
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
