//! Inspects and force-releases a lock.
use std::time::Duration;

use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use lock_core::{FencingToken, Holder, LockName, Release, Result, report_progress};

use crate::cluster::{Cluster, HEDGE_DELAY};
use crate::keys::Entry;
use crate::lease::time_to_live;
use crate::queue;
use crate::store::Store;

/// How many leases are read concurrently.
pub(crate) const CONCURRENT_READS: usize = 32;

/// How many keys are deleted concurrently. Each key needs a separate transaction, since each deletion has its own
/// condition.
const CONCURRENT_DELETES: usize = 32;

pub(crate) async fn inspect(store: &Store, name: &LockName) -> Result<Option<Holder>> {
    let Some(first) = queue::first(store, name).await? else { return Ok(None) };
    holder(&store.cluster, name.clone(), first).await.map(Some)
}

pub(crate) async fn holders(store: &Store, name: &LockName) -> Result<Vec<Holder>> {
    let entries = queue::holders(store, name).await?;
    let holders = stream::iter(entries).map(|entry| holder(&store.cluster, name.clone(), entry));
    holders.buffered(CONCURRENT_READS).inspect(|_| report_progress()).try_collect().await
}

pub(crate) async fn queued_claims(store: &Store, name: &LockName) -> Result<Vec<Holder>> {
    let entries = queue::read(store, name).await?.entries;
    Ok(entries.iter().map(|entry| describe(name.clone(), entry)).collect())
}

pub(crate) async fn holder(cluster: &Cluster, name: LockName, entry: Entry) -> Result<Holder> {
    let mut holder = describe(name, &entry).with_token(entry.token()?);
    let lease = time_to_live(cluster, entry.lease).await?;
    holder.remaining = Some(lease.map_or(Duration::ZERO, |lease| lease.remaining));
    Ok(holder)
}

fn describe(name: LockName, entry: &Entry) -> Holder {
    let claim = Holder::new(name, &*entry.owner).with_mode(entry.mode);
    match entry.about.parse() {
        Ok(about) => claim.with_about(&about),
        Err(_) => claim,
    }
}

/// Deletes the keys of all holders, or `only` the key of the holder with that token. The leases are not revoked, since
/// their owners may use them for other keys.
pub(crate) async fn force_release(store: &Store, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
    let mut holders = queue::holders(store, name).await?;
    if let Some(token) = only {
        holders.retain(|holder| holder.revision == token.as_i64());
    }
    let mut release = Release::NotHeld;
    for batch in holders.chunks(CONCURRENT_DELETES) {
        let existed = try_join_all(batch.iter().map(|holder| delete(store, name, holder))).await?;
        if existed.contains(&true) {
            release = Release::Released;
        }
        report_progress();
    }
    Ok(release)
}

/// Returns whether the entry still existed.
async fn delete(store: &Store, name: &LockName, entry: &Entry) -> Result<bool> {
    let key = store.keys.queue(name) + &entry.owner;
    let delete = Txn::new()
        .when([Compare::create_revision(key.as_str(), CompareOp::Equal, entry.revision)])
        .and_then([TxnOp::delete(key, None)]);
    let response = store.transact(delete, HEDGE_DELAY).await?;
    // A resent request counts as a success even if it did not find the key. The key existed just before this call, so
    // the first copy of the request has deleted it.
    Ok(response.is_some_and(|response| response.value.succeeded() || response.was_resent))
}
