//! How lockctl uses and shows tickets.
use std::time::Duration;

use crate::client::check_ttl;
use crate::ticket::{self, Bearer, marker_name};
use crate::{Holder, Lock, LockGuard, LockName, Result, Ticket};

/// Checks, without a request, that `lock` could be detached for `ttl`.
///
/// # Errors
///
/// `Unsupported` or `InvalidConfig`, as for [`LockGuard::detach`].
pub fn check_detach(lock: &Lock, ttl: Duration) -> Result<()> {
    ticket::check_supported(lock.client.capabilities(), lock.mode())?;
    check_ttl(ttl, lock.client.capabilities())
}

/// Lowers the TTL of `lock` to `limit`, if it is above that.
pub fn limit_ttl(lock: Lock, limit: Duration) -> Lock {
    if lock.options.ttl() > limit { lock.ttl(limit) } else { lock }
}

/// Like [`Lock::resume`], but the lock stays detached no matter how the guard ends.
///
/// # Errors
///
/// As for [`Lock::resume`].
pub async fn resume_for_step(lock: &Lock, ticket: &Ticket) -> Result<LockGuard> {
    let mut bearer = Bearer::new(ticket, lock.client.capabilities());
    bearer.keeps_lock = true;
    lock.clone().resume_as(bearer).await
}

/// Returns the lock that the bearers of `ticket` acquire, on the client of `lock`.
pub fn bearer_lock(lock: &Lock, ticket: &Ticket) -> Lock {
    lock.renamed(Bearer::new(ticket, lock.client.capabilities()).name.into())
}

/// Returns whether this is the name of a lock that only keeps track of a ticket.
pub fn is_ticket_lock(name: &LockName) -> bool {
    ticket::is_ticket_lock(name)
}

/// The state of a detached lock.
#[derive(Debug)]
pub struct Detached {
    /// The client that has resumed the lock, if any.
    pub bearer: Option<Holder>,
}

/// Returns the state of the ticket of `lock`, given its `holder`. Returns `None` if that grant has no ticket.
///
/// # Errors
///
/// As for [`Lock::inspect`].
pub async fn detached(lock: &Lock, holder: &Holder) -> Result<Option<Detached>> {
    let (Ok(owner), Some(token)) = (holder.owner.parse(), holder.token) else { return Ok(None) };
    if ticket::check_supported(lock.client.capabilities(), holder.mode).is_err() {
        return Ok(None);
    }
    let marker = marker_name(owner, token);
    let bearer_lock = lock.renamed(Bearer::name_for(&marker).into());
    if lock.renamed(marker.into()).inspect().await?.is_none() {
        return Ok(None);
    }
    Ok(Some(Detached { bearer: bearer_lock.inspect().await? }))
}
