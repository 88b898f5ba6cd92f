//! Orders the waiters with the Redis backend's queue, on one of the servers.
//!
//! The queue only decides when a waiter requests the votes, so safety does not depend on it.
//!
//! A claim joins the queue only after a rejection, or if its client has waited for the lock recently. An uncontended
//! lock therefore needs no request to the queue. Readers do not queue: a release wakes all of them.
//!
//! If the queue's server has a grant that the majority has released, waiters notice a release within 2 s, or 6 s later
//! if the first two have crashed. A turn lasts 120 ms, so a distant waiter can miss it.
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Result};
use lock_redis::parts::QueueState;

use super::acquire::{Acquirer, Outcome};
use crate::broadcast::Servers;
use crate::instance::Instance;

/// Requests the votes for `claim`, unless the queue shows that other waiters go first.
pub(crate) async fn acquire_in_turn<I: Instance>(
    servers: &Servers<I>,
    acquirer: &Acquirer<I>,
    claim: &Claim,
) -> Result<Outcome> {
    let server = servers.queue_server().as_ref();
    // Without `may_subscribe`, the claim joins the queue only if its client is still subscribed, which means that the
    // client has waited for this lock recently.
    let may_subscribe = false;
    let Some(entry) = server.enter_queue(claim, may_subscribe).await else {
        let mut outcome = acquirer.acquire(claim).await?;
        if let Attempt::Contended(contention) = outcome.attempt {
            outcome.attempt = enqueue(server, claim.clone(), contention).await;
        }
        return Ok(outcome);
    };

    // When the queue's server reports a holder, that may be only a proposal, so a waiter still has to request the
    // votes. If all waiters did, their proposals would keep colliding, so only the waiters at the front do.
    let may_have_grant = claim.unsure || claim.token.is_some();
    let is_behind_other_waiters = entry.state == QueueState::HeldWithWaiters && !may_have_grant;
    if entry.state == QueueState::Reserved || is_behind_other_waiters {
        let mut contention = Contention::new().with_place(entry.place);
        contention.retry_after = entry.retry_after;
        return Ok(Outcome { attempt: Attempt::Contended(contention), has_readers: false });
    }

    let mut queued = claim.clone();
    queued.place = Some(entry.place.clone());
    // Request the votes even if the queue's server reports a holder: the majority may have released that grant.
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
        // The lock is free on the queue's server, so no release there would wake the waiter. The waiter leaves the
        // queue, and watches a majority of the servers instead.
        Some(entry) if entry.state == QueueState::Free => {
            claim.place = Some(entry.place);
            server.leave_queue(&claim).await;
        }
        Some(entry) => {
            contention.place = Some(entry.place);
            contention.retry_after = match (contention.retry_after, entry.retry_after) {
                (Some(until_expiry), Some(until_turn_check)) => Some(until_expiry.min(until_turn_check)),
                (until_expiry, until_turn_check) => until_expiry.or(until_turn_check),
            };
        }
        None => {}
    }
    Attempt::Contended(contention)
}
