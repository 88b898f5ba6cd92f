//! Ends the grants of other clients.
use etcd_client::{Compare, CompareOp, Txn, TxnOp};
use futures_util::future::try_join_all;
use lock_core::{FencingToken, LockName, Release, Result, report_progress};

use crate::EtcdBackend;
use crate::cluster::hedging::HEDGE_DELAY;
use crate::keys::Entry;

/// How many keys are deleted concurrently. Each has its own transaction, since each has its own condition.
const CONCURRENT_DELETES: usize = 32;

/// Ends the current grants, or only the one with this token. Their leases stay, since an owner may use its lease for
/// other keys.
pub(crate) async fn force_release(etcd: &EtcdBackend, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
    let mut holders = etcd.holding_entries(name).await?;
    holders.retain(|holder| only.is_none_or(|only| only.as_i64() == holder.revision));
    let mut release = Release::NotHeld;
    for batch in holders.chunks(CONCURRENT_DELETES) {
        if try_join_all(batch.iter().map(|holder| delete(etcd, name, holder))).await?.contains(&true) {
            release = Release::Released;
        }
        report_progress();
    }
    Ok(release)
}

/// Returns whether the entry still existed.
async fn delete(etcd: &EtcdBackend, name: &LockName, entry: &Entry) -> Result<bool> {
    let key = etcd.keys.queue(name) + &entry.owner;
    let delete = Txn::new()
        .when([Compare::create_revision(key.as_str(), CompareOp::Equal, entry.revision)])
        .and_then([TxnOp::delete(key, None)]);
    let response = etcd.transact(delete, HEDGE_DELAY).await?;
    // The key was there a moment ago. If the request was sent twice, the first one has deleted it.
    Ok(response.is_some_and(|response| response.value.succeeded() || response.was_resent))
}
