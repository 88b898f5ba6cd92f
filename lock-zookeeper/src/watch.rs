//! Notifies waiters, holders and observers through ZooKeeper watches.
use std::future::pending;

use lock_core::{Claim, Holder, LockName, Result, Watching};
use zookeeper_client::{Error, EventType};

use crate::protocol::extend_release::live_znode;
use crate::protocol::queue::Queue;
use crate::protocol::znode_names::{ClaimZnode, by_sequence, conflicting, may_downgrade, owner};
use crate::session::pool::SessionPool;
use crate::session::{Retry, Session};

/// Returns when the event might have happened. If the watch cannot be set, this function never returns, and lock-core
/// falls back on polling.
pub(crate) async fn watch(sessions: &SessionPool, root: &str, claim: &Claim, what: Watching) {
    let outcome = match live_znode(sessions, claim) {
        Some((session, own)) => {
            let queue = Queue::new(&session, root, &claim.name);
            let wait_for_event = || async {
                match what {
                    Watching::Grant => wait_for_deletion(&queue, &own.name).await.map(drop),
                    _ => wait_for_turn(&queue, claim, Some(&own)).await,
                }
            };
            let result = session.retry_until_ended(wait_for_event).await;
            // The end of the session counts as the event, so that the holder learns of it even if the watch was never
            // armed.
            if session.has_ended() { Ok(()) } else { result }
        }
        // The claim had a znode, but has lost it with its session. Report that immediately.
        None if claim.place.is_some() => Ok(()),
        // The claim has not joined the queue, so it waits for all conflicting claims.
        None => match sessions.any().await {
            Ok(session) => wait_for_turn(&Queue::new(&session, root, &claim.name), claim, None).await,
            Err(error) => Err(error),
        },
    };
    if outcome.is_err() {
        pending().await
    }
}

/// Returns when the first claim in the lock's queue might differ from the holder that the caller has `seen`. If the
/// watch cannot be set, this function never returns.
pub(crate) async fn watch_holder(sessions: &SessionPool, root: &str, name: &LockName, seen: Option<&Holder>) {
    let wait_for_change = async {
        let session = sessions.any().await?;
        let queue = &Queue::new(&session, root, name);
        let changed = session.retry_until_ended(|| async move {
            let Some(seen) = seen else { return wait_for_claim(queue).await };
            let claims = queue.order(queue.list().await?).await?;
            match claims.first() {
                Some(first) if owner(first) == seen.owner => wait_for_deletion(queue, first).await.map(drop),
                _ => Ok(()),
            }
        });
        let result = changed.await;
        if session.has_ended() { Ok(()) } else { result }
    };
    if wait_for_change.await.is_err() {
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
    tokio::select! {
        biased;
        result = own_deleted => result.map(drop),
        result = wait_for_predecessors(queue, claim, own) => result,
    }
}

/// Waits until all conflicting claims ahead of this one might be gone. If they are certainly gone, also marks the claim
/// as first, so that it can acquire the lock without a request.
async fn wait_for_predecessors(queue: &Queue<'_>, claim: &Claim, own: Option<&ClaimZnode>) -> Result<()> {
    let handoff = &queue.session.handoff;
    loop {
        let claims = queue.order(queue.list().await?).await?;
        let position = own.and_then(|own| claims.iter().position(|name| *name == own.name));
        let own_in_queue = if position.is_some() { own } else { None };
        // A claim that is not in the queue is behind all others.
        let mut ahead = conflicting(&claims[..position.unwrap_or(claims.len())], claim.mode);

        let Some(predecessor) = ahead.next_back() else {
            if let Some(own) = own_in_queue {
                handoff.mark_first(own.czxid);
            }
            return Ok(());
        };

        if let Some(second_last) = ahead.next_back() {
            // Several conflicting claims are ahead, so wait for the second last one rather than for the predecessor.
            // The next listing then happens while the predecessor holds the lock, and does not delay the handoff.
            wait_for_deletion(queue, second_last).await?;
            if queue.session.has_ended() {
                return Ok(());
            }
            continue;
        }

        // Only the predecessor is ahead. Its deletion makes this claim first, unless the predecessor downgrades.
        if let Some(own) = own_in_queue
            && !may_downgrade(predecessor)
        {
            let _expected = handoff.expect();
            if wait_for_deletion(queue, predecessor).await? == WatchEnd::Deleted {
                handoff.mark_first(own.czxid);
            }
        } else {
            wait_for_deletion(queue, predecessor).await?;
        }
        return Ok(());
    }
}

/// Waits until a claim might have joined the queue, or until the connection fails.
async fn wait_for_claim(queue: &Queue<'_>) -> Result<()> {
    let armed = queue.session.request(Retry::Yes, |connection| async move {
        let (has_changed, watcher) = match connection.client.list_and_watch_children(&queue.path).await {
            Ok((children, watcher)) => (!by_sequence(children).is_empty(), watcher),
            // The lock has no znode, since the server removes empty containers. Watch for the znode's creation instead.
            Err(Error::NoNode) => {
                let (stat, watcher) = connection.client.check_and_watch_stat(&queue.path).await?;
                (stat.is_some(), watcher)
            }
            Err(error) => return Err(error),
        };
        if has_changed { Ok(None) } else { Ok(Some((connection, watcher))) }
    });
    // `request` returns `None` for a missing znode, but the closure has already handled that case.
    let Some(watch_if_unchanged) = armed.await? else { return Ok(()) };
    // The closure returns `None` if the queue has already changed, so that there is nothing to wait for.
    if let Some((connection, watcher)) = watch_if_unchanged {
        let _ = connection.response(async { Ok(watcher.changed().await) }).await;
    }
    Ok(())
}

#[derive(PartialEq, Eq)]
enum WatchEnd {
    /// The znode was deleted, and no reconnect can have hidden other changes.
    Deleted,
    /// The connection failed during the watch.
    Interrupted,
}

/// Waits until a claim's znode might have been deleted. The watch is set again after each reconnect.
async fn wait_for_deletion(queue: &Queue<'_>, name: &str) -> Result<WatchEnd> {
    let session = queue.session;
    let path = &queue.child_path(name);
    if watch_once(session, path).await? == WatchEnd::Deleted {
        return Ok(WatchEnd::Deleted);
    }
    while session.reconnector.connection().await.is_ok() {
        match watch_once(session, path).await {
            Ok(WatchEnd::Interrupted) => {}
            // Even a deletion is reported as `Interrupted` here, since the reconnect may have hidden other changes.
            Ok(WatchEnd::Deleted) | Err(_) => break,
        }
    }
    Ok(WatchEnd::Interrupted)
}

/// Waits until the znode is deleted or the connection fails.
///
/// This watches the znode's children, since a watch on the znode itself would also fire on every extension.
async fn watch_once(session: &Session, path: &str) -> Result<WatchEnd> {
    let permit = session.watch_permits.acquire().await;
    let armed = session.request(Retry::Yes, |connection| async move {
        let (_, watcher) = connection.client.list_and_watch_children(path).await?;
        Ok((connection, watcher))
    });
    let Some((connection, watcher)) = armed.await? else { return Ok(WatchEnd::Deleted) };
    drop(permit);
    let event = connection.response(async { Ok(watcher.changed().await) }).await;
    match event {
        Ok(event) if event.event_type == EventType::NodeDeleted => Ok(WatchEnd::Deleted),
        _ => Ok(WatchEnd::Interrupted),
    }
}
