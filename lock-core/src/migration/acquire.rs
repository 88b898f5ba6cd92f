//! Acquires, extends and releases a lock on both services.
//!
//! A client acquires the old service's lock and then the new one's, in this order in every phase. It then reads the
//! record, and confirms both grants. So no other client has held the lock since that read, and every later holder reads
//! the same record or a newer one. A model in `tests/models` checks this.
//!
//! After any error the core replaces the claim. Otherwise a claim could keep the new service's lock while it waits for
//! the old one's, and deadlock with another. A client with swapped URLs does just that, so the other one gives way.
use futures_util::future::{join, try_join};

use super::claim_state::{Side, State};
use super::services::{Service, Services};
use crate::{Attempt, Claim, Contention, Error, ErrorKind, Extension, Grant, Release, Result};

impl Services {
    pub(super) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let mut state = State::of(claim);
        if let Some(contention) = self.acquire_on(&self.old, &mut state.old, claim).await? {
            // Otherwise an outage of the new service would look like contention.
            let probe = self.new.raise_watermark(&self.id.name, 0).await;
            probe.map_err(|error| if claim.may_queue { error.with_possible_effect() } else { error })?;
            return Ok(refusal(claim, &state, contention));
        }
        let may_be_on_new = claim.unsure || state.new.is_some();
        match self.acquire_on(&self.new, &mut state.new, claim).await {
            Ok(None) => self.grant(claim, state).await.map(Attempt::Granted).map_err(Error::with_possible_effect),
            Ok(Some(contention)) => {
                if !claim.may_queue {
                    self.release_old(claim, &state).await?;
                } else if self.is_deadlocked(claim).await {
                    return Err(deadlock());
                }
                Ok(refusal(claim, &state, contention))
            }
            // This leaves the core nothing to clean up on a service that is down.
            Err(error) if error.had_no_effect() && !may_be_on_new => {
                self.release_old(claim, &state).await.and(Err(error))
            }
            Err(error) => Err(error.with_possible_effect()),
        }
    }

    /// Acquires the lock on one service, or extends it if the claim has it. Returns `None` if the claim now has it.
    async fn acquire_on(
        &self,
        service: &Service,
        side: &mut Option<Side>,
        claim: &Claim,
    ) -> Result<Option<Contention>> {
        // After an earlier request, the highest token may be the claim's own.
        let above = || service.highest_tokens.get(&claim.name).filter(|_| !claim.unsure);
        let side = side.get_or_insert_with(|| Side { above: above(), ..Side::default() });
        let was_granted = claim.token.is_some();
        let claim = side.claim(claim, &self.id);
        if side.token.is_some() {
            match service.call(|backend| backend.extend(&claim)).await? {
                Extension::Extended { place, .. } => side.place = place,
                Extension::Lost if was_granted => return Ok(Some(Contention::default())),
                Extension::Lost => return Err(lost_early()),
            }
            return Ok(None);
        }
        match service.call(|backend| claim.try_acquire_on(backend)).await? {
            Attempt::Granted(grant) => {
                service.highest_tokens.record(&claim.name, grant.token);
                side.token = Some(grant.token);
                side.place = grant.place;
                Ok(None)
            }
            Attempt::Contended(contention) => {
                side.place.clone_from(&contention.place);
                Ok(Some(contention))
            }
        }
    }

    /// Returns whether a holder on the new service waits for the old one's lock, which this claim has.
    async fn is_deadlocked(&self, claim: &Claim) -> bool {
        let holders = self.new.call(|backend| backend.holders(&claim.name));
        let queue = self.old.call(|backend| backend.queued_claims(&claim.name));
        try_join(holders, queue).await.is_ok_and(|(holders, queue)| {
            let mut conflicting = holders.iter().filter(|holder| holder.mode.conflicts_with(claim.mode));
            conflicting.any(|holder| queue.iter().any(|queued| queued.owner == holder.owner))
        })
    }

    /// Chooses the token of a claim that both services have granted.
    async fn grant(&self, claim: &Claim, state: State) -> Result<Grant> {
        let record = self.id.record(self.raise_watermark(&self.id.name, 0).await?);
        let [active, _] = record.active_first([&state.old, &state.new]);
        let token = match claim.token {
            Some(first) => first,
            None => {
                record.token(active.as_ref().and_then(|side| side.token).expect("both services have granted it"))?
            }
        };
        token.check_rise(claim.above)?;
        match self.extend(claim, state).await? {
            Extension::Extended { ttl, place } => Ok(Grant { token, ttl, place }),
            Extension::Lost => Err(lost_early()),
        }
    }

    /// Returns as soon as either grant is known to be lost, even if the other service is unresponsive.
    pub(super) async fn extend(&self, claim: &Claim, state: State) -> Result<Extension> {
        let extend = async |service: &Service, side: Option<Side>| {
            let side = side.unwrap_or_default();
            let claim = side.claim(claim, &self.id);
            match service.call(|backend| backend.extend(&claim)).await {
                Ok(Extension::Extended { ttl, place }) => Ok(Ok((ttl, Side { place, ..side }))),
                Ok(Extension::Lost) => Err(Extension::Lost),
                Err(error) => Ok(Err(error)),
            }
        };
        match try_join(extend(&self.old, state.old), extend(&self.new, state.new)).await {
            Ok((old, new)) => {
                let [(old_ttl, old), (new_ttl, new)] = combine(old, new)?;
                Ok(Extension::extended_at(old_ttl.min(new_ttl), State { old: Some(old), new: Some(new) }.to_place()))
            }
            Err(lost) => Ok(lost),
        }
    }

    /// Releases concurrently, so that a service that is down does not delay the other.
    pub(super) async fn release(&self, claim: &Claim) -> Result<Release> {
        let state = State::of(claim);
        if state.old.is_some() && state.new.is_none() && !claim.unsure {
            return self.release_old(claim, &state).await;
        }
        let [old, new] = state.claims(claim, &self.id);
        let old = self.old.call(|backend| backend.release(&old));
        let new = self.new.call(|backend| backend.release(&new));
        let (old, new) = join(old, new).await;
        let both = combine(old, new)?;
        Ok(if both == [Release::Released; 2] { Release::Released } else { Release::NotHeld })
    }

    async fn release_old(&self, claim: &Claim, state: &State) -> Result<Release> {
        let [old, _] = state.claims(claim, &self.id);
        self.old.call(|backend| backend.release(&old)).await.map_err(Error::with_possible_effect)
    }
}

/// The token of a refusal is dropped, since it may be from the inactive service.
fn refusal(claim: &Claim, state: &State, contention: Contention) -> Attempt {
    let place = claim.may_queue.then(|| state.to_place());
    Attempt::Contended(Contention { retry_after: contention.retry_after, token: None, place })
}

/// Of two errors, it returns one that leads to a retry.
fn combine<T>(old: Result<T>, new: Result<T>) -> Result<[T; 2]> {
    match (old, new) {
        (Ok(old), Ok(new)) => Ok([old, new]),
        (Err(old), Err(new)) => {
            let had_no_effect = old.had_no_effect() && new.had_no_effect();
            let error = if old.is_retryable() { old } else { new };
            Err(if had_no_effect { error } else { error.with_possible_effect() })
        }
        (Err(error), Ok(_)) | (Ok(_), Err(error)) => Err(error.with_possible_effect()),
    }
}

fn deadlock() -> Error {
    let message = "deadlock with a client that has url and migrate_to swapped; give all clients one configuration";
    Error::new(ErrorKind::Unavailable, message)
}

fn lost_early() -> Error {
    Error::new(ErrorKind::Unavailable, "the lock was lost on one service before both had confirmed it")
}
