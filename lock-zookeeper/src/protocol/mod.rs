pub(crate) mod empty_znodes;
mod queue;
pub(crate) mod znode_names;

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, Grant, LockName, Release, Result};

use crate::ZooKeeperBackend;
use crate::protocol::queue::Written;
use crate::protocol::znode_names::{Standing, beginning, conflicting, directory};
use crate::session::Session;
use crate::session::pool::Reservation;

/// How often to start over when a node is deleted while its claim looks at the queue.
const TRIES: usize = 10;

pub(crate) async fn acquire(zookeeper: &ZooKeeperBackend, claim: &Claim) -> Result<Attempt> {
    let _permit = zookeeper.concurrency_limit.acquire().await;
    let path = zookeeper.claim_path(claim);
    let Reservation { session, is_new } = zookeeper.sessions.reserve(&path, claim.ttl).await?;
    let attempt = zookeeper.resume_or_enter(&session, claim, is_new).await;
    let has_no_node = match &attempt {
        Ok(Attempt::Granted(_)) => false,
        Ok(Attempt::Contended(contention)) => contention.place.is_none(),
        Err(error) => is_new && error.had_no_effect(),
    };
    if has_no_node {
        zookeeper.sessions.unreserve(&path);
    }
    attempt
}

pub(crate) async fn extend(zookeeper: &ZooKeeperBackend, claim: &Claim) -> Result<Extension> {
    let Some((session, standing)) = zookeeper.standing(claim) else { return Ok(Extension::Lost) };
    let ttl = zookeeper.renew(&session, claim, &standing).await?;
    Ok(ttl.map_or(Extension::Lost, |ttl| Extension::extended_at(ttl, standing.place())))
}

pub(crate) async fn release(zookeeper: &ZooKeeperBackend, claim: &Claim) -> Result<Release> {
    let path = zookeeper.claim_path(claim);
    let reserved = zookeeper.sessions.reserved(&path);
    let (standing, mut was_there) = (zookeeper.standing(claim), false);
    if let Some((session, standing)) = &standing {
        was_there = zookeeper.delete(session, claim, standing).await?;
    }
    // A request without an answer may have made a node, and a node of an ended session may still be there.
    if claim.unsure || (standing.is_none() && (claim.place.is_some() || reserved.is_some())) {
        let session = match reserved.or(standing.map(|(session, _)| session)) {
            Some(session) => session,
            None => zookeeper.sessions.any().await?,
        };
        for standing in zookeeper.find(&session, claim).await? {
            if standing.session != session.id() {
                let message = format!("znode {:?} remains until its disconnected session expires", standing.node);
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            was_there |= zookeeper.delete(&session, claim, &standing).await?;
        }
    }
    zookeeper.sessions.unreserve(&path);
    // A place in the queue is not a lock.
    Ok(if was_there && claim.token.is_some() { Release::Released } else { Release::NotHeld })
}

impl ZooKeeperBackend {
    pub(crate) fn directory(&self, name: &LockName) -> String {
        directory(&self.root, name)
    }

    /// The path of a node in the queue of a lock.
    pub(crate) fn node(&self, name: &LockName, node: &str) -> String {
        format!("{}/{node}", self.directory(name))
    }

    /// The claim's node and its session, if that has not ended.
    pub(crate) fn standing(&self, claim: &Claim) -> Option<(Arc<Session>, Standing)> {
        let standing = claim.place.as_ref().and_then(Standing::of)?;
        Some((self.sessions.find(standing.session)?, standing))
    }

    /// Returns the path of the claim's znode, without the sequence number.
    fn claim_path(&self, claim: &Claim) -> String {
        self.node(&claim.name, &beginning(claim.owner, claim.mode))
    }

    /// All nodes of the claim, whatever requests have made them, with their sessions.
    pub(crate) async fn find(&self, session: &Session, claim: &Claim) -> Result<Vec<Standing>> {
        let (directory, beginning) = (self.directory(&claim.name), beginning(claim.owner, claim.mode));
        let mut found = Vec::new();
        for node in session.list_now(&directory).await?.into_iter().filter(|node| node.starts_with(&beginning)) {
            found.extend(session.look(&directory, node).await?.map(|(standing, _)| standing));
        }
        Ok(found)
    }

    /// Writes to the claim's node again, and returns the time that a grant has after that. `None` if the node is gone.
    pub(crate) async fn renew(&self, session: &Session, claim: &Claim, own: &Standing) -> Result<Option<Duration>> {
        let renewed = session.renew(&self.directory(&claim.name), own, &claim.about, false).await?;
        Ok(renewed.map(|written| session.lease(written.sent)))
    }
}

/// How a claim gets into the queue, and becomes the first one there.
impl ZooKeeperBackend {
    /// Continues with the claim's znode in this session, or creates one. A znode of an older session expires with it.
    async fn resume_or_enter(&self, session: &Session, claim: &Claim, is_new: bool) -> Result<Attempt> {
        if !is_new {
            let is_here = |standing: &Standing| standing.session == session.id();
            if let Some(own) = claim.place.as_ref().and_then(Standing::of).filter(is_here)
                && let Some(attempt) = self.ask_again(session, claim, own).await?
            {
                return Ok(attempt);
            }
            // An earlier call may have created a znode without reporting it.
            if let Some(own) = self.find(session, claim).await?.into_iter().find(is_here)
                && let Some(attempt) = self.ask_again(session, claim, own).await?
            {
                return Ok(attempt);
            }
        }
        self.enter(session, claim).await
    }

    /// Asks for a claim that does not have a node yet.
    pub(crate) async fn enter(&self, session: &Session, claim: &Claim) -> Result<Attempt> {
        for _ in 0..TRIES {
            if let Some(attempt) = self.ask_first(session, claim).await? {
                return Ok(attempt);
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "the lock's znode was deleted during every attempt to acquire it"))
    }

    /// Asks for a claim that already has a node. `None` if the node is gone.
    async fn ask_again(&self, session: &Session, claim: &Claim, standing: Standing) -> Result<Option<Attempt>> {
        // A node that was ahead and has left does not come back, and no other one gets ahead. But after a lost answer
        // the claim may have another node with the same name.
        if session.has_become_first(&standing)
            && !claim.unsure
            && let Some(left) = session.left()
        {
            return grant(claim, &standing, left).map(Some);
        }
        let directory = self.directory(&claim.name);
        let Some(written) = session.renew(&directory, &standing, &claim.about, true).await? else { return Ok(None) };
        self.judge(session, claim, written).await
    }

    /// Puts the claim's node into the queue; `None` if that was deleted meanwhile. The node of a claim that is not allowed to queue gets
    /// there only if no conflicting one was seen.
    async fn ask_first(&self, session: &Session, claim: &Claim) -> Result<Option<Attempt>> {
        let directory = self.directory(&claim.name);
        // This server may be behind. It is brought up to date only if that matters.
        let has_conflict = |children: Vec<String>| conflicting(&children, claim.mode).next().is_some();
        if !claim.may_queue
            && has_conflict(session.list(&directory).await?)
            && has_conflict(session.list_now(&directory).await?)
        {
            return Ok(Some(Attempt::Contended(Contention::new())));
        }
        let Some(written) = session.enqueue(&directory, &beginning(claim.owner, claim.mode), &claim.about).await?
        else {
            self.containers.create(session, &directory).await?;
            return Ok(None);
        };
        let own = written.standing.clone();
        match self.judge(session, claim, written).await {
            // Undo the create here: without the permission to list the queue, a release could not find the znode.
            Err(error) if error.had_no_effect() => match self.delete(session, claim, &own).await {
                Ok(_) => Err(error),
                Err(_) => Err(error.with_possible_effect()),
            },
            attempt => attempt,
        }
    }

    /// A claim has the lock if no conflicting one is ahead of it. `None` if it is no longer in the queue.
    async fn judge(&self, session: &Session, claim: &Claim, written: Written) -> Result<Option<Attempt>> {
        let Written { standing, sent, children } = written;
        let directory = self.directory(&claim.name);
        let children = match children {
            Some(children) => children,
            None => session.list(&directory).await?,
        };
        let queue = session.queue(&directory, children).await?;
        let Some(ahead) = queue.iter().position(|node| *node == standing.node) else { return Ok(None) };
        if conflicting(&queue[..ahead], claim.mode).next().is_some() {
            if claim.may_queue {
                return Ok(Some(Attempt::Contended(Contention::new().with_place(standing.place()))));
            }
            self.delete(session, claim, &standing).await?;
            return Ok(Some(Attempt::Contended(Contention::new())));
        }
        let ttl = session.lease(sent);
        if !session.can_extend(ttl) {
            // A holder that began to work now would soon lose the lock.
            let message = format!(
                "after a long disconnection, the session allows a lease of only {ttl:?}, which is too short to extend; \
                 retry shortly"
            );
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        grant(claim, &standing, ttl).map(Some)
    }
}

/// How a grant goes on and ends.
impl ZooKeeperBackend {
    /// Deletes one of the claim's nodes, which belongs to this session. Returns whether it was there.
    pub(crate) async fn delete(&self, session: &Session, claim: &Claim, standing: &Standing) -> Result<bool> {
        debug_assert_eq!(standing.session, session.id());
        // Forgets what was noted about it.
        session.has_become_first(standing);
        session.delete(&self.node(&claim.name, &standing.node)).await
    }
}

fn grant(claim: &Claim, standing: &Standing, ttl: Duration) -> Result<Attempt> {
    let token = standing.token()?;
    token.check_rise(claim.above)?;
    Ok(Attempt::Granted(Grant::new(token, ttl).with_place(standing.place())))
}
