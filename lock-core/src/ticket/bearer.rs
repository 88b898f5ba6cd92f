//! The backend calls of a resumed guard.
//!
//! Its keeper runs an ordinary claim with the name of the detached lock, so that errors, events and metrics have that
//! name. This module sends the claim's calls to the bearer lock instead, and adds those for the ticket's grants. The
//! keeper sees the ticket's fencing token, and the token of the bearer lock is kept in the claim's place.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{select, try_join3};

use super::grants::{extend, lock_claim, marker_claim, marker_name};
use super::value::Ticket;
use crate::{
    Attempt, Backend, Capabilities, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Lease,
    LockName, Place, Release, Result, Watching, report_progress,
};

/// The client that has resumed a ticket, or is waiting to.
#[derive(Debug)]
pub(crate) struct Bearer {
    pub(crate) ticket: Ticket,
    /// The name of the bearer lock.
    pub(crate) name: LockName,
    /// Whether the lock stays detached even if the guard is released.
    pub(crate) keeps_lock: bool,
    /// Set once no other bearer can be running, or can start.
    is_last: AtomicBool,
}

impl Bearer {
    pub(crate) fn new(ticket: &Ticket, client: &Capabilities) -> Self {
        // A ticket from another service should fail as a foreign ticket, even if this service rejects its TTL.
        let ttl = ticket.ttl.min(client.ttl_max).max(client.shortest_ttl());
        let name = Self::name_for(&marker_name(ticket.owner, ticket.token));
        Self { ticket: Ticket { ttl, ..ticket.clone() }, name, keeps_lock: false, is_last: AtomicBool::new(false) }
    }

    /// Returns the name of the bearer lock that belongs to a marker.
    pub(crate) fn name_for(marker: &LockName) -> LockName {
        LockName::new(format!("{marker}/bearer")).expect("the name is valid")
    }

    pub(crate) async fn try_acquire(&self, backend: &dyn Backend, claim: &Claim) -> Result<Attempt> {
        let grant = match backend.try_acquire(&self.own_claim(claim)).await? {
            Attempt::Granted(grant) => grant,
            Attempt::Contended(contention) => return Ok(Attempt::Contended(Contention { token: None, ..contention })),
        };
        let mut ttl = grant.ttl;
        // The marker comes first, so that an invalid ticket does not prolong the lock.
        for detached in [self.marker(claim), self.lock(claim)] {
            report_progress();
            let detached = Claim { lease_ttl: grant.ttl, ..detached };
            ttl = ttl.min(extend(backend, &detached).await.map_err(Error::with_possible_effect)?);
        }
        let place = join_place(Some(grant.token), grant.place.as_ref());
        Ok(Attempt::Granted(Grant::new(self.ticket.token, ttl).with_place(place)))
    }

    /// Extends all three grants. The lease lasts as long as the shortest of them.
    pub(crate) async fn extend(&self, backend: &dyn Backend, claim: &Claim) -> Result<Extension> {
        let own = self.own_claim(claim);
        let Claim { lease_ttl, is_last_retry, .. } = *claim;
        let marker = Claim { lease_ttl, is_last_retry, ..self.marker(claim) };
        let lock = Claim { lease_ttl, is_last_retry, ..self.lock(claim) };
        match try_join3(backend.extend(&own), extend(backend, &marker), extend(backend, &lock)).await {
            Ok((Extension::Extended { ttl, place }, marker_ttl, lock_ttl)) => {
                Ok(Extension::extended_at(ttl.min(marker_ttl).min(lock_ttl), join_place(own.token, place.as_ref())))
            }
            Ok((Extension::Lost, ..)) => Ok(Extension::Lost),
            Err(error) if error.kind() == ErrorKind::Lost => Ok(Extension::Lost),
            Err(error) => Err(error.with_possible_effect()),
        }
    }

    /// Returns whether the end of `lease` releases the detached lock, and not only the bearer lock.
    pub(crate) fn releases_lock(&self, lease: Option<&Lease>) -> bool {
        !self.keeps_lock && lease.is_some_and(Lease::was_given_up)
    }

    pub(crate) async fn release(&self, backend: &dyn Backend, claim: &Claim, lease: Option<&Lease>) -> Result<Release> {
        let mut own = self.own_claim(claim);
        if !self.releases_lock(lease) {
            return backend.release(&own).await;
        }
        let release_all = async {
            if !self.is_last.load(Ordering::Relaxed) {
                backend.release(&self.marker(claim)).await?;
                report_progress();
                confirm(backend, &mut own).await?;
                self.is_last.store(true, Ordering::Relaxed);
                report_progress();
            }
            let released = backend.release(&self.lock(claim)).await?;
            report_progress();
            backend.release(&own).await?;
            Ok(released)
        };
        release_all.await.map_err(Error::with_possible_effect)
    }

    pub(crate) async fn watch(&self, backend: &dyn Backend, claim: &Claim, what: Watching) {
        let own = self.own_claim(claim);
        if what == Watching::Grant {
            select(backend.watch(&own, what), backend.watch(&self.lock(claim), what)).await;
        } else {
            backend.watch(&own, what).await;
        }
    }

    /// Returns the claim on the bearer lock that the keeper's `claim` stands for.
    fn own_claim(&self, claim: &Claim) -> Claim {
        let mut own = Claim { name: self.name.clone(), ..claim.clone() };
        if claim.token.is_some()
            && let Some(joined) = &claim.place
            && let Some((token, place)) = joined.as_bytes().split_first_chunk()
        {
            own.token = FencingToken::new(u64::from_be_bytes(*token)).ok();
            own.place = if place.is_empty() { None } else { Some(Place::new(place)) };
        }
        own
    }

    fn lock(&self, claim: &Claim) -> Claim {
        lock_claim(&claim.name, &self.ticket, self.detached_ttl(claim))
    }

    fn marker(&self, claim: &Claim) -> Claim {
        marker_claim(&self.ticket, self.detached_ttl(claim))
    }

    /// Returns the ticket's TTL, unless the guard has been extended to a longer one.
    pub(crate) fn detached_ttl(&self, claim: &Claim) -> Duration {
        self.ticket.ttl.max(claim.ttl)
    }
}

/// Confirms that `own` holds the bearer lock. If its grant has expired during an outage, acquires the lock again.
async fn confirm(backend: &dyn Backend, own: &mut Claim) -> Result<()> {
    let single_attempt = Claim { may_queue: false, ..own.clone() };
    let Attempt::Granted(grant) = backend.try_acquire(&single_attempt).await? else {
        return Err(Error::new(ErrorKind::Unavailable, "another bearer is using the ticket"));
    };
    own.token = Some(grant.token);
    own.place = grant.place.or(single_attempt.place);
    Ok(())
}

/// Stores the token and the place of the bearer lock in one place.
fn join_place(token: Option<FencingToken>, place: Option<&Place>) -> Place {
    let token = token.map_or(0, FencingToken::as_u64).to_be_bytes();
    Place::new([&token, place.map(Place::as_bytes).unwrap_or_default()].concat())
}
