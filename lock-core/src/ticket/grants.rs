//! The two grants that a ticket stands for: the detached lock, and its marker.
use std::time::Duration;

use futures_util::future::try_join;

use super::value::Ticket;
use crate::{
    Attempt, Backend, Claim, Error, ErrorKind, Extension, FencingToken, Lease, LockName, LossReason, OwnerId, Result,
};

/// The start of the name of every marker and bearer lock.
const PREFIX: &str = "@ticket:";

pub(crate) fn is_ticket_lock(name: &LockName) -> bool {
    name.as_str().starts_with(PREFIX)
}

/// Returns the name of a grant's marker. It includes the token, since most backends extend a grant by its owner alone.
/// A ticket with a damaged token would otherwise be accepted, and its bearer would write with that token.
pub(crate) fn marker_name(owner: OwnerId, token: FencingToken) -> LockName {
    LockName::new(format!("{PREFIX}{owner}.{token}")).expect("the name is valid")
}

/// Returns a claim that another client may have made. It is `unsure`, so the backend looks it up by its owner, and its
/// release rejects the requests that earlier bearers may still have in flight.
fn existing_claim(name: LockName, owner: OwnerId, token: Option<FencingToken>, ttl: Duration) -> Claim {
    Claim { owner, token, unsure: true, ..Claim::new(name, ttl) }
}

pub(super) fn lock_claim(name: &LockName, ticket: &Ticket, ttl: Duration) -> Claim {
    existing_claim(name.clone(), ticket.owner, Some(ticket.token), ttl)
}

pub(super) fn marker_claim(ticket: &Ticket, ttl: Duration) -> Claim {
    let name = marker_name(ticket.owner, ticket.token);
    existing_claim(name, ticket.owner.companion(), Some(ticket.marker_token), ttl)
}

/// Extends a grant, and returns its TTL. Fails with `Lost` if the grant is gone.
pub(super) async fn extend(backend: &dyn Backend, claim: &Claim) -> Result<Duration> {
    match backend.extend(claim).await? {
        Extension::Extended { ttl, .. } => Ok(ttl),
        Extension::Lost => {
            let message = "the ticket is not valid: its lock has expired or was released, or the ticket belongs to \
                           another lock or service";
            Err(Error::lost(Some(LossReason::Gone), message.to_owned()))
        }
    }
}

/// Makes the marker of `lease` last for `ttl`, and returns its ticket. The call is safe to retry.
///
/// If the ticket is never passed on, the marker protects nothing. It is then left to expire.
pub(crate) async fn issue(backend: &dyn Backend, lease: &Lease, ttl: Duration) -> Result<Ticket> {
    let owner = lease.owner();
    let token = lease.token();
    let mut marker = existing_claim(marker_name(owner, token), owner.companion(), None, ttl);
    let not_granted = || Error::new(ErrorKind::Unavailable, "the ticket's marker was not granted");
    let Attempt::Granted(grant) = backend.try_acquire(&marker).await? else { return Err(not_granted()) };
    // A retry may return the remaining time of an earlier attempt's grant.
    if grant.ttl < ttl {
        marker.token = Some(grant.token);
        if backend.extend(&marker).await? == Extension::Lost {
            return Err(not_granted());
        }
    }
    Ok(Ticket::new(owner, token, ttl, grant.token))
}

/// Makes the marker and the lock of `ticket` last for `ttl`, and returns the ticket with that TTL.
pub(crate) async fn renew(backend: &dyn Backend, name: &LockName, ticket: &Ticket, ttl: Duration) -> Result<Ticket> {
    let Ticket { owner, token, marker_token, .. } = *ticket;
    let marker = marker_claim(ticket, ttl);
    let lock = lock_claim(name, ticket, ttl);
    try_join(extend(backend, &marker), extend(backend, &lock)).await?;
    Ok(Ticket::new(owner, token, ttl, marker_token))
}
