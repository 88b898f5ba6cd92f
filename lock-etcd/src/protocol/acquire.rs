//! Acquires a lock: puts the claim's key into the queue, and checks whether a conflicting key is ahead of it.
use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, PutOptions, ResponseHeader, Txn, TxnOp};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, FencingToken, Grant, Mode, Result};

use super::{ClaimState, MAX_TRIES, grant_time, release};
use crate::cluster::{HEDGE_DELAY, hedge_delay};
use crate::keys::{Keys, value};
use crate::lease::{Freshness, Lease, Leases, revoke};
use crate::queue::{self, Ahead, Blocker};
use crate::store::{Store, TxnOutcome, read_key, reads, unexpected};

pub(crate) async fn acquire(store: &Store, leases: &Leases, claim: &Claim) -> Result<Attempt> {
    let mut call = Acquire { store, leases, claim, in_doubt: claim.unsure, may_have_put: false };
    call.run().await.map_err(|error| if call.may_have_put { error.with_possible_effect() } else { error })
}

/// One call of `acquire`.
struct Acquire<'a> {
    store: &'a Store,
    leases: &'a Leases,
    claim: &'a Claim,
    /// Whether an earlier request of this claim may still reach the cluster. That request may name a different lease.
    in_doubt: bool,
    /// Whether the transaction that creates the claim's key has run.
    may_have_put: bool,
}

/// How up to date a read has to be.
#[derive(Clone, Copy, PartialEq)]
enum Consistency {
    /// A quorum confirms the response.
    Linearizable,
    /// The member responds from its own state, without a round trip to the others.
    Serializable,
}

/// A claim's key, and what is ahead of it in the queue.
struct Position {
    own: KeyValue,
    ahead: Ahead,
}

/// When a claim's key may be put into the queue.
#[derive(Clone, Copy)]
pub(super) enum PutCondition {
    /// Put the key even if the queue has other claims.
    Always,
    /// Put the key only if no key in the queue was created after this revision. At this revision the queue had no
    /// claims, although it may have had unrelated data.
    NoKeyAfter(i64),
    /// Do not put the key.
    Never,
}

impl Acquire<'_> {
    async fn run(&mut self) -> Result<Attempt> {
        let mut known_state = ClaimState::of(self.claim);
        let is_waiting = known_state.is_some() && self.claim.token.is_none() && !self.claim.unsure;
        for try_index in 0..MAX_TRIES {
            let is_first_try = try_index == 0;
            let may_have_key = self.claim.unsure || !is_first_try;
            if known_state.is_none() && may_have_key {
                known_state = ClaimState::recover(self.store, self.leases, self.claim).await?;
            }
            self.in_doubt |= known_state.is_some_and(|state| state.in_doubt);
            let attempt = match known_state.take() {
                Some(state) if is_waiting && is_first_try => self.continue_waiting(state).await?,
                Some(state) => self.recheck(state, Consistency::Linearizable).await?,
                None => {
                    let may_reuse_lease = is_first_try;
                    self.enqueue(may_reuse_lease).await?
                }
            };
            if let Some(attempt) = attempt {
                return Ok(attempt);
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "the lock's keys or lease changed during every attempt to acquire it"))
    }

    /// Handles a waiter whose last request has had a response. Returns `None` if its key is missing.
    async fn continue_waiting(&self, state: ClaimState) -> Result<Option<Attempt>> {
        let Self { store, leases, claim, .. } = *self;
        // A claim that its watch has seen become first stays first, since no key can arrive ahead of it. Its key exists
        // for as long as its lease does, unless it is force-released. So only a renewal would need a request.
        let is_first = leases.pool.take_first(state.lease, state.created);
        if !is_first || leases.pool.freshness(state.lease) != Freshness::Recent {
            return self.recheck(state, Consistency::Serializable).await;
        }
        let attempt = self.decide(Ahead::NoConflict, state, Freshness::Recent).await?;
        grant_time::replace(store, claim, state.created, &claim.about_waiter());
        Ok(Some(attempt))
    }

    /// Checks the position of a claim that already has a key, with a read of `at_least` this consistency. Returns
    /// `None` if the key is missing.
    async fn recheck(&self, mut state: ClaimState, at_least: Consistency) -> Result<Option<Attempt>> {
        let Self { store, leases, claim, .. } = *self;
        if leases.pool.freshness(state.lease) == Freshness::MaybeExpired {
            let Some(replaced) = state.replace_lease(store, leases, claim).await? else { return Ok(None) };
            state = replaced;
        }

        let freshness = leases.pool.freshness(state.lease);
        // A claim that is first in the queue stays first, so even a lagging member can prove that position from its own
        // state. The member may not have applied a force-release yet, but that has the same effect as a force-release
        // just after the grant. So a serializable read is enough, unless the lease needs a renewal, which a quorum has
        // to confirm.
        let consistency = if freshness == Freshness::Recent { at_least } else { Consistency::Linearizable };
        let mut position = self.read_position(state, freshness, consistency).await?;
        // Any other response needs a quorum too, since a lagging member still has keys that were released.
        let is_first = matches!(position, Some(Position { ahead: Ahead::NoConflict, .. }));
        if consistency == Consistency::Serializable && !is_first {
            position = self.read_position(state, freshness, Consistency::Linearizable).await?;
        }
        let Some(Position { own, ahead }) = position else { return Ok(None) };

        let attempt = self.decide(ahead, state, freshness).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            grant_time::update(store, claim, &own);
        }
        Ok(Some(attempt))
    }

    /// Returns `None` if the claim's key is missing, or if its lease may have expired.
    async fn read_position(
        &self,
        state: ClaimState,
        freshness: Freshness,
        consistency: Consistency,
    ) -> Result<Option<Position>> {
        let Self { store, claim, .. } = *self;
        let txn = recheck_txn(&store.keys, claim, state.created, consistency);
        let Some(response) = self.transact(state.lease, freshness, txn).await? else { return Ok(None) };
        let reads = reads(&response.value);
        let [own, ahead] = &reads[..] else { return Err(unexpected(&reads)) };
        let Some(own) = own.kvs().first() else { return Ok(None) };
        if own.lease() != state.lease.id || own.create_revision() != state.created {
            return Ok(None);
        }
        Ok(Some(Position { own: own.clone(), ahead: Ahead::parse(&store.keys, claim, ahead) }))
    }

    /// Puts the claim's key into the queue. Returns `None` if the key is already there, or if the lease has expired.
    ///
    /// If the claim may not queue, the key is put only if this call has seen no conflicting claim.
    async fn enqueue(&mut self, may_reuse_lease: bool) -> Result<Option<Attempt>> {
        let Self { store, leases, claim, .. } = *self;
        let (lease, mut freshness) = leases.assign(claim, may_reuse_lease).await?;
        let mut condition = if claim.may_queue { PutCondition::Always } else { PutCondition::NoKeyAfter(0) };
        loop {
            let response = self.transact(lease, freshness, put_txn(&store.keys, claim, lease, condition)).await?;
            self.may_have_put = true;
            let Some(response) = response else { return Ok(None) };
            self.in_doubt |= response.was_resent;
            let in_doubt = self.in_doubt;
            let reads = reads(&response.value);

            if response.value.succeeded() {
                let created = response.value.header().map_or(0, ResponseHeader::revision);
                let ahead = match reads.first() {
                    Some(read) => Ahead::parse(&store.keys, claim, read),
                    // With `NoKeyAfter`, the transaction does not read the queue, since the condition already rules out
                    // other claims.
                    None => Ahead::NoConflict,
                };
                return self.decide(ahead, ClaimState { lease, created, in_doubt }, freshness).await.map(Some);
            }

            // The key was not put. The reads show which condition has failed.
            let [tombstone, own, ahead] = &reads[..] else { return Err(unexpected(&reads)) };
            if let Some(own) = own.kvs().first() {
                if own.lease() == lease.id {
                    // The request was resent, and its first copy has put the key.
                    let state = ClaimState { lease, created: own.create_revision(), in_doubt };
                    return self.recheck(state, Consistency::Linearizable).await;
                }
                leases.recycle(claim, lease, in_doubt);
                return Ok(None);
            }
            if !tombstone.kvs().is_empty() {
                leases.recycle(claim, lease, in_doubt);
                let message = "the claim was already released; use a new owner ID to acquire the lock again";
                return Err(Error::new(ErrorKind::Unexpected, message));
            }

            condition = match Ahead::parse(&store.keys, claim, ahead) {
                Ahead::Conflict(_) => return self.withdraw_without_key(lease).await.map(Some),
                // The queue has no writer, so this reader puts its key unconditionally. `NoKeyAfter` could fail again
                // and again while other readers arrive.
                Ahead::NoConflict if claim.mode == Mode::Shared => PutCondition::Always,
                Ahead::NoConflict | Ahead::OtherData => {
                    let snapshot = queue::read(store, &claim.name).await?;
                    if !snapshot.entries.is_empty() {
                        return self.withdraw_without_key(lease).await.map(Some);
                    }
                    PutCondition::NoKeyAfter(snapshot.revision)
                }
            };
            freshness = leases.pool.freshness(lease);
        }
    }

    /// Executes a transaction, and concurrently renews the lease if necessary. Returns `None` if the lease may have
    /// expired.
    async fn transact(&self, lease: Lease, freshness: Freshness, txn: Txn) -> Result<TxnOutcome> {
        match freshness {
            Freshness::New | Freshness::Recent => self.store.transact(txn, hedge_delay(self.claim.ttl)).await,
            Freshness::NeedsRenewal => {
                let renewal = self.leases.renew_and_transact(self.claim.ttl, &[lease], txn).await?;
                if renewal.renewed.contains(&lease.id) { Ok(renewal.response) } else { Ok(None) }
            }
            Freshness::MaybeExpired => Ok(None),
        }
    }

    /// Grants the lock if no conflicting claim is ahead of the claim's key.
    async fn decide(&self, ahead: Ahead, state: ClaimState, freshness: Freshness) -> Result<Attempt> {
        let Self { store, leases, claim, .. } = *self;
        let blocker = match ahead {
            Ahead::NoConflict => None,
            Ahead::Conflict(blocker) => Some(blocker),
            Ahead::OtherData => {
                let mut entries = queue::read(store, &claim.name).await?.entries;
                let Some(position) = entries.iter().position(|entry| entry.revision == state.created) else {
                    return Err(Error::new(ErrorKind::Unavailable, "the claim's key was deleted during the acquire"));
                };
                Blocker::among(entries.drain(..position).rev(), claim.mode)
            }
        };

        if blocker.is_none() {
            let token = FencingToken::new(state.created.unsigned_abs())?;
            token.check_rise(claim.above)?;
            let ttl = if freshness == Freshness::Recent { leases.pool.remaining(state.lease) } else { state.lease.ttl };
            return Ok(Attempt::Granted(Grant::new(token, ttl).with_place(state.to_place(None))));
        }
        if claim.may_queue {
            return Ok(Attempt::Contended(Contention::new().with_place(state.to_place(blocker.as_ref()))));
        }
        // A claim that may not queue must leave no key behind.
        release::delete(store, leases, claim, state.in_doubt).await?;
        leases.recycle(claim, state.lease, state.in_doubt);
        Ok(Attempt::Contended(Contention::new()))
    }

    /// Reports contention to a claim that may not queue, and whose key was not put.
    async fn withdraw_without_key(&self, lease: Lease) -> Result<Attempt> {
        if self.in_doubt {
            // An earlier request may still be in flight. Revoke the lease, so that this request can no longer put the
            // key.
            revoke(&self.store.cluster, lease.id, HEDGE_DELAY).await?;
            self.leases.pool.unassign(lease.id, self.claim.owner);
        }
        self.leases.recycle(self.claim, lease, self.in_doubt);
        Ok(Attempt::Contended(Contention::new()))
    }
}

/// Returns a transaction that reads the claim's key, and what is [`Ahead`] of it. `created` is the revision that
/// created the key.
fn recheck_txn(keys: &Keys, claim: &Claim, created: i64, consistency: Consistency) -> Txn {
    let read = |key: String, options: GetOptions| match consistency {
        Consistency::Linearizable => TxnOp::get(key, Some(options)),
        Consistency::Serializable => TxnOp::get(key, Some(options.with_serializable())),
    };
    let ahead = Ahead::options(claim).with_max_create_revision(created - 1);
    Txn::new().and_then([read(keys.claim(claim), GetOptions::new()), read(keys.queue(&claim.name), ahead)])
}

/// Puts the claim's key at the end of the queue, and reads what is [`Ahead`] of it. If the key cannot be put, the
/// transaction instead reads the claim's tombstone, the claim's key, and the end of the queue.
pub(super) fn put_txn(keys: &Keys, claim: &Claim, lease: Lease, condition: PutCondition) -> Txn {
    let key = keys.claim(claim);
    let tombstone = keys.tombstone(claim.owner);
    let is_absent = |key: &str| Compare::create_revision(key, CompareOp::Equal, 0);
    let put = TxnOp::put(&*key, value(claim), Some(PutOptions::new().with_lease(lease.id)));
    let ahead = TxnOp::get(keys.queue(&claim.name), Some(Ahead::options(claim)));
    let txn = match condition {
        PutCondition::Always => {
            Txn::new().when([is_absent(&key), is_absent(&tombstone)]).and_then([ahead.clone(), put])
        }
        // Comparing the revisions of all keys in the queue is faster than reading the last key, and it is enough to
        // show that the lock is free.
        PutCondition::NoKeyAfter(empty_at) => {
            let none_newer = Compare::create_revision(keys.queue(&claim.name), CompareOp::Less, empty_at + 1);
            Txn::new().when([is_absent(&tombstone), none_newer.with_prefix()]).and_then([put])
        }
        PutCondition::Never => Txn::new().when([Compare::create_revision(&*key, CompareOp::Less, 0)]).and_then([put]),
    };
    txn.or_else([read_key(&tombstone), read_key(&key), ahead])
}
