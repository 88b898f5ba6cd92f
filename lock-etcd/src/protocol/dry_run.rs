//! Grants the lock of a health check without storing it. Each stored grant would add two revisions to etcd's history,
//! which by default is never compacted.
//!
//! The check sends the transaction of an acquire with a condition that never holds. etcd checks the permissions and
//! the storage quota for both branches of a transaction, and commits one that contains a put through Raft. It therefore
//! fails whenever an acquire would, but creates no revision.
use etcd_client::ResponseHeader;
use lock_core::{Attempt, Claim, Error, FencingToken, Grant, Result};

use super::acquire::{PutCondition, put_txn};
use crate::cluster::hedge_delay;
use crate::lease::Lease;
use crate::store::{Store, unexpected};

pub(crate) async fn acquire(store: &Store, claim: &Claim) -> Result<Attempt> {
    let no_lease = Lease { id: 0, ttl: claim.ttl };
    let txn = put_txn(&store.keys, claim, no_lease, PutCondition::Never);
    let outcome = store.transact(txn, hedge_delay(claim.ttl)).await.map_err(Error::without_effect)?;
    let Some(response) = outcome else { return Err(unexpected(&"the lease was not found")) };
    // The token that a stored grant would have, unless an earlier check has returned that one.
    let revision = response.value.header().map_or(0, ResponseHeader::revision).unsigned_abs();
    let token = FencingToken::new(revision.max(claim.above.map_or(0, FencingToken::as_u64)) + 1)?;
    Ok(Attempt::Granted(Grant::new(token, claim.ttl)))
}
