//! Acquire, extend and release. Their logic is in `schema_v1.sql` and `execute_v2.sql`.
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, FencingToken, Grant, Place, Release, Result};

use crate::dispatcher::Dispatcher;
use crate::error::invalid_response;
use crate::operation::{Action, Operation, Outcome, Status};
use crate::parking::Parking;

/// Appended to a claim's place if its acquire request was resent. One copy of the request may still be in flight, so
/// the claim's release has to leave a tombstone that rejects that copy.
const RESENT: &str = " resent";

fn was_resent(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes().ends_with(RESENT.as_bytes()))
}

/// Returns the claim's new place, which records its ticket and whether its release needs a tombstone. A place has two
/// effects in lock-core: a claim that has a place is released, and its watch is restarted when the place changes.
fn place(claim: &Claim, outcome: &Outcome) -> Option<Place> {
    let ticket = outcome.ticket;
    if outcome.was_resent || was_resent(claim) {
        Some(Place::new(format!("{ticket}{RESENT}")))
    } else if ticket != 0 {
        Some(Place::new(ticket.to_string()))
    } else {
        None
    }
}

pub(crate) async fn acquire(dispatcher: &Dispatcher, parking: &Parking, claim: &Claim) -> Result<Attempt> {
    let exhausted = || Error::new(ErrorKind::Denied, format!("no fencing token above {} exists", FencingToken::MAX));
    if claim.above == Some(FencingToken::MAX) {
        return Err(exhausted());
    }
    let about = claim.about.to_string();
    let action = Action::Acquire { ttl: claim.ttl, may_queue: claim.may_queue, above: claim.above, about };
    let outcome = match parking.take_grant(claim) {
        Some(outcome) => outcome,
        None => dispatcher.execute(Operation::of(claim, action)).await?,
    };
    let place = place(claim, &outcome);
    match outcome.status {
        Status::Succeeded => {
            let mut grant = Grant::new(outcome.token.ok_or_else(invalid_response)?, outcome.remaining);
            grant.place = place;
            Ok(Attempt::Granted(grant))
        }
        Status::Refused => {
            let mut contention = Contention::new().with_retry_after(outcome.remaining);
            contention.token = outcome.token;
            contention.place = place;
            Ok(Attempt::Contended(contention))
        }
        Status::AlreadyReleased => {
            Err(Error::new(ErrorKind::Unexpected, "this claim was already released; retry with a new owner"))
        }
        Status::TokensExhausted => Err(exhausted()),
        Status::RowIsLocked => Err(invalid_response()),
    }
}

pub(crate) async fn extend(dispatcher: &Dispatcher, claim: &Claim) -> Result<Extension> {
    let outcome = dispatcher.extend(Operation::of(claim, Action::Extend { ttl: claim.ttl })).await?;
    if outcome.status != Status::Succeeded {
        return Ok(Extension::Lost);
    }
    match claim.place.clone() {
        Some(place) => Ok(Extension::extended_at(outcome.remaining, place)),
        None => Ok(Extension::extended(outcome.remaining)),
    }
}

pub(crate) async fn release(dispatcher: &Dispatcher, parking: &Parking, claim: &Claim) -> Result<Release> {
    let action =
        Action::Release { needs_tombstone: claim.unsure || was_resent(claim), rings_bell: parking.leave(claim) };
    let outcome = dispatcher.execute(Operation::of(claim, action)).await?;
    match release_result(&outcome) {
        // The error means that the first response was lost. That does not matter for a claim that was never granted the
        // lock.
        Err(_) if claim.token.is_none() => Ok(Release::NotHeld),
        result => result,
    }
}

/// Interprets the outcome of a release or force-release. If the request was resent and found no grant, the other copy
/// may have removed the grant. The result is then unknown, so this returns an error.
pub(crate) fn release_result(outcome: &Outcome) -> Result<Release> {
    match outcome.status {
        Status::Succeeded => Ok(Release::Released),
        _ if outcome.was_resent => {
            Err(Error::new(ErrorKind::Unavailable, "the release was resent, and the first response was lost"))
        }
        _ => Ok(Release::NotHeld),
    }
}
