pub(crate) mod concurrency_limit;

use etcd_client::{
    Compare, CompareOp, DeleteOptions, GetOptions, GetResponse, PutOptions, ResponseHeader, Txn, TxnOp, TxnOpResponse,
    TxnResponse,
};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Mode, Release, Result};

use crate::EtcdBackend;
use crate::cluster::Response;
use crate::cluster::hedging::hedge_delay;
use crate::keys::value;
use crate::lease::pool::{ClaimState, Freshness, Lease};
use crate::queue::{First, get_key};
use crate::store::{get_responses, unexpected};

/// How often a call starts over because something has changed meanwhile.
pub(crate) const TRIES: usize = 5;

pub(crate) async fn acquire(etcd: &EtcdBackend, claim: &Claim) -> Result<Attempt> {
    let _permit = etcd.concurrency_limit.acquire(etcd.cluster.dialer.timeouts.get().op_timeout).await?;
    let mut may_have_put = false;
    let attempt = try_to_acquire(etcd, claim, &mut may_have_put).await;
    attempt.map_err(|error| if may_have_put { error.with_possible_effect() } else { error })
}

/// Sets `may_have_put` once the transaction that creates the claim's key has run.
async fn try_to_acquire(etcd: &EtcdBackend, claim: &Claim, may_have_put: &mut bool) -> Result<Attempt> {
    let mut state = claim.place.as_ref().and_then(ClaimState::of);
    let (mut may_stand, mut in_doubt) = (claim.unsure, claim.unsure);
    for tries in 0..TRIES {
        if state.is_none() && may_stand {
            state = etcd.find(claim).await?;
        }
        let asked = match state.take() {
            Some(state) => {
                in_doubt |= state.in_doubt;
                etcd.ask_again(claim, state).await?
            }
            None => etcd.ask_first(claim, tries == 0, &mut in_doubt, may_have_put).await?,
        };
        if let Some(attempt) = asked {
            return Ok(attempt);
        }
        may_stand = true;
    }
    Err(Error::new(ErrorKind::Unavailable, "the lock's keys or lease changed during every attempt to acquire it"))
}

pub(crate) async fn extend(etcd: &EtcdBackend, claim: &Claim) -> Result<Extension> {
    // A claim that was never granted the lock has nothing to extend, even if it waits for it.
    let Some(granted) = claim.token else { return Ok(Extension::Lost) };
    let mut state = claim.place.as_ref().and_then(ClaimState::of);
    for _ in 0..TRIES {
        let Some(known) = (match state.take() {
            None => etcd.find(claim).await?,
            known => known,
        }) else {
            return Ok(Extension::Lost);
        };
        if known.lease.ttl < claim.ttl || etcd.leases.freshness(known.lease) == Freshness::MaybeExpired {
            state = etcd.exchange_lease(claim, known).await?;
            continue;
        }
        let look = Txn::new().and_then([get_key(&etcd.keys.claim(claim))]);
        let Some(seen) = etcd.renew_and_transact(known.lease, look, hedge_delay(claim.ttl)).await? else { continue };
        match get_responses(&seen.value).iter().flat_map(GetResponse::kvs).next() {
            Some(own) if own.create_revision() == granted.as_i64() => {
                if own.lease() == known.lease.id {
                    return Ok(Extension::extended_at(known.lease.ttl, known.place()));
                }
            }
            _ => return Ok(Extension::Lost),
        }
    }
    Err(Error::new(ErrorKind::Unavailable, "the lock's lease changed during every attempt to extend it"))
}

pub(crate) async fn release(etcd: &EtcdBackend, claim: &Claim) -> Result<Release> {
    let state = claim.place.as_ref().and_then(ClaimState::of);
    let in_doubt = claim.unsure || state.is_some_and(|state| state.in_doubt);
    let Response { value: mut is_ended, was_resent } = etcd.end(claim, in_doubt).await?;
    if let Some(state) = state {
        // After an earlier release, the lease stays alive for the next claim, and proves nothing about this one.
        if !is_ended && was_resent && claim.token.is_some() && etcd.leases.is_assigned(state.lease.id, claim.owner) {
            // If the key is gone and its lease is not, the first request has ended the claim.
            is_ended = etcd.look_at_lease(state.lease.id).await?.is_some();
        }
        etcd.spare_lease(claim, ClaimState { in_doubt: in_doubt || !is_ended, ..state });
    }
    // A place in the queue is not a lock.
    Ok(if is_ended && claim.token.is_some() { Release::Released } else { Release::NotHeld })
}

/// How a claim gets into the queue, and becomes the first one there.
impl EtcdBackend {
    /// Asks for a claim that already has a key. `None` if the key is gone.
    async fn ask_again(&self, claim: &Claim, state: ClaimState) -> Result<Option<Attempt>> {
        let is_over = self.leases.freshness(state.lease) == Freshness::MaybeExpired;
        let state = if is_over { self.exchange_lease(claim, state).await? } else { Some(state) };
        let Some(state) = state else { return Ok(None) };
        let lease = state.lease;
        let freshness = self.leases.freshness(lease);
        let look = [get_key(&self.keys.claim(claim)), self.look_at_first(claim)];
        let look = Txn::new().and_then(look);
        let Some(seen) = self.transact_under(lease, freshness, look, claim).await? else { return Ok(None) };
        let seen = get_responses(&seen.value);
        let [own, first] = &seen[..] else { return Err(unexpected(&seen)) };
        match own.kvs().first() {
            Some(own) if own.lease() == lease.id => {
                self.judge(claim, own.create_revision(), self.first(claim, first), state, freshness).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Puts the claim's key into the queue; `None` if it is there already, or if its lease has ended. The key of a claim that is not
    /// allowed to queue gets there only if no conflicting claim was seen.
    ///
    /// `in_doubt` tells whether a request of this claim may still arrive, perhaps under another lease.
    async fn ask_first(
        &self,
        claim: &Claim,
        may_reuse: bool,
        in_doubt: &mut bool,
        may_have_put: &mut bool,
    ) -> Result<Option<Attempt>> {
        let (lease, mut freshness) = self.lease(claim, may_reuse).await?;
        // The last revision at which the queue is known to have had no claims, whatever else was there. `None` if the
        // key is to be put behind any others.
        let mut empty_at = (!claim.may_queue).then_some(0);
        loop {
            let request = self.request(claim, lease, empty_at);
            let response = self.transact_under(lease, freshness, request, claim).await?;
            *may_have_put = true;
            let Some(response) = response else { return Ok(None) };
            *in_doubt |= response.was_resent;
            let state = ClaimState { lease, in_doubt: *in_doubt };
            let created = response.value.header().map_or(0, ResponseHeader::revision);
            let seen = get_responses(&response.value);
            if response.value.succeeded() {
                // If there can't be anybody, the transaction did not look for one.
                let first = seen.first().map_or(First::Empty, |first| self.first(claim, first));
                return self.judge(claim, created, first, state, freshness).await.map(Some);
            }
            let [mark, other] = &seen[..] else { return Err(unexpected(&seen)) };
            let first = self.first(claim, other);
            if let First::Claim(own) = &first
                && own.owner == claim.owner.to_string()
            {
                if own.lease == lease.id {
                    // The request was sent twice.
                    return self.ask_again(claim, state).await;
                }
                self.spare_lease(claim, state);
                return Ok(None);
            }
            if !mark.kvs().is_empty() {
                self.spare_lease(claim, state);
                let message = "the claim was already released; use a new owner ID to acquire the lock again";
                return Err(Error::new(ErrorKind::Unexpected, message));
            }
            if claim.mode == Mode::Shared && matches!(first, First::Empty) {
                // A condition on the queue could fail again and again while other readers arrive.
                (empty_at, freshness) = (None, self.leases.freshness(lease));
                continue;
            }
            let is_taken = matches!(first, First::Claim(_)) || {
                let (claims, seen_at) = self.queue(&claim.name).await?;
                (empty_at, freshness) = (Some(seen_at), self.leases.freshness(lease));
                !claims.is_empty()
            };
            if is_taken {
                return self.turn_away(claim, state, false).await.map(Some);
            }
        }
    }

    /// Does a transaction, and at the same time renews the lease if necessary. `None` if the lease has ended, or may
    /// have.
    async fn transact_under(
        &self,
        lease: Lease,
        freshness: Freshness,
        transaction: Txn,
        claim: &Claim,
    ) -> Result<Option<Response<TxnResponse>>> {
        match freshness {
            Freshness::NeedsRenewal => self.renew_and_transact(lease, transaction, hedge_delay(claim.ttl)).await,
            Freshness::MaybeExpired => Ok(None),
            Freshness::New | Freshness::Recent => self.transact(transaction, hedge_delay(claim.ttl)).await,
        }
    }

    /// Puts the claim's key at the end of the queue, and reads its [`First`]. With `empty_at`, it does so only if no
    /// key is newer. If it does not, it reads the claim's tombstone, and its own key or its `First`.
    fn request(&self, claim: &Claim, lease: Lease, empty_at: Option<i64>) -> Txn {
        let (key, mark) = (self.keys.claim(claim), self.keys.tombstone(claim.owner));
        let is_new = |key: &str| Compare::create_revision(key, CompareOp::Equal, 0);
        let put = TxnOp::put(&*key, value(claim), Some(PutOptions::new().with_lease(lease.id)));
        let first = self.look_at_first(claim);
        let Some(empty_at) = empty_at else {
            let ask = Txn::new().when([is_new(&key), is_new(&mark)]).and_then([first, put]);
            return ask.or_else([get_key(&mark), get_key(&key)]);
        };
        // It is faster to compare all keys than to read the first one, and that is enough for a free lock.
        let queue = Compare::create_revision(self.keys.queue(&claim.name), CompareOp::Less, empty_at + 1);
        Txn::new().when([is_new(&mark), queue.with_prefix()]).and_then([put]).or_else([get_key(&mark), first])
    }

    /// A claim has the lock if no conflicting one is ahead of it.
    async fn judge(
        &self,
        claim: &Claim,
        created: i64,
        first: First,
        state: ClaimState,
        freshness: Freshness,
    ) -> Result<Attempt> {
        let is_first = match first {
            First::Empty => true,
            First::Claim(first) => first.revision == created,
            First::OtherData => self.queue(&claim.name).await?.0.first().is_some_and(|first| first.revision == created),
        };
        if is_first {
            let token = FencingToken::new(created.unsigned_abs())?;
            token.check_rise(claim.above)?;
            let ttl = if freshness == Freshness::Recent { self.leases.left(state.lease) } else { state.lease.ttl };
            return Ok(Attempt::Granted(Grant::new(token, ttl).with_place(state.place())));
        }
        if !claim.may_queue {
            return self.turn_away(claim, state, true).await;
        }
        Ok(Attempt::Contended(Contention::new().with_place(state.place())))
    }

    /// Answers a claim that is not allowed to queue: nothing must be left of it.
    async fn turn_away(&self, claim: &Claim, state: ClaimState, has_key: bool) -> Result<Attempt> {
        if has_key {
            self.end(claim, state.in_doubt).await?;
        } else if state.in_doubt {
            // A request that arrives after that can't put anything there.
            self.revoke(state.lease.id).await?;
            self.leases.withdraw(state.lease.id, claim.owner);
        }
        self.spare_lease(claim, state);
        Ok(Attempt::Contended(Contention::new()))
    }
}

/// How a grant goes on and ends.
impl EtcdBackend {
    /// Finds out where a claim stands after one of its requests got no answer.
    pub(crate) async fn find(&self, claim: &Claim) -> Result<Option<ClaimState>> {
        let own = self.get(&self.keys.claim(claim), GetOptions::new()).await?;
        let Some(own) = own.kvs().first() else { return Ok(None) };
        let Some((lease, _)) = self.look_at_lease(own.lease()).await? else { return Ok(None) };
        self.leases.assign(lease, claim.owner);
        Ok(Some(ClaimState { lease, in_doubt: true }))
    }

    /// Deletes the claim's key, if there is one. A request that is still on its way will find a mark.
    pub(crate) async fn end(&self, claim: &Claim, in_doubt: bool) -> Result<Response<bool>> {
        let key = self.keys.claim(claim);
        if !in_doubt {
            let deleted = self.cluster.request(hedge_delay(claim.ttl), |connection| {
                let (mut keys, key) = (connection.client.kv_client(), key.as_str());
                async move { keys.delete(key, None).await }
            });
            let Response { value: deleted, was_resent } = deleted.await?;
            return Ok(Response { value: deleted.deleted() > 0, was_resent });
        }
        let lease = self.lease_of_marks().await?;
        let mark = PutOptions::new().with_lease(lease.id);
        let end = [
            TxnOp::delete(key, Some(DeleteOptions::new().with_prev_key())),
            TxnOp::put(self.keys.tombstone(claim.owner), "", Some(mark)),
        ];
        let Some(response) = self.transact(Txn::new().and_then(end), hedge_delay(claim.ttl)).await? else {
            self.lease_of_marks.lock().await.take();
            return Err(Error::new(
                ErrorKind::Unavailable,
                "cannot write the release tombstone: its lease has expired",
            ));
        };
        let ended = response.value.op_responses();
        let Some(TxnOpResponse::Delete(deleted)) = ended.first() else { return Err(unexpected(&ended)) };
        for own in deleted.prev_kvs() {
            // This client may learn of the lease only now.
            self.leases.withdraw(own.lease(), claim.owner);
            self.end_lease(own.lease());
        }
        Ok(Response { value: deleted.deleted() > 0, was_resent: response.was_resent })
    }
}
