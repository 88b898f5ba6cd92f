//! Manages the intent of a waiting writer: an entry on each server that blocks new readers.
//!
//! The intent is set and deleted by separate requests, not as a part of a proposal. That has two advantages. A proposal
//! that only some servers grant leaves the intent in place. And a lock without readers needs no additional key or
//! permission.
//!
//! Mutual exclusion does not depend on the intent, so errors are ignored.
use std::sync::Arc;

use lock_core::{Attempt, Claim, Place};

use crate::broadcast::Servers;
use crate::broadcast::responses::always_usable;
use crate::instance::Instance;

/// Ends the `Place` of a claim that may have an intent. If the claim is also queued, the suffix is appended to its
/// place in the queue. Otherwise the suffix is the whole place.
const SUFFIX: &[u8] = b" intent";

pub(crate) fn has_intent(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes().ends_with(SUFFIX))
}

pub(crate) fn is_queued(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes() != SUFFIX)
}

/// Sets or renews the writer's intent if `attempt` was rejected, and marks the place in `attempt` accordingly. Deletes
/// the intent if `attempt` was granted.
pub(crate) async fn update_intent<I: Instance>(servers: &Servers<I>, claim: &Claim, attempt: &mut Attempt) {
    if let Attempt::Contended(contention) = attempt {
        let in_queue = contention.place.as_ref().map(Place::as_bytes).unwrap_or_default();
        contention.place = Some(Place::new([in_queue, SUFFIX].concat()));
    }
    let is_waiting = matches!(attempt, Attempt::Contended(_));
    send_intent(servers, claim, is_waiting).await;
}

pub(crate) async fn delete_intent<I: Instance>(servers: &Servers<I>, claim: &Claim) {
    let is_waiting = false;
    send_intent(servers, claim, is_waiting).await;
}

async fn send_intent<I: Instance>(servers: &Servers<I>, claim: &Claim, is_waiting: bool) {
    let claim = Arc::new(claim.clone());
    let request = |server: Arc<I>| server.set_intent(Arc::clone(&claim), is_waiting);
    servers.broadcast(request, |votes| servers.tally(votes).has_quorum(), always_usable).await;
}
