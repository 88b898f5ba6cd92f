//! Notifies waiters, holders and observers through ZooKeeper watches.
use std::future::pending;

use lock_core::{Claim, Holder, LockName, Result, Watching};
use zookeeper_client::{Error, EventType};

use crate::protocol::extend_release::live_znode;
use crate::protocol::queue::Queue;
use crate::protocol::znode_names::{ClaimZnode, by_sequence, conflicting, may_downgrade, owner};
use crate::session::pool::SessionPool;
use crate::session::{Retry, Session};

/// Returns when the event may have happened. Never returns if the watch cannot be set: the core then polls.
pub(crate) async fn watch(sessions: &SessionPool, root: &str, claim: &Claim, what: Watching) {
    let watched = match live_znode(sessions, claim) {
        Some((session, own)) => {
            let queue = Queue::new(&session, root, &claim.name);
            let watch = || async {
                match what {
                    Watching::Grant => wait_for_deletion(&queue, &own.name).await.map(drop),
                    _ => wait_for_turn(&queue, claim, Some(&own)).await,
                }
            };
            // The holder must learn of the session's end even if the watch was never armed.
            let watched = session.retry_until_ended(watch).await;
            if session.has_ended() { Ok(()) } else { watched }
        }
        // The claim's znode is lost with its session.
        None if claim.place.is_some() => Ok(()),
        None => match sessions.any().await {
            Ok(session) => wait_for_turn(&Queue::new(&session, root, &claim.name), claim, None).await,
            Err(error) => Err(error),
        },
    };
    if watched.is_err() {
        pending().await
    }
}

/// Returns when the first claim in the lock's queue may no longer be `seen`.
pub(crate) async fn watch_holder(sessions: &SessionPool, root: &str, name: &LockName, seen: Option<&Holder>) {
    let watched = async {
        let session = sessions.any().await?;
        let queue = &Queue::new(&session, root, name);
        let watched = session.retry_until_ended(|| async move {
            let Some(seen) = seen else { return wait_for_claim(queue).await };
            match queue.order(queue.list().await?).await?.first() {
                Some(first) if owner(first) == seen.owner => wait_for_deletion(queue, first).await.map(drop),
                _ => Ok(()),
            }
        });
        watched.await.or_else(|error| if session.has_ended() { Ok(()) } else { Err(error) })
    };
    if watched.await.is_err() {
        pending().await
    }
}

/// Watches the claim's own znode and one conflicting znode ahead of it. A watch on the whole queue would wake every
/// waiter whenever one leaves.
async fn wait_for_turn(queue: &Queue<'_>, claim: &Claim, own: Option<&ClaimZnode>) -> Result<()> {
    let own_deleted = async {
        match own {
            Some(own) => wait_for_deletion(queue, &own.name).await,
            None => pending().await,
        }
    };
    let unblocked = async {
        loop {
            let claims = queue.order(queue.list().await?).await?;
            let position = claims.iter().position(|name| own.is_some_and(|own| *name == own.name));
            let mut ahead = conflicting(&claims[..position.unwrap_or(claims.len())], claim.mode);
            let Some(predecessor) = ahead.next_back() else {
                if let Some(own) = own.filter(|_| position.is_some()) {
                    queue.session.handoff.mark_first(own.czxid);
                }
                return Ok(());
            };
            if let Some(second_last) = ahead.next_back() {
                // The queue is then listed again while the predecessor holds the lock, which speeds up the hand-off.
                wait_for_deletion(queue, second_last).await?;
                if queue.session.has_ended() {
                    return Ok(());
                }
                continue;
            }
            let next = own.filter(|_| position.is_some() && !may_downgrade(predecessor));
            let _expected = next.map(|_| queue.session.handoff.expect());
            let is_deleted = wait_for_deletion(queue, predecessor).await?;
            if let Some(own) = next.filter(|_| is_deleted) {
                queue.session.handoff.mark_first(own.czxid);
            }
            return Ok(());
        }
    };
    tokio::select! {
        biased;
        result = own_deleted => result.map(drop),
        result = unblocked => result,
    }
}

/// Waits until the queue may have a claim, or the connection fails.
async fn wait_for_claim(queue: &Queue<'_>) -> Result<()> {
    let armed = queue.session.request(Retry::Yes, |connection| async move {
        let (has_changed, watcher) = match connection.client.list_and_watch_children(&queue.path).await {
            Ok((children, watcher)) => (by_sequence(children) != Default::default(), watcher),
            // The server removes an empty container.
            Err(Error::NoNode) => {
                let (stat, watcher) = connection.client.check_and_watch_stat(&queue.path).await?;
                (stat.is_some(), watcher)
            }
            Err(error) => return Err(error),
        };
        Ok((!has_changed).then_some((connection, watcher)))
    });
    if let Some((connection, watcher)) = armed.await?.flatten() {
        let _ = connection.response(async { Ok(watcher.changed().await) }).await;
    }
    Ok(())
}

/// Waits until a claim's znode may be deleted. Returns `true` if it is, and no reconnect can have hidden other changes.
async fn wait_for_deletion(queue: &Queue<'_>, name: &str) -> Result<bool> {
    let session = queue.session;
    let path = &queue.child_path(name);
    if watch_once(session, path).await? {
        return Ok(true);
    }
    while session.reconnector.connection().await.is_ok() && matches!(watch_once(session, path).await, Ok(false)) {}
    Ok(false)
}

/// Returns `true` when the znode is deleted, and `false` when the connection fails.
///
/// It watches the znode's children, since a watch on the znode itself would also fire on every extension.
async fn watch_once(session: &Session, path: &str) -> Result<bool> {
    let permit = session.watch_permits.acquire().await;
    let armed = session.request(Retry::Yes, |connection| async move {
        let (_, watcher) = connection.client.list_and_watch_children(path).await?;
        Ok((connection, watcher))
    });
    let Some((connection, watcher)) = armed.await? else { return Ok(true) };
    drop(permit);
    let event = connection.response(async { Ok(watcher.changed().await) }).await;
    Ok(event.is_ok_and(|event| event.event_type == EventType::NodeDeleted))
}
