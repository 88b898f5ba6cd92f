//! Acquires, extends and releases a lock on both services.
//!
//! A client acquires the old service's lock and then the new one's, in this order in every phase. It then reads the
//! record, and confirms both grants. The confirmation proves that no other client has held the lock since that read, so
//! every later holder reads the same record or a newer one. A model in `tests/models` checks this.
//!
//! After any error, the lock's keeper replaces the claim with a new one, which starts again at the old service.
//! Otherwise a claim could keep the new service's lock while it waits for the old service's lock, and deadlock with
//! another claim.
//!
//! A client whose two URLs are swapped does acquire the locks in that opposite order. The correctly configured client
//! detects the resulting deadlock, and releases its lock.
use std::time::Duration;

use futures_util::future::{join, try_join};

use super::claim_state::{ServiceState, State};
use super::holders::owners;
use super::pair::{Pair, Side};
use super::services::{Service, Services};
use crate::{Attempt, Claim, Contention, Error, ErrorKind, Extension, Grant, Release, Result};

/// The result of an acquire request on one service.
enum Step {
    Held,
    Contended(Contention),
}

/// The result of a successful extension on one service.
struct Extended {
    ttl: Duration,
    state: ServiceState,
}

/// A service has responded that the claim no longer holds the lock.
struct GrantLost;

impl Services {
    pub(super) async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let mut state = State::of(claim);
        if let Step::Contended(contention) = self.acquire_on(&self.old, &mut state.old, claim).await? {
            // Probe the new service by reading the record. Otherwise its outage would go unnoticed while the lock is
            // held, and would look like contention.
            let probe = self.new.raise_watermark(&self.id.name, 0).await;
            probe.map_err(|error| if claim.may_queue { error.with_possible_effect() } else { error })?;
            return Ok(refusal(claim, &state, contention));
        }
        let may_be_on_new = claim.unsure || state.new.is_some();
        match self.acquire_on(&self.new, &mut state.new, claim).await {
            Ok(Step::Held) => self.grant(claim, state).await.map(Attempt::Granted).map_err(Error::with_possible_effect),
            Ok(Step::Contended(contention)) => {
                if !claim.may_queue {
                    self.release_old(claim, &state).await?;
                } else if self.is_deadlocked(claim).await {
                    return Err(deadlock());
                }
                Ok(refusal(claim, &state, contention))
            }
            // The claim is certainly not on the new service. Release it on the old one, and return the error as having
            // had no effect, so that the keeper does not try to clean up on a service that is down.
            Err(error) if error.had_no_effect() && !may_be_on_new => {
                self.release_old(claim, &state).await?;
                Err(error)
            }
            Err(error) => Err(error.with_possible_effect()),
        }
    }

    /// Acquires the lock on one service, or extends it if the claim already holds it there.
    async fn acquire_on(&self, service: &Service, state: &mut Option<ServiceState>, claim: &Claim) -> Result<Step> {
        let state = state.get_or_insert_with(|| {
            let highest = service.highest_tokens.get(&claim.name);
            // A new grant must have a token above the highest one seen. But if an earlier request of this claim may
            // have taken effect, the highest token may be the claim's own, so require nothing then.
            let above = if claim.unsure { None } else { highest };
            ServiceState { above, ..ServiceState::default() }
        });
        let was_granted = claim.token.is_some();
        let claim = state.claim(claim, &self.id);
        if state.token.is_some() {
            return match service.call(|backend| backend.extend(&claim)).await? {
                Extension::Extended { place, .. } => {
                    state.place = place;
                    Ok(Step::Held)
                }
                Extension::Lost if was_granted => Ok(Step::Contended(Contention::default())),
                Extension::Lost => Err(lost_early()),
            };
        }
        match service.call(|backend| claim.try_acquire_on(backend)).await? {
            Attempt::Granted(grant) => {
                if !claim.is_health_check() {
                    service.highest_tokens.record(&claim.name, grant.token);
                }
                state.token = Some(grant.token);
                state.place = grant.place;
                Ok(Step::Held)
            }
            Attempt::Contended(contention) => {
                state.place.clone_from(&contention.place);
                Ok(Step::Contended(contention))
            }
        }
    }

    /// Returns whether a holder on the new service waits for the lock on the old service, which this claim holds.
    async fn is_deadlocked(&self, claim: &Claim) -> bool {
        let holders = self.new.call(|backend| backend.holders(&claim.name));
        let queue = self.old.call(|backend| backend.queued_claims(&claim.name));
        let Ok((holders, queue)) = try_join(holders, queue).await else { return false };
        let queued = owners(&queue);
        let mut conflicting = holders.iter().filter(|holder| holder.mode.conflicts_with(claim.mode));
        conflicting.any(|holder| queued.contains(&holder.owner))
    }

    /// Chooses the token of a claim that both services have granted, and then confirms both grants by an extension.
    async fn grant(&self, claim: &Claim, state: State) -> Result<Grant> {
        let record = if claim.is_health_check() {
            // A repair would copy the record of a rehearsal to the new service, and so make it permanent.
            self.read_record().await?
        } else {
            self.id.record(self.raise_watermark(&self.id.name, 0).await?)
        };
        let token_on_active = match record.active() {
            Side::Old => state.old.as_ref().and_then(|old| old.token),
            Side::New => state.new.as_ref().and_then(|new| new.token),
        };
        let token = match claim.token {
            Some(already_chosen) => already_chosen,
            None => record.token(token_on_active.expect("both services have granted it"))?,
        };
        token.check_rise(claim.above)?;
        match self.extend(claim, state).await? {
            Extension::Extended { ttl, place } => Ok(Grant { token, ttl, place }),
            Extension::Lost => Err(lost_early()),
        }
    }

    /// Extends the grants on both services. Returns as soon as either grant is known to be lost, even if the other
    /// service is unresponsive.
    pub(super) async fn extend(&self, claim: &Claim, state: State) -> Result<Extension> {
        let old = self.extend_on(&self.old, state.old, claim);
        let new = self.extend_on(&self.new, state.new, claim);
        let (old, new) = match try_join(old, new).await {
            Ok(responses) => responses,
            Err(GrantLost) => return Ok(Extension::Lost),
        };
        let Pair { old, new } = combine(old, new)?;
        let state = State { old: Some(old.state), new: Some(new.state) };
        Ok(Extension::extended_at(old.ttl.min(new.ttl), state.to_place()))
    }

    /// Extends the grant on one service. The outer error means that the grant is lost, and the inner error means that
    /// the request failed. They are separate so that only a lost grant makes `try_join` cancel the request to the other
    /// service.
    async fn extend_on(
        &self,
        service: &Service,
        state: Option<ServiceState>,
        claim: &Claim,
    ) -> Result<Result<Extended>, GrantLost> {
        let state = state.unwrap_or_default();
        let claim = state.claim(claim, &self.id);
        let response = match service.call(|backend| backend.extend(&claim)).await {
            Ok(Extension::Lost) => return Err(GrantLost),
            Ok(Extension::Extended { ttl, place }) => Ok(Extended { ttl, state: ServiceState { place, ..state } }),
            Err(error) => Err(error),
        };
        Ok(response)
    }

    /// Releases the lock on both services concurrently, so that a service that is down does not delay the other.
    pub(super) async fn release(&self, claim: &Claim) -> Result<Release> {
        let state = State::of(claim);
        let is_only_on_old = state.old.is_some() && state.new.is_none() && !claim.unsure;
        if is_only_on_old {
            return self.release_old(claim, &state).await;
        }
        let Pair { old, new } = state.claims(claim, &self.id);
        let old = self.old.call(|backend| backend.release(&old));
        let new = self.new.call(|backend| backend.release(&new));
        let (old, new) = join(old, new).await;
        match combine(old, new)? {
            Pair { old: Release::Released, new: Release::Released } => Ok(Release::Released),
            _ => Ok(Release::NotHeld),
        }
    }

    async fn release_old(&self, claim: &Claim, state: &State) -> Result<Release> {
        let old = state.claims(claim, &self.id).old;
        self.old.call(|backend| backend.release(&old)).await.map_err(Error::with_possible_effect)
    }
}

/// Returns the response for a claim that one service has refused. It omits the token in `contention`, since that token
/// may be from the inactive service.
fn refusal(claim: &Claim, state: &State, contention: Contention) -> Attempt {
    let place = if claim.may_queue { Some(state.to_place()) } else { None };
    Attempt::Contended(Contention { retry_after: contention.retry_after, token: None, place })
}

/// Returns both values, or an error. If both are errors, it prefers a retryable one.
fn combine<T>(old: Result<T>, new: Result<T>) -> Result<Pair<T>> {
    match (old, new) {
        (Ok(old), Ok(new)) => Ok(Pair { old, new }),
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
