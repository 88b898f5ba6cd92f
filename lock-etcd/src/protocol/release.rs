//! Releases a claim: deletes its key, and writes a tombstone if a delayed request could recreate it.
use std::sync::Arc;

use etcd_client::{DeleteOptions, PutOptions, Txn, TxnOp, TxnOpResponse};
use lock_core::{Claim, Error, ErrorKind, Release, Result};

use super::ClaimState;
use crate::cluster::{Response, hedge_delay};
use crate::connection::Connection;
use crate::lease::{Leases, time_to_live};
use crate::store::{Store, unexpected};

pub(crate) async fn release(store: &Store, leases: &Leases, claim: &Claim) -> Result<Release> {
    let state = ClaimState::of(claim);
    let in_doubt = claim.unsure || state.is_some_and(|state| state.in_doubt);
    let Response { value: mut was_deleted, was_resent } = delete(store, leases, claim, in_doubt).await?;
    if let Some(ClaimState { lease, .. }) = state {
        let may_have_deleted_grant = !was_deleted && was_resent && claim.token.is_some();
        // The check below works only while the lease is still assigned to this claim. After an earlier release, the
        // lease stays alive for the next claim, so its being alive proves nothing about this claim.
        if may_have_deleted_grant && leases.pool.is_assigned(lease.id, claim.owner) {
            // If the key is missing while its lease is alive, the first copy of the request has deleted it.
            // A force-release that came first looks the same, and is then reported as this release.
            was_deleted = time_to_live(&store.cluster, lease.id).await?.is_some();
        }
        leases.recycle(claim, lease, in_doubt || !was_deleted);
    }
    // A waiter has a key too, but does not hold the lock.
    Ok(if was_deleted && claim.token.is_some() { Release::Released } else { Release::NotHeld })
}

/// Deletes the claim's key, and returns whether it existed. If `in_doubt` is set, also writes a tombstone, which keeps
/// a request that is still in flight from recreating the key.
pub(super) async fn delete(store: &Store, leases: &Leases, claim: &Claim, in_doubt: bool) -> Result<Response<bool>> {
    let key = &*store.keys.claim(claim);
    if !in_doubt {
        let delete = async |connection: Arc<Connection>| {
            let response = connection.client.kv_client().delete(key, None).await?;
            Ok(response.deleted() > 0)
        };
        return store.cluster.request(hedge_delay(claim.ttl), delete).await;
    }

    let with_lease = PutOptions::new().with_lease(leases.tombstone_lease().await?.id);
    let delete = TxnOp::delete(key, Some(DeleteOptions::new().with_prev_key()));
    let put_tombstone = TxnOp::put(store.keys.tombstone(claim.owner), "", Some(with_lease));
    let txn = Txn::new().and_then([delete, put_tombstone]);
    let Some(response) = store.transact(txn, hedge_delay(claim.ttl)).await? else {
        leases.discard_tombstone_lease().await;
        return Err(Error::new(ErrorKind::Unavailable, "cannot write the release tombstone: its lease has expired"));
    };

    let results = response.value.op_responses();
    let Some(TxnOpResponse::Delete(deleted)) = results.first() else { return Err(unexpected(&results)) };
    for own in deleted.prev_kvs() {
        // Revoke the lease that the deleted key was attached to. The client may be learning of that lease only from
        // this response.
        leases.pool.unassign(own.lease(), claim.owner);
        leases.revoke_in_background(own.lease());
    }
    Ok(Response { value: deleted.deleted() > 0, was_resent: response.was_resent })
}
