//! Notifies waiters, holders and observers of a change in a lock's queue.
//!
//! Each held lock has a watch, so the future of a holder's watch should be small. Every step other than the wait itself
//! is therefore boxed.
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::{Claim, Holder, LockName, Mode, Result, Watching};
use tokio::time::sleep;

use crate::connection::Connection;
use crate::connection::watch_multiplexer::Event;
use crate::lease::{First, Freshness, Leases};
use crate::protocol::ClaimState;
use crate::queue::{self, Blocker, FEW, Predecessor, Snapshot};
use crate::store::Store;

/// The range of the backoff between attempts to create a watch. The first retry is immediate.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

pub(crate) async fn watch(store: &Store, leases: &Leases, claim: &Claim, what: Watching) {
    retry(store, &store.keys.claim(claim), |connection| async move {
        match what {
            Watching::Grant => watch_grant(store, &connection, claim).await,
            _ => Box::pin(watch_turn(store, leases, &connection, claim)).await,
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
        let claims = queue::read(store, name).await?.entries;
        let current_owner = claims.first().map(|first| &first.owner);
        let seen_owner = seen.map(|seen| &seen.owner);
        if current_owner == seen_owner {
            watched.has_occurred().await;
        }
        Ok(())
    })
    .await;
}

/// Runs `watch` until its event has occurred or its connection has broken. Retries for as long as no watch can be
/// created, and reads `key` before each retry.
async fn retry<F: Future<Output = Result<()>>>(store: &Store, key: &str, watch: impl Fn(Arc<Connection>) -> F) {
    let mut backoff = Backoff::after_immediate_retry(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        if let Ok(connection) = Box::pin(store.cluster.connection()).await {
            let result = watch(Arc::clone(&connection)).await;
            if result.is_ok() || connection.watches.has_ended() {
                return;
            }
        }
        sleep(backoff.advance()).await;
        // The read is sent only for its side effects: it refreshes the auth token, and fails over to a member that
        // works.
        let _ = Box::pin(store.get_one(key)).await;
    }
}

/// Waits until the holder's key may have been deleted.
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

/// Waits until the claim is first in the queue, or its next request has to find out what else it waits for.
async fn watch_turn(store: &Store, leases: &Leases, connection: &Connection, claim: &Claim) -> Result<()> {
    let Some(place) = &claim.place else { return watch_until_free(store, connection, claim).await };
    let Some((state, Some(blocker))) = ClaimState::from_place(place) else { return Ok(()) };
    if let Blocker::Key(predecessor) = blocker {
        watch_predecessor(store, connection, claim, &predecessor).await?;
        // If the lease needs a renewal, the next request makes it while the last keys ahead still hold the lock.
        if claim.mode == Mode::Shared || leases.pool.freshness(state.lease) != Freshness::Recent {
            return Ok(());
        }
    }
    let read_at = leases.pool.clock.now();
    if becomes_first(store, connection, claim, state.created).await? {
        leases.pool.record_first(state.lease, First { created: state.created, read_at });
    }
    Ok(())
}

/// Waits until all keys ahead of the claim's key are deleted, and returns `true`. Returns `false` if the claim's own
/// key is deleted, if more than [`FEW`] keys are ahead, or if the watch ends.
///
/// All deletions come from one watch, and so arrive in order. With a watch for each key, the deletion of the claim's
/// own key could arrive after that of the last key ahead, even if one request has deleted both.
async fn becomes_first(store: &Store, connection: &Connection, claim: &Claim, created: i64) -> Result<bool> {
    let prefix = store.keys.queue(&claim.name);
    let own_key = store.keys.claim(claim);
    let mut deletions = connection.watches.watch_deletions(prefix.clone()).await?;
    // This read is linearizable, so it includes every change from before the watch was created.
    let Snapshot { mut entries, revision } = queue::read_up_to(store, &claim.name, created).await?;
    let has_key = entries.pop().is_some_and(|own| own.revision == created && own.owner == claim.owner.to_string());
    if !has_key || entries.len() > FEW {
        return Ok(false);
    }

    let mut ahead = Vec::from_iter(entries.iter().map(|entry| format!("{prefix}{}", entry.owner)));
    while !ahead.is_empty() {
        let Some(batch) = deletions.next().await else { return Ok(false) };
        // An earlier deletion is of a key that the read did not find, or that was created again before the read.
        for deletion in batch.iter().filter(|deletion| deletion.revision > revision) {
            if deletion.key == own_key.as_bytes() {
                return Ok(false);
            }
            ahead.retain(|key| key.as_bytes() != deletion.key);
        }
    }
    Ok(true)
}

/// Waits until the claim's own key or its predecessor may have been deleted.
async fn watch_predecessor(
    store: &Store,
    connection: &Connection,
    claim: &Claim,
    predecessor: &Predecessor,
) -> Result<()> {
    let keys = [store.keys.claim(claim), store.keys.queue(&claim.name) + &predecessor.owner];
    let [own_key, predecessor_key] = &keys;
    let watches = &connection.watches;
    let (mut own, mut ahead) = tokio::try_join!(watches.watch(own_key), watches.watch(predecessor_key))?;

    let already_deleted = async {
        // This read detects any change from before the watches were created.
        match &store.get_each(&keys).await?[..] {
            [Some(_), Some(kv)] if kv.create_revision() == predecessor.revision => pending().await,
            _ => Ok(()),
        }
    };
    tokio::select! {
        _ = ahead.has_occurred() => Ok(()),
        _ = own.has_occurred() => Ok(()),
        result = already_deleted => result,
    }
}

/// Waits on behalf of a claim that has no place in the queue, until no entry in the queue conflicts with that claim.
async fn watch_until_free(store: &Store, connection: &Connection, claim: &Claim) -> Result<()> {
    let owner = claim.owner.to_string();
    loop {
        let mut ahead = queue::read(store, &claim.name).await?.entries;
        // The claim may have a key after all, from a request whose response was lost. In that case only the entries
        // before that key are ahead of the claim.
        if let Some(own_position) = ahead.iter().position(|entry| entry.owner == owner) {
            ahead.truncate(own_position);
        }
        let has_one_entry_ahead = ahead.len() == 1;
        let Some(last) = Predecessor::among(ahead.into_iter().rev(), claim.mode) else { return Ok(()) };

        let key = store.keys.queue(&claim.name) + &last.owner;
        let mut watched = connection.watches.watch(&key).await?;
        let still_exists = store.get_one(&key).await?.is_some_and(|kv| kv.create_revision() == last.revision);
        if still_exists {
            let has_occurred = watched.has_occurred().await;
            if has_one_entry_ahead || !has_occurred {
                return Ok(());
            }
        }
    }
}
