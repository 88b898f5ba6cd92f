pub(crate) mod concurrency_limit;

use etcd_client::{
    Compare, CompareOp, DeleteOptions, GetOptions, GetResponse, PutOptions, ResponseHeader, Txn, TxnOp, TxnOpResponse,
    TxnResponse,
};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Mode, Release, Result};

use crate::EtcdBackend;
use crate::cluster::Answer;
use crate::keys::value;
use crate::lease::pool::{Age, Lease, Standing, patience};
use crate::queue::{First, look_at};
use crate::store::{answers, unexpected};

/// How often a call starts over because something has changed meanwhile.
pub(crate) const TRIES: usize = 5;

pub(crate) async fn acquire(etcd: &EtcdBackend, claim: &Claim) -> Result<Attempt> {
    let _permit = etcd.concurrency_limit.take(etcd.members.dialer.timeouts.get().op_timeout).await?;
    let mut may_have_put = false;
    let attempt = try_to_acquire(etcd, claim, &mut may_have_put).await;
    attempt.map_err(|error| if may_have_put { error.with_possible_effect() } else { error })
}

/// Sets `may_have_put` once the transaction that creates the claim's key has run.
async fn try_to_acquire(etcd: &EtcdBackend, claim: &Claim, may_have_put: &mut bool) -> Result<Attempt> {
    let mut standing = claim.place.as_ref().and_then(Standing::of);
    let (mut may_stand, mut is_late) = (claim.unsure, claim.unsure);
    for tries in 0..TRIES {
        if standing.is_none() && may_stand {
            standing = etcd.find(claim).await?;
        }
        let asked = match standing.take() {
            Some(standing) => {
                is_late |= standing.is_late;
                etcd.ask_again(claim, standing).await?
            }
            None => etcd.ask_first(claim, tries == 0, &mut is_late, may_have_put).await?,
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
    let mut standing = claim.place.as_ref().and_then(Standing::of);
    for _ in 0..TRIES {
        let Some(known) = (match standing.take() {
            None => etcd.find(claim).await?,
            known => known,
        }) else {
            return Ok(Extension::Lost);
        };
        if known.lease.ttl < claim.ttl || etcd.leases.age(known.lease) == Age::Over {
            standing = etcd.exchange_lease(claim, known).await?;
            continue;
        }
        let look = Txn::new().and_then([look_at(&etcd.keys.claim(claim))]);
        let Some(seen) = etcd.renew_and_transact(known.lease, look, patience(claim.ttl)).await? else { continue };
        match answers(&seen.value).iter().flat_map(GetResponse::kvs).next() {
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
    let standing = claim.place.as_ref().and_then(Standing::of);
    let is_late = claim.unsure || standing.is_some_and(|standing| standing.is_late);
    let Answer { value: mut is_ended, is_repeated } = etcd.end(claim, is_late).await?;
    if let Some(standing) = standing {
        // After an earlier release, the lease stays alive for the next claim, and proves nothing about this one.
        if !is_ended && is_repeated && claim.token.is_some() && etcd.leases.is_assigned(standing.lease.id, claim.owner)
        {
            // If the key is gone and its lease is not, the first request has ended the claim.
            is_ended = etcd.look_at_lease(standing.lease.id).await?.is_some();
        }
        etcd.spare_lease(claim, Standing { is_late: is_late || !is_ended, ..standing });
    }
    // A place in the queue is not a lock.
    Ok(if is_ended && claim.token.is_some() { Release::Released } else { Release::NotHeld })
}

/// How a claim gets into the queue, and becomes the first one there.
impl EtcdBackend {
    /// Asks for a claim that already has a key. `None` if the key is gone.
    async fn ask_again(&self, claim: &Claim, standing: Standing) -> Result<Option<Attempt>> {
        let is_over = self.leases.age(standing.lease) == Age::Over;
        let standing = if is_over { self.exchange_lease(claim, standing).await? } else { Some(standing) };
        let Some(standing) = standing else { return Ok(None) };
        let lease = standing.lease;
        let age = self.leases.age(lease);
        let look = [look_at(&self.keys.claim(claim)), self.look_at_first(claim)];
        let look = Txn::new().and_then(look);
        let Some(seen) = self.transact_under(lease, age, look, claim).await? else { return Ok(None) };
        let seen = answers(&seen.value);
        let [own, first] = &seen[..] else { return Err(unexpected(&seen)) };
        match own.kvs().first() {
            Some(own) if own.lease() == lease.id => {
                self.judge(claim, own.create_revision(), self.first(claim, first), standing, age).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Puts the claim's key into the queue; `None` if it is there already, or if its lease has ended. The key of a claim that is not
    /// allowed to queue gets there only if no conflicting claim was seen.
    ///
    /// `is_late` tells whether a request of this claim may still arrive, perhaps under another lease.
    async fn ask_first(
        &self,
        claim: &Claim,
        may_reuse: bool,
        is_late: &mut bool,
        may_have_put: &mut bool,
    ) -> Result<Option<Attempt>> {
        let (lease, mut age) = self.lease(claim, may_reuse).await?;
        // The last revision at which the queue is known to have had no claims, whatever else was there. `None` if the
        // key is to be put behind any others.
        let mut empty_at = (!claim.may_queue).then_some(0);
        loop {
            let request = self.request(claim, lease, empty_at);
            let answer = self.transact_under(lease, age, request, claim).await?;
            *may_have_put = true;
            let Some(answer) = answer else { return Ok(None) };
            *is_late |= answer.is_repeated;
            let standing = Standing { lease, is_late: *is_late };
            let created = answer.value.header().map_or(0, ResponseHeader::revision);
            let seen = answers(&answer.value);
            if answer.value.succeeded() {
                // If there can't be anybody, the transaction did not look for one.
                let first = seen.first().map_or(First::Nobody, |first| self.first(claim, first));
                return self.judge(claim, created, first, standing, age).await.map(Some);
            }
            let [mark, other] = &seen[..] else { return Err(unexpected(&seen)) };
            let first = self.first(claim, other);
            if let First::Claim(own) = &first
                && own.owner == claim.owner.to_string()
            {
                if own.lease == lease.id {
                    // The request was sent twice.
                    return self.ask_again(claim, standing).await;
                }
                self.spare_lease(claim, standing);
                return Ok(None);
            }
            if !mark.kvs().is_empty() {
                self.spare_lease(claim, standing);
                let message = "the claim was already released; use a new owner ID to acquire the lock again";
                return Err(Error::new(ErrorKind::Unexpected, message));
            }
            if claim.mode == Mode::Shared && matches!(first, First::Nobody) {
                // A condition on the queue could fail again and again while other readers arrive.
                (empty_at, age) = (None, self.leases.age(lease));
                continue;
            }
            let is_taken = matches!(first, First::Claim(_)) || {
                let (claims, seen_at) = self.queue(&claim.name).await?;
                (empty_at, age) = (Some(seen_at), self.leases.age(lease));
                !claims.is_empty()
            };
            if is_taken {
                return self.turn_away(claim, standing, false).await.map(Some);
            }
        }
    }

    /// Does a transaction, and at the same time renews the lease if necessary. `None` if the lease has ended, or may
    /// have.
    async fn transact_under(
        &self,
        lease: Lease,
        age: Age,
        transaction: Txn,
        claim: &Claim,
    ) -> Result<Option<Answer<TxnResponse>>> {
        match age {
            Age::Old => self.renew_and_transact(lease, transaction, patience(claim.ttl)).await,
            Age::Over => Ok(None),
            Age::New | Age::Young => self.transact(transaction, patience(claim.ttl)).await,
        }
    }

    /// Puts the claim's key at the end of the queue, and reads its [`First`]. With `empty_at`, it does so only if no
    /// key is newer. If it does not, it reads the claim's tombstone, and its own key or its `First`.
    fn request(&self, claim: &Claim, lease: Lease, empty_at: Option<i64>) -> Txn {
        let (key, mark) = (self.keys.claim(claim), self.keys.released(claim.owner));
        let is_new = |key: &str| Compare::create_revision(key, CompareOp::Equal, 0);
        let put = TxnOp::put(&*key, value(claim), Some(PutOptions::new().with_lease(lease.id)));
        let first = self.look_at_first(claim);
        let Some(empty_at) = empty_at else {
            let ask = Txn::new().when([is_new(&key), is_new(&mark)]).and_then([first, put]);
            return ask.or_else([look_at(&mark), look_at(&key)]);
        };
        // It is faster to compare all keys than to read the first one, and that is enough for a free lock.
        let queue = Compare::create_revision(self.keys.queue(&claim.name), CompareOp::Less, empty_at + 1);
        Txn::new().when([is_new(&mark), queue.with_prefix()]).and_then([put]).or_else([look_at(&mark), first])
    }

    /// A claim has the lock if no conflicting one is ahead of it.
    async fn judge(&self, claim: &Claim, created: i64, first: First, standing: Standing, age: Age) -> Result<Attempt> {
        let is_first = match first {
            First::Nobody => true,
            First::Claim(first) => first.revision == created,
            First::OtherData => self.queue(&claim.name).await?.0.first().is_some_and(|first| first.revision == created),
        };
        if is_first {
            let token = FencingToken::new(created.unsigned_abs())?;
            token.check_rise(claim.above)?;
            let ttl = if age == Age::Young { self.leases.left(standing.lease) } else { standing.lease.ttl };
            return Ok(Attempt::Granted(Grant::new(token, ttl).with_place(standing.place())));
        }
        if !claim.may_queue {
            return self.turn_away(claim, standing, true).await;
        }
        Ok(Attempt::Contended(Contention::new().with_place(standing.place())))
    }

    /// Answers a claim that is not allowed to queue: nothing must be left of it.
    async fn turn_away(&self, claim: &Claim, standing: Standing, has_key: bool) -> Result<Attempt> {
        if has_key {
            self.end(claim, standing.is_late).await?;
        } else if standing.is_late {
            // A request that arrives after that can't put anything there.
            self.revoke(standing.lease.id).await?;
            self.leases.withdraw(standing.lease.id, claim.owner);
        }
        self.spare_lease(claim, standing);
        Ok(Attempt::Contended(Contention::new()))
    }
}

/// How a grant goes on and ends.
impl EtcdBackend {
    /// Finds out where a claim stands after one of its requests got no answer.
    pub(crate) async fn find(&self, claim: &Claim) -> Result<Option<Standing>> {
        let own = self.get(&self.keys.claim(claim), GetOptions::new()).await?;
        let Some(own) = own.kvs().first() else { return Ok(None) };
        let Some((lease, _)) = self.look_at_lease(own.lease()).await? else { return Ok(None) };
        self.leases.assign(lease, claim.owner);
        Ok(Some(Standing { lease, is_late: true }))
    }

    /// Deletes the claim's key, if there is one. A request that is still on its way will find a mark.
    pub(crate) async fn end(&self, claim: &Claim, is_late: bool) -> Result<Answer<bool>> {
        let key = self.keys.claim(claim);
        if !is_late {
            let deleted = self.members.ask(patience(claim.ttl), |connection| {
                let (mut keys, key) = (connection.client.kv_client(), key.as_str());
                async move { keys.delete(key, None).await }
            });
            let Answer { value: deleted, is_repeated } = deleted.await?;
            return Ok(Answer { value: deleted.deleted() > 0, is_repeated });
        }
        let lease = self.lease_of_marks().await?;
        let mark = PutOptions::new().with_lease(lease.id);
        let end = [
            TxnOp::delete(key, Some(DeleteOptions::new().with_prev_key())),
            TxnOp::put(self.keys.released(claim.owner), "", Some(mark)),
        ];
        let Some(answer) = self.transact(Txn::new().and_then(end), patience(claim.ttl)).await? else {
            self.lease_of_marks.lock().await.take();
            return Err(Error::new(
                ErrorKind::Unavailable,
                "cannot write the release tombstone: its lease has expired",
            ));
        };
        let ended = answer.value.op_responses();
        let Some(TxnOpResponse::Delete(deleted)) = ended.first() else { return Err(unexpected(&ended)) };
        for own in deleted.prev_kvs() {
            // This client may learn of the lease only now.
            self.leases.withdraw(own.lease(), claim.owner);
            self.end_lease(own.lease());
        }
        Ok(Answer { value: deleted.deleted() > 0, is_repeated: answer.is_repeated })
    }
}
