//! The lock protocol. A claim is a key with a lease, and holds the lock if no conflicting key was created before it.
pub(crate) mod acquire;
pub(crate) mod dry_run;
pub(crate) mod extend;
pub(crate) mod extension_batch;
mod grant_time;
pub(crate) mod release;

use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
use lock_core::{Claim, Error, ErrorKind, Place, Result};

use crate::cluster::hedge_delay;
use crate::lease::{Lease, Leases, LiveLease, time_to_live};
use crate::queue::{Blocker, Predecessor};
use crate::store::{Store, read_key, reads};

/// The maximum number of tries in one call. A call starts over after a concurrent change.
const MAX_TRIES: usize = 5;

/// The state of a claim that has a key. The core keeps it between calls, as a [`Place`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClaimState {
    pub(crate) lease: Lease,
    /// The revision that created the key.
    pub(crate) created: i64,
    /// Whether a copy of one of this claim's requests may still reach a member, although another member has already
    /// responded to that request.
    in_doubt: bool,
}

impl ClaimState {
    /// Encodes the state as a place. A waiter's place also names its blocker, so that the waiter's watch does not
    /// have to read the queue.
    fn to_place(self, blocker: Option<&Blocker>) -> Place {
        let Self { lease: Lease { id, ttl }, created, in_doubt } = self;
        let blocker = match blocker {
            Some(Blocker::Key(Predecessor { owner, revision })) => format!(" {owner} {revision}"),
            Some(Blocker::FewKeys) => " few".to_owned(),
            None => String::new(),
        };
        Place::new(format!("{id:x} {} {created} {in_doubt}{blocker}", ttl.as_secs()))
    }

    fn of(claim: &Claim) -> Option<Self> {
        Self::from_place(claim.place.as_ref()?).map(|(state, _)| state)
    }

    pub(crate) fn from_place(place: &Place) -> Option<(Self, Option<Blocker>)> {
        let mut words = std::str::from_utf8(place.as_bytes()).ok()?.split(' ');
        let id = i64::from_str_radix(words.next()?, 16).ok()?;
        let ttl = Duration::from_secs(words.next()?.parse().ok()?);
        let created = words.next()?.parse().ok()?;
        let in_doubt = words.next()?.parse().ok()?;
        let blocker = match (words.next(), words.next()) {
            (None, _) => None,
            (Some("few"), None) => Some(Blocker::FewKeys),
            (Some(owner), revision) => {
                Some(Blocker::Key(Predecessor { owner: owner.to_owned(), revision: revision?.parse().ok()? }))
            }
        };
        Some((Self { lease: Lease { id, ttl }, created, in_doubt }, blocker))
    }

    /// Reads the state from the cluster, after a request of the claim got no response, or for a detached lock.
    async fn recover(store: &Store, leases: &Leases, claim: &Claim) -> Result<Option<Self>> {
        let mut missing_lease = None;
        for _ in 0..MAX_TRIES {
            let Some(own) = store.get_one(&store.keys.claim(claim)).await? else { return Ok(None) };
            if missing_lease == Some(own.lease()) {
                return Ok(None);
            }
            if let Some(LiveLease { lease, .. }) = time_to_live(&store.cluster, own.lease()).await? {
                leases.pool.assign(lease, claim.owner);
                return Ok(Some(Self { lease, created: own.create_revision(), in_doubt: true }));
            }
            // The lease has expired, or another call has moved the key and revoked it. The next read shows which.
            missing_lease = Some(own.lease());
        }
        Err(Error::new(ErrorKind::Unavailable, "the lock's lease changed during every attempt to read it"))
    }

    /// Moves the claim's key to a new lease. The key and its token stay the same. The new lease has the requested TTL,
    /// or that of the old lease if it is longer, since a call must never shorten a grant.
    async fn replace_lease(self, store: &Store, leases: &Leases, claim: &Claim) -> Result<Option<Self>> {
        let key = store.keys.claim(claim);
        let lease = leases.grant(claim.ttl.max(self.lease.ttl)).await?;
        let put = PutOptions::new().with_lease(lease.id).with_ignore_value();
        let replace = Txn::new()
            // Two concurrent extensions must not undo each other.
            .when([Compare::lease(key.as_str(), CompareOp::Equal, self.lease.id)])
            .and_then([TxnOp::put(key.as_str(), "", Some(put))])
            .or_else([read_key(&key)]);
        let Some(response) = store.transact(replace, hedge_delay(claim.ttl)).await? else { return Ok(None) };

        // If the request was resent, its first copy may have moved the key.
        let mut found = reads(&response.value).into_iter().flat_map(|mut read| read.take_kvs());
        let was_moved = response.value.succeeded() || found.any(|own| own.lease() == lease.id);
        if was_moved {
            leases.pool.assign(lease, claim.owner);
            // Passing `in_doubt` revokes the old lease. It must not be reused, since a request that names it may still
            // be in flight.
            let in_doubt = true;
            leases.recycle(claim, self.lease, in_doubt);
            return Ok(Some(Self { lease, ..self }));
        }
        leases.keep(lease);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_claim_round_trips_through_its_place() {
        for in_doubt in [false, true] {
            let lease = Lease { id: 0x694d_81b4, ttl: Duration::from_secs(30) };
            let state = ClaimState { lease, created: 7, in_doubt };
            let key = Blocker::Key(Predecessor { owner: "few".to_owned(), revision: 5 });
            for blocker in [None, Some(Blocker::FewKeys), Some(key)] {
                assert_eq!(ClaimState::from_place(&state.to_place(blocker.as_ref())), Some((state, blocker)));
            }
        }
        for place in ["", "x 30", "1f", "1f x", "1f 30 7", "1f 30 7 true 2a"] {
            assert_eq!(ClaimState::from_place(&Place::new(place)), None, "{place:?}");
        }
    }
}
