//! Orders the waiters with the Redis backend's queue, on one of the servers.
//!
//! The queue only decides when a waiter requests the votes, so safety does not depend on it. A claim joins it after a
//! rejection, or if its client has waited for the lock recently. So an uncontended lock needs no other request.
//! Readers do not queue: a release wakes all of them.
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Result};
use lock_redis::parts::QueueState;

use super::acquire::{Acquirer, Outcome};
use crate::broadcast::Servers;
use crate::instance::Instance;

/// Requests the votes, unless the queue leaves that to other waiters.
pub(crate) async fn acquire_in_turn<I: Instance>(
    servers: &Servers<I>,
    acquirer: &Acquirer<I>,
    claim: &Claim,
) -> Result<Outcome> {
    let server = servers.queue_server().as_ref();
    // Only a client that has waited for this lock recently is still subscribed, and so joins the queue here.
    let may_subscribe = false;
    let Some(entry) = server.enter_queue(claim, may_subscribe).await else {
        let mut outcome = acquirer.acquire(claim).await?;
        if let Attempt::Contended(contention) = outcome.attempt {
            outcome.attempt = enqueue(server, claim.clone(), contention).await;
        }
        return Ok(outcome);
    };

    // The holder that this server reports may be only a proposal. If all waiters proposed too, they would keep
    // colliding, so only those at the front of the queue do.
    let may_have_grant = claim.unsure || claim.token.is_some();
    if entry.state == QueueState::Reserved || (entry.state == QueueState::HeldWithWaiters && !may_have_grant) {
        let mut contention = Contention::new().with_place(entry.place);
        contention.retry_after = entry.retry_after;
        return Ok(Outcome { attempt: Attempt::Contended(contention), has_readers: false });
    }

    let mut queued = claim.clone();
    queued.place = Some(entry.place.clone());
    // Even if this server reports a holder, the majority may have released that grant.
    let mut outcome = match acquirer.acquire(claim).await {
        Ok(outcome) => outcome,
        Err(error) => {
            server.leave_queue(&queued).await;
            return Err(error);
        }
    };
    outcome.attempt = match outcome.attempt {
        Attempt::Granted(grant) => Attempt::Granted(grant.with_place(entry.place)),
        Attempt::Contended(contention) if entry.state == QueueState::Free => enqueue(server, queued, contention).await,
        Attempt::Contended(mut contention) => {
            if entry.state == QueueState::Announced {
                // The proposal may have overtaken the release. The waiter keeps its turn, and retries immediately.
                contention.retry_after = Some(Duration::ZERO);
            }
            Attempt::Contended(contention.with_place(entry.place))
        }
    };
    Ok(outcome)
}

/// Gives a rejected claim a place in the queue, if `server` agrees that the claim has to wait.
async fn enqueue<I: Instance>(server: &I, mut claim: Claim, mut contention: Contention) -> Attempt {
    let may_subscribe = true;
    match server.enter_queue(&claim, may_subscribe).await {
        // No release on this server would wake the waiter, so it watches the majority instead.
        Some(entry) if entry.state == QueueState::Free => {
            claim.place = Some(entry.place);
            server.leave_queue(&claim).await;
        }
        Some(entry) => {
            contention.place = Some(entry.place);
            contention.retry_after = match (contention.retry_after, entry.retry_after) {
                (Some(expiry), Some(check)) => Some(expiry.min(check)),
                (expiry, check) => expiry.or(check),
            };
        }
        None => {}
    }
    Attempt::Contended(contention)
}
