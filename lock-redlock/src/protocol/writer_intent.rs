//! Blocks new readers for a waiting writer.
//!
//! The intent has its own requests. So a proposal that only some servers grant leaves it in place, and a lock without
//! readers needs no other key or permission. Mutual exclusion does not depend on it, so errors are ignored.
use std::sync::Arc;

use lock_core::{Attempt, Claim, Place};

use crate::broadcast::Servers;
use crate::instance::Instance;

/// Marks the place of a claim that may have an intent. It follows the place in the queue, if there is one.
const SUFFIX: &[u8] = b" intent";

pub(crate) fn has_intent(place: Option<&Place>) -> bool {
    place.is_some_and(|place| place.as_bytes().ends_with(SUFFIX))
}

pub(crate) fn is_queued(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes() != SUFFIX)
}

/// Sets or renews the intent of a rejected writer, or deletes it after a grant.
pub(crate) async fn update_intent<I: Instance>(servers: &Servers<I>, claim: &Claim, attempt: &mut Attempt) {
    if let Attempt::Contended(contention) = attempt {
        let in_queue = contention.place.as_ref().map_or(&[][..], Place::as_bytes);
        contention.place = Some(Place::new([in_queue, SUFFIX].concat()));
    }
    send_intent(servers, claim, matches!(attempt, Attempt::Contended(_))).await;
}

pub(crate) async fn send_intent<I: Instance>(servers: &Servers<I>, claim: &Claim, is_waiting: bool) {
    let claim = Arc::new(claim.clone());
    let request = |server: Arc<I>| server.set_intent(Arc::clone(&claim), is_waiting);
    servers.broadcast(request, |votes| servers.tally(votes).has_quorum(), |_| true).await;
}
