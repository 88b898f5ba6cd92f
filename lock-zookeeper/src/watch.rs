use std::future::pending;

use lock_core::{Claim, Holder, LockName, Result, Watching};

use crate::ZooKeeperBackend;
use crate::protocol::znode_names::{Standing, conflicting, may_downgrade, owner};
use crate::session::Session;

/// Returns when the event has come, and never if it can't be watched.
pub(crate) async fn watch(zookeeper: &ZooKeeperBackend, claim: &Claim, what: Watching) {
    let watched = match (zookeeper.standing(claim), what) {
        (Some((session, standing)), _) => {
            let watch = || async {
                match what {
                    Watching::Grant => session.until_gone(&zookeeper.node(&claim.name, &standing.node)).await.map(drop),
                    _ => zookeeper.watch_turn(&session, claim, Some(&standing)).await,
                }
            };
            // The holder must learn of the session's end even if the watch was never armed.
            let watched = session.retry_until_ended(watch).await;
            if session.has_ended() { Ok(()) } else { watched }
        }
        // It has gone with its session.
        (None, _) if claim.place.is_some() => Ok(()),
        (None, _) => match zookeeper.sessions.any().await {
            Ok(session) => zookeeper.watch_turn(&session, claim, None).await,
            Err(error) => Err(error),
        },
    };
    if watched.is_err() {
        // Then the core asks again at intervals.
        pending().await
    }
}

/// Returns when the first claim in the lock's queue may no longer be `seen`.
pub(crate) async fn watch_holder(zookeeper: &ZooKeeperBackend, name: &LockName, seen: Option<&Holder>) -> Result<()> {
    let session = &*zookeeper.sessions.any().await?;
    let directory = &zookeeper.directory(name);
    let watched = session.retry_until_ended(|| async move {
        let Some(seen) = seen else { return session.until_claimed(directory).await };
        match session.queue(directory, session.list(directory).await?).await?.first() {
            Some(first) if owner(first) == seen.owner => {
                session.until_gone(&zookeeper.node(name, first)).await.map(drop)
            }
            _ => Ok(()),
        }
    });
    watched.await.or_else(|error| if session.has_ended() { Ok(()) } else { Err(error) })
}

impl ZooKeeperBackend {
    /// Watches the claim's own node and the last conflicting one before it. A watch on the whole queue would wake every
    /// waiter whenever one leaves.
    async fn watch_turn(&self, session: &Session, claim: &Claim, own: Option<&Standing>) -> Result<()> {
        let own_is_gone = async {
            match own {
                Some(own) => session.until_gone(&self.node(&claim.name, &own.node)).await,
                None => pending().await,
            }
        };
        let is_free = async {
            let directory = self.directory(&claim.name);
            loop {
                let queue = session.queue(&directory, session.list(&directory).await?).await?;
                let place = queue.iter().position(|node| own.is_some_and(|own| *node == own.node));
                let mut ahead = conflicting(&queue[..place.unwrap_or(queue.len())], claim.mode);
                let Some(before) = ahead.next_back() else { return Ok(()) };
                let is_only_one = ahead.next().is_none();
                let next = own.filter(|_| is_only_one && place.is_some() && !may_downgrade(before));
                let _young = next.map(|_| session.stay_young());
                let has_left = session.until_gone(&self.node(&claim.name, before)).await?;
                if let Some(own) = next.filter(|_| has_left) {
                    session.becomes_first(own);
                }
                // If there were others ahead, it may have left the queue before its turn.
                if is_only_one || session.has_ended() {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            biased;
            gone = own_is_gone => gone.map(drop),
            free = is_free => free,
        }
    }
}
