//! Extends and releases a claim that has a znode.
use std::sync::Arc;

use lock_core::{Claim, Error, ErrorKind, Extension, Release, Result};

use crate::protocol::queue::Queue;
use crate::protocol::znode_names::{ClaimZnode, claim_path};
use crate::session::Session;
use crate::session::pool::SessionPool;

/// Returns the claim's znode and the session that owns it, unless that session has ended.
pub(crate) fn live_znode(sessions: &SessionPool, claim: &Claim) -> Option<(Arc<Session>, ClaimZnode)> {
    let own = claim.place.as_ref().and_then(ClaimZnode::from_place)?;
    Some((sessions.find(own.session_id)?, own))
}

pub(crate) async fn extend(sessions: &SessionPool, root: &str, claim: &Claim) -> Result<Extension> {
    let Some((session, own)) = live_znode(sessions, claim) else { return Ok(Extension::Lost) };
    let ttl = Queue::new(&session, root, &claim.name).extend(claim, &own).await?;
    match ttl {
        Some(ttl) => Ok(Extension::extended_at(ttl, own.place())),
        None => Ok(Extension::Lost),
    }
}

pub(crate) async fn release(sessions: &SessionPool, root: &str, claim: &Claim) -> Result<Release> {
    let path = claim_path(root, claim);
    let reserved = sessions.reserved(&path);
    let live = live_znode(sessions, claim);
    let mut existed = false;
    if let Some((session, own)) = &live {
        existed = Queue::new(session, root, &claim.name).remove(own).await?;
    }

    // The claim may have other znodes, for two reasons. A request whose response was lost may have created one, or a
    // znode of an ended session may still exist.
    let may_have_joined = claim.place.is_some() || reserved.is_some();
    let may_have_other_znodes = claim.unsure || (may_have_joined && live.is_none());
    if may_have_other_znodes {
        let live_session = live.map(|(session, _)| session);
        let session = match reserved.or(live_session) {
            Some(session) => session,
            None => sessions.any().await?,
        };
        existed |= find_and_remove(&Queue::new(&session, root, &claim.name), claim).await?;
    }

    sessions.unreserve(&path);
    // A waiter has a znode too, but does not hold the lock.
    Ok(if existed && claim.token.is_some() { Release::Released } else { Release::NotHeld })
}

/// Deletes all znodes of the claim, and returns whether any existed. Fails if one belongs to another session.
async fn find_and_remove(queue: &Queue<'_>, claim: &Claim) -> Result<bool> {
    let mut existed = false;
    for own in queue.find(claim).await? {
        if own.session_id != queue.session.id {
            let message = format!("znode {:?} remains until its disconnected session expires", own.name);
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        existed |= queue.remove(&own).await?;
    }
    Ok(existed)
}
