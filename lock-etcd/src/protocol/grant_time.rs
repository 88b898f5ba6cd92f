//! Updates the time in a waiter's key when the waiter is granted the lock. Until then, the key stores when the wait
//! began. Afterwards, it stores the time of the grant.
use etcd_client::{Compare, CompareOp, KeyValue, PutOptions, Txn, TxnOp};
use lock_core::{About, Claim};
use tokio::time::timeout;

use crate::keys::value;
use crate::store::{Store, send_txn};

/// Rewrites the holder's key, `own`, if its time is outdated.
///
/// The time is only for display, so the holder does not wait for the write. If the write fails, the holder's next
/// extension retries it.
pub(super) fn update(store: &Store, claim: &Claim, own: &KeyValue) {
    let Some((_, entry)) = store.keys.entry(own) else { return };
    let Ok(stored) = entry.about.parse::<About>() else { return };
    replace(store, claim, own.create_revision(), &stored);
}

/// Like [`update`], for a key that was not read. The revision `created` has created it, and its value has `stored`.
pub(super) fn replace(store: &Store, claim: &Claim, created: i64, stored: &About) {
    if !stored.is_outdated_by(&claim.about) {
        return;
    }
    let Some(connection) = store.cluster.current_connection() else { return };
    let key = store.keys.claim(claim);
    // The condition keeps a late request from recreating a released key.
    let txn = Txn::new().when([Compare::create_revision(&*key, CompareOp::Equal, created)]).and_then([TxnOp::put(
        &*key,
        value(claim),
        Some(PutOptions::new().with_ignore_lease()),
    )]);
    tokio::spawn(timeout(store.cluster.dialer.timeouts.request(), send_txn(connection, txn)));
}
