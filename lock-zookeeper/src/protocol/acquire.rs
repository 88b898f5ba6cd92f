//! Adds a claim to a lock's queue, and grants the lock once no conflicting claim is ahead of it.
use std::time::Duration;

use lock_core::internal::wait_for_permit;
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Grant, Result};
use tokio::sync::Semaphore;

use crate::protocol::empty_znodes::Containers;
use crate::protocol::queue::{Listing, Queue, Written};
use crate::protocol::znode_names::{ClaimZnode, claim_path, conflicting};
use crate::session::pool::{Reservation, SessionPool};

/// A server throttles all its clients at its `globalOutstandingLimit`, which is 1,000 requests by default. An acquire
/// sends two requests at a time.
const CONCURRENT_ACQUIRES: usize = 384;

/// The maximum number of attempts in one acquire. An acquire starts over if a znode was deleted between two of its
/// steps.
const MAX_ATTEMPTS: usize = 10;

/// The state that one client's acquires share.
#[derive(Debug)]
pub(crate) struct Acquirer {
    pub(crate) containers: Containers,
    permits: Semaphore,
}

impl Acquirer {
    pub(crate) fn new() -> Self {
        Self { containers: Containers::default(), permits: Semaphore::new(CONCURRENT_ACQUIRES) }
    }

    pub(crate) async fn acquire(&self, sessions: &SessionPool, root: &str, claim: &Claim) -> Result<Attempt> {
        let _permit = wait_for_permit(&self.permits, sessions.ensemble.timeouts.get(), sessions.is_empty()).await?;
        let path = claim_path(root, claim);
        let Reservation { session, is_new } = sessions.reserve(&path, claim.ttl).await?;
        let attempt = self.resume_or_join(&Queue::new(&session, root, &claim.name), claim, is_new).await;
        let has_no_znode = match &attempt {
            Ok(Attempt::Granted(_)) => false,
            Ok(Attempt::Contended(contention)) => contention.place.is_none(),
            Err(error) => is_new && error.had_no_effect(),
        };
        if has_no_znode {
            sessions.unreserve(&path);
        }
        attempt
    }

    /// Tries to acquire the lock with the znode that the claim has in this session, or creates a znode if it has none.
    /// A znode from an older session is ignored, since it expires with that session.
    ///
    /// `is_new` means that the claim has just been assigned to this session, and so cannot have a znode in it.
    async fn resume_or_join(&self, queue: &Queue<'_>, claim: &Claim, is_new: bool) -> Result<Attempt> {
        if is_new {
            return self.join(queue, claim).await;
        }
        let is_in_session = |own: &ClaimZnode| own.session_id == queue.session.id;
        if let Some(own) = claim.place.as_ref().and_then(ClaimZnode::from_place)
            && is_in_session(&own)
            && let Some(attempt) = resume(queue, claim, &own).await?
        {
            return Ok(attempt);
        }
        // An earlier call may have created a znode without reporting it.
        let found = queue.find(claim).await?.into_iter().find(is_in_session);
        if let Some(own) = found
            && let Some(attempt) = resume(queue, claim, &own).await?
        {
            return Ok(attempt);
        }
        self.join(queue, claim).await
    }

    /// Tries to acquire the lock for a claim that has no znode yet.
    pub(crate) async fn join(&self, queue: &Queue<'_>, claim: &Claim) -> Result<Attempt> {
        for _ in 0..MAX_ATTEMPTS {
            if let Some(attempt) = self.try_join(queue, claim).await? {
                return Ok(attempt);
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "the lock's znode was deleted during every attempt to acquire it"))
    }

    /// Creates the claim's znode, and tries to acquire the lock with it. A claim that may not queue gets a znode only
    /// if a listing shows no conflicting claim.
    ///
    /// Returns `None` if the caller has to retry, because an ancestor of the lock's znode was missing, or because the
    /// claim's znode was deleted just after its creation.
    async fn try_join(&self, queue: &Queue<'_>, claim: &Claim) -> Result<Option<Attempt>> {
        if !claim.may_queue && is_contended(queue, claim).await? {
            return Ok(Some(Attempt::Contended(Contention::new())));
        }
        // A claim has a token to exceed if its client has acquired the lock recently, so its znode probably exists.
        let mut written = if claim.above.is_some() { queue.enqueue(claim).await? } else { None };
        if written.is_none() {
            written = self.containers.create(queue, claim).await?;
        }
        let Some(written) = written else {
            queue.session.create_ancestors(&queue.path).await?;
            return Ok(None);
        };
        let own = written.znode.clone();
        match grant_if_first(queue, claim, written).await {
            // Delete the new znode now. The error may mean that the user is not allowed to list the queue, and then a
            // later release could not find the znode.
            Err(error) if error.had_no_effect() => match queue.remove(&own).await {
                Ok(_) => Err(error),
                Err(_) => Err(error.with_possible_effect()),
            },
            attempt => attempt,
        }
    }
}

/// Returns whether the queue has a claim that conflicts with this one.
async fn is_contended(queue: &Queue<'_>, claim: &Claim) -> Result<bool> {
    let has_conflict = |children: Vec<String>| conflicting(&children, claim.mode).next().is_some();
    if !has_conflict(queue.list().await?) {
        return Ok(false);
    }
    // The server may lag. Bringing it up to date costs a write, so the client does that only to confirm a conflict.
    Ok(has_conflict(queue.list_latest().await?))
}

/// Tries to acquire the lock for a claim that already has a znode. Returns `None` if the znode no longer exists.
async fn resume(queue: &Queue<'_>, claim: &Claim, own: &ClaimZnode) -> Result<Option<Attempt>> {
    // If a watch has seen the claim become first, the lock can be granted without a request. A claim that is first
    // stays first, because a deleted znode does not return, and every new znode is behind the claim. The shortcut does
    // not apply to an `unsure` claim: after a lost response, it may have a different znode with the same name.
    let is_first = queue.session.handoff.take_first(own.czxid);
    if is_first
        && !claim.unsure
        && let Some(ttl) = queue.session.lease_without_write()
    {
        queue.store_grant_time(claim, own);
        return grant(claim, own, ttl).map(Some);
    }

    let Some(written) = queue.rewrite(&claim.about_waiter(), own, Listing::Include).await? else { return Ok(None) };
    let attempt = grant_if_first(queue, claim, written).await?;
    if matches!(attempt, Some(Attempt::Granted(_))) {
        queue.store_grant_time(claim, own);
    }
    Ok(attempt)
}

/// Grants the lock if no conflicting claim is ahead of this one. Returns `None` if the claim is no longer in the queue.
async fn grant_if_first(queue: &Queue<'_>, claim: &Claim, written: Written) -> Result<Option<Attempt>> {
    let Written { znode: own, sent, children } = written;
    let children = match children {
        Some(children) => children,
        None => queue.list().await?,
    };
    let claims = queue.order(children).await?;
    let Some(position) = claims.iter().position(|name| *name == own.name) else { return Ok(None) };

    let is_blocked = conflicting(&claims[..position], claim.mode).next().is_some();
    if is_blocked {
        if claim.may_queue {
            return Ok(Some(Attempt::Contended(Contention::new().with_place(own.place()))));
        }
        queue.remove(&own).await?;
        return Ok(Some(Attempt::Contended(Contention::new())));
    }

    let ttl = queue.session.timeout().lease(sent);
    if !queue.session.timeout().can_be_extended(queue.session.clock.now(), ttl) {
        // A holder that began to work now would soon lose the lock.
        let message = format!(
            "after a long disconnection, the session allows a lease of only {ttl:?}, which is too short to extend; \
             retry shortly"
        );
        return Err(Error::new(ErrorKind::Unavailable, message));
    }
    grant(claim, &own, ttl).map(Some)
}

fn grant(claim: &Claim, own: &ClaimZnode, ttl: Duration) -> Result<Attempt> {
    let token = own.token()?;
    token.check_rise(claim.above)?;
    Ok(Attempt::Granted(Grant::new(token, ttl).with_place(own.place())))
}
