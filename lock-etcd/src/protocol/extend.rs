//! Extends a grant: renews its lease, and checks that its key still exists.
use lock_core::{Claim, Error, ErrorKind, Extension, FencingToken, Result};

use super::extension_batch::{ExtensionBatches, Renewed};
use super::{ClaimState, MAX_TRIES, grant_time};
use crate::lease::{Freshness, Leases};
use crate::store::Store;

pub(crate) async fn extend(
    store: &Store,
    leases: &Leases,
    batches: &ExtensionBatches,
    claim: &Claim,
) -> Result<Extension> {
    // A claim that was never granted the lock has nothing to extend, even if it is waiting in the queue.
    let Some(token) = claim.token else { return Ok(Extension::Lost) };
    let mut known_state = ClaimState::of(claim);
    if known_state.is_none() {
        return extend_detached(store, leases, claim, token).await;
    }
    for _ in 0..MAX_TRIES {
        if known_state.is_none() {
            known_state = ClaimState::recover(store, leases, claim).await?;
        }
        let Some(state) = known_state.take() else { return Ok(Extension::Lost) };
        if state.lease.ttl < claim.ttl || leases.pool.freshness(state.lease) == Freshness::MaybeExpired {
            known_state = state.replace_lease(store, leases, claim).await?;
            continue;
        }

        let own = match batches.renew(claim.ttl, state.lease, store.keys.claim(claim)).await? {
            Renewed::Yes(Some(own)) if own.create_revision() == token.as_i64() => own,
            // The key of this grant was deleted.
            Renewed::Yes(_) => return Ok(Extension::Lost),
            Renewed::No => continue,
        };
        if own.lease() == state.lease.id {
            grant_time::update(store, claim, &own);
            return Ok(Extension::extended_at(state.lease.ttl, state.to_place(None)));
        }
    }
    Err(too_many_changes())
}

/// Extends the grant of a ticket, by moving its key to a new lease.
///
/// A keep-alive would not be safe. An earlier bearer may have a move in flight, to a lease that is about to expire.
/// That move fails only if the key's lease has changed since.
async fn extend_detached(store: &Store, leases: &Leases, claim: &Claim, token: FencingToken) -> Result<Extension> {
    for _ in 0..MAX_TRIES {
        let state = match ClaimState::recover(store, leases, claim).await? {
            Some(state) if state.created == token.as_i64() => state,
            _ => return Ok(Extension::Lost),
        };
        if let Some(moved) = state.replace_lease(store, leases, claim).await? {
            return Ok(Extension::extended_at(moved.lease.ttl, moved.to_place(None)));
        }
    }
    Err(too_many_changes())
}

fn too_many_changes() -> Error {
    Error::new(ErrorKind::Unavailable, "the lock's lease changed during every attempt to extend it")
}
