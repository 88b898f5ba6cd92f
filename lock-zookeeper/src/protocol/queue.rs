//! The requests that read and change the queue of one lock.
//!
//! The client crate sends a request as soon as its future is created. So if two futures are created before the first is
//! awaited, their requests share a round trip. The server handles them in order. The crate does not set
//! `TCP_NODELAY`, though, so the kernel often holds back the second request for a round trip.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{About, BootTime, Claim, Error, ErrorKind, LockName, Result};
use zookeeper_client::{CreateMode, Error as ClientError};

use crate::protocol::znode_names::{ClaimNames, ClaimZnode, by_sequence, claim_prefix, lock_path};
use crate::session::{Retry, Session};

/// The children of a lock's znode, accessed through one session.
pub(crate) struct Queue<'a> {
    pub(crate) session: &'a Session,
    pub(crate) name: &'a LockName,
    /// The path of the lock's znode.
    pub(crate) path: String,
}

/// A claim's znode and its data.
pub(crate) struct StoredClaim {
    pub(crate) znode: ClaimZnode,
    pub(crate) data: Vec<u8>,
}

/// Whether a write also lists the queue, in the same round trip.
#[derive(Clone, Copy)]
pub(super) enum Listing {
    Include,
    Skip,
}

/// The result of a write to a claim's znode.
pub(super) struct Written {
    pub(super) znode: ClaimZnode,
    pub(super) sent: BootTime,
    /// The children of the lock's znode after the write. `None` if the listing failed or was skipped.
    pub(super) children: Option<Vec<String>>,
}

/// The result of [`Queue::create_and_enqueue`].
pub(super) struct Creation {
    pub(super) written: Written,
    /// The `czxid` of the lock's znode, if this call has created it.
    pub(super) container: Option<i64>,
}

impl<'a> Queue<'a> {
    pub(crate) fn new(session: &'a Session, root: &str, name: &'a LockName) -> Self {
        Self { session, name, path: lock_path(root, name) }
    }

    pub(crate) fn child_path(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    /// Creates a znode at the end of the queue, and lists the queue. Returns `None` if the lock has no znode.
    pub(super) async fn enqueue(&self, claim: &Claim) -> Result<Option<Written>> {
        let prefix = &claim_prefix(claim.owner, claim.mode);
        let path = &self.child_path(prefix);
        let options = &CreateMode::EphemeralSequential.with_acls(self.session.acls);
        let written = self.session.request(Retry::No, |connection| async move {
            let sent = self.session.clock.now();
            let data = claim.about.to_string();
            let created = connection.client.create(path, data.as_bytes(), options);
            let children = connection.client.list_children(&self.path);
            let (stat, number) = created.await?;
            self.session.record_write(sent);
            let znode =
                ClaimZnode { session_id: self.session.id, czxid: stat.czxid, name: format!("{prefix}{number}") };
            Ok(Written { znode, sent, children: children.await.ok() })
        });
        written.await
    }

    /// Creates the lock's znode unless it exists, and then a znode at the end of the queue. Returns `None` if the lock
    /// still has no znode, because an ancestor is missing or another client has deleted it.
    ///
    /// The two requests must not be one transaction. The client crate would send the second as `create2`, and a
    /// follower without the fix for ZOOKEEPER-4026 silently skips that part of a newer leader's transaction. It would
    /// then show an empty queue, and let another client acquire the lock.
    pub(super) async fn create_and_enqueue(&self, claim: &Claim) -> Result<Option<Creation>> {
        let prefix = &claim_prefix(claim.owner, claim.mode);
        let path = &self.child_path(prefix);
        let acls = self.session.acls;
        let creation = self.session.request(Retry::No, |connection| async move {
            let sent = self.session.clock.now();
            let data = claim.about.to_string();
            let container = connection.client.create(&self.path, &[], &CreateMode::Container.with_acls(acls));
            let child =
                connection.client.create(path, data.as_bytes(), &CreateMode::EphemeralSequential.with_acls(acls));
            let container = container.await;
            // The first error matters only if the lock has no znode. A user may lack the permission to create one.
            let (stat, number) = match (child.await, &container) {
                (Err(ClientError::NoNode), Err(error)) if *error != ClientError::NodeExists => {
                    return Err(error.clone());
                }
                (child, _) => child?,
            };
            self.session.record_write(sent);
            let container = container.ok().map(|(stat, _)| stat.czxid);
            let name = format!("{prefix}{number}");
            // The first child that a new znode has ever had needs no listing.
            let children = if container.is_some() && number.into_i64() == 0 { Some(vec![name.clone()]) } else { None };
            let znode = ClaimZnode { session_id: self.session.id, czxid: stat.czxid, name };
            Ok(Creation { written: Written { znode, sent, children }, container })
        });
        creation.await
    }

    /// Rewrites a claim's znode. Returns `None` if the znode no longer exists.
    pub(super) async fn rewrite(&self, about: &About, own: &ClaimZnode, listing: Listing) -> Result<Option<Written>> {
        let path = &self.child_path(&own.name);
        let written = self.session.request(Retry::Yes, |connection| async move {
            let sent = self.session.clock.now();
            let data = about.to_string();
            let stat = connection.client.set_data(path, data.as_bytes(), None);
            let pending_listing = match listing {
                Listing::Include => Some(connection.client.list_children(&self.path)),
                Listing::Skip => None,
            };

            let is_same_znode = stat.await?.czxid == own.czxid;
            self.session.record_write(sent);
            let children = match pending_listing {
                Some(pending_listing) => pending_listing.await.ok(),
                None => None,
            };
            if !is_same_znode {
                // The claim's znode was deleted, and a later one has its name.
                return Ok(None);
            }
            Ok(Some(Written { znode: own.clone(), sent, children }))
        });
        // The outer `None` means that no znode has this name, and the inner `None` that a different znode has it. In
        // both cases the claim's znode is gone.
        Ok(written.await?.flatten())
    }

    /// Rewrites a holder's znode, and returns the TTL of its new lease. Returns `None` if the znode no longer exists.
    pub(crate) async fn extend(&self, claim: &Claim, own: &ClaimZnode) -> Result<Option<Duration>> {
        let Some(written) = self.rewrite(&claim.about, own, Listing::Skip).await? else { return Ok(None) };
        Ok(Some(self.session.timeout().lease(written.sent)))
    }

    /// Writes the time of the grant to a new holder's znode, which until then stores when the wait began.
    ///
    /// The time is only for display, so the holder does not wait for the response. If the write is lost, the next
    /// extension writes the time again.
    pub(super) fn store_grant_time(&self, claim: &Claim, own: &ClaimZnode) {
        if claim.about_waiter().is_outdated_by(&claim.about)
            && let Some(connection) = self.session.reconnector.connected()
        {
            // Creating the future sends the request, so the future can be dropped without being awaited.
            drop(connection.client.set_data(&self.child_path(&own.name), claim.about.to_string().as_bytes(), None));
        }
    }

    /// Deletes a znode that belongs to this session, and returns whether it existed. Fails if a resent request finds no
    /// znode, since the first copy may have deleted it.
    pub(crate) async fn remove(&self, own: &ClaimZnode) -> Result<bool> {
        debug_assert_eq!(own.session_id, self.session.id);
        // Discards a handoff that the claim has not used.
        self.session.handoff.take_first(own.czxid);
        let path = &self.child_path(&own.name);
        let copies = &AtomicUsize::new(0);
        let delete = self.session.request(Retry::Yes, |connection| async move {
            copies.fetch_add(1, Ordering::Relaxed);
            connection.client.delete(path, None).await
        });
        let deleted = delete.await;
        let was_resent = copies.load(Ordering::Relaxed) > 1;
        match deleted {
            Ok(None) if was_resent => {
                Err(Error::new(ErrorKind::Unavailable, "the release was resent, and the first response was lost"))
            }
            Err(error) if was_resent => Err(error.with_possible_effect()),
            deleted => Ok(deleted?.is_some()),
        }
    }

    /// Returns all znodes of the claim, whichever request and session created them.
    pub(crate) async fn find(&self, claim: &Claim) -> Result<Vec<ClaimZnode>> {
        let prefix = claim_prefix(claim.owner, claim.mode);
        let mut found = Vec::new();
        for name in self.list_latest().await?.into_iter().filter(|name| name.starts_with(&prefix)) {
            if let Some(stored) = self.read(name).await? {
                found.push(stored.znode);
            }
        }
        Ok(found)
    }

    pub(crate) async fn list(&self) -> Result<Vec<String>> {
        self.session.list(&self.path).await
    }

    pub(crate) async fn list_latest(&self) -> Result<Vec<String>> {
        self.session.list_latest(&self.path).await
    }

    /// Returns the claims among the `children` of the lock's znode, oldest first.
    pub(crate) async fn order(&self, children: Vec<String>) -> Result<Vec<String>> {
        let ClaimNames { mut ordered, overflowed } = by_sequence(children);
        // After the sequence numbers have overflowed, they no longer show the order. Read those znodes, and sort them
        // by the transactions that created them.
        let found = try_join_all(overflowed.into_iter().map(|name| self.read(name))).await?;
        let mut later = Vec::from_iter(found.into_iter().flatten());
        later.sort_unstable_by_key(|claim| claim.znode.czxid);
        ordered.extend(later.into_iter().map(|claim| claim.znode.name));
        Ok(ordered)
    }

    pub(crate) async fn read(&self, name: String) -> Result<Option<StoredClaim>> {
        let Some((data, stat)) = self.session.get(&self.child_path(&name)).await? else { return Ok(None) };
        let znode = ClaimZnode { session_id: stat.ephemeral_owner, czxid: stat.czxid, name };
        Ok(Some(StoredClaim { znode, data }))
    }
}
