//! Notifies waiters, holders and observers of a change in a lock's queue.
//!
//! Each held lock has a watch. So whatever a holder does not need while it waits is boxed, to keep its future small.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::{Claim, Holder, LockName, Result, Watching};
use tokio::time::sleep;

use crate::connection::Connection;
use crate::connection::watch_multiplexer::Event;
use crate::queue;
use crate::store::Store;

/// The range of the backoff between attempts to create a watch. The first retry is immediate.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

pub(crate) async fn watch(store: &Store, claim: &Claim, what: Watching) {
    retry(store, &store.keys.claim(claim), |connection| async move {
        match what {
            Watching::Grant => watch_grant(store, &connection, claim).await,
            _ => Box::pin(watch_turn(store, &connection, claim)).await,
        }
    })
    .await;
}

pub(crate) async fn watch_holder(store: &Store, name: &LockName, seen: Option<&Holder>) {
    let prefix = &store.keys.queue(name);
    retry(store, prefix, |connection| async move {
        let mut watched = match seen {
            Some(seen) => connection.watches.watch(&format!("{prefix}{}", seen.owner)).await?,
            None => connection.watches.watch_for(Event::PutUnder(prefix.clone())).await?,
        };
        // This read detects any change from before the watch was created.
        let (claims, _) = queue::read(store, name).await?;
        if claims.first().map(|first| &first.owner) == seen.map(|seen| &seen.owner) {
            watched.has_occurred().await;
        }
        Ok(())
    })
    .await;
}

/// Returns when the event has occurred, or the connection broke. Retries for as long as no watch can be created.
async fn retry<F: Future<Output = Result<()>>>(store: &Store, key: &str, watch: impl Fn(Arc<Connection>) -> F) {
    let mut backoff = Backoff::after_immediate_retry(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        if let Ok(connection) = Box::pin(store.cluster.connection()).await
            && (watch(Arc::clone(&connection)).await.is_ok() || connection.watches.has_ended())
        {
            return;
        }
        sleep(backoff.advance()).await;
        // A read refreshes the auth token, and moves on to a member that works.
        let _ = Box::pin(store.get_one(key)).await;
    }
}

async fn watch_grant(store: &Store, connection: &Connection, claim: &Claim) -> Result<()> {
    let key = store.keys.claim(claim);
    let permit = connection.watches.setups.acquire().await;
    let mut own = connection.watches.watch(&key).await?;
    // This read detects any change from before the watch was created.
    let revision = Box::pin(store.get_one(&key)).await?.map(|kv| kv.create_revision());
    drop(permit);
    if claim.token.is_some_and(|token| revision == Some(token.as_i64())) {
        own.has_occurred().await;
    }
    Ok(())
}

/// Watches the claim's own key and the last conflicting one before it. A watch on the whole queue would wake every
/// waiter whenever one leaves.
async fn watch_turn(store: &Store, connection: &Connection, claim: &Claim) -> Result<()> {
    let mut own = connection.watches.watch(&store.keys.claim(claim)).await?;
    let owner = claim.owner.to_string();
    loop {
        let (claims, _) = queue::read(store, &claim.name).await?;
        let ahead = match claims.iter().position(|entry| entry.owner == owner) {
            Some(position) => position,
            None if claim.place.is_none() => claims.len(),
            // The claim's key was deleted.
            None => return Ok(()),
        };
        let mut conflicting = claims[..ahead].iter().filter(|entry| entry.mode.conflicts_with(claim.mode));
        let Some(last) = conflicting.next_back() else { return Ok(()) };
        let is_only_one = conflicting.next().is_none();
        let key = store.keys.queue(&claim.name) + &last.owner;
        let mut before = connection.watches.watch(&key).await?;
        if store.get_one(&key).await?.is_none_or(|kv| kv.create_revision() != last.revision) {
            continue;
        }
        tokio::select! {
            _ = before.has_occurred() => {}
            _ = own.has_occurred() => return Ok(()),
        }
        // With several claims ahead, the watched one may have left the queue while another one holds the lock.
        if is_only_one || connection.watches.has_ended() {
            return Ok(());
        }
    }
}
