//! Blocks new readers for a waiting writer.
//!
//! The intent has its own requests. So a proposal that only some servers grant leaves it in place, and a lock without
//! readers needs no other key or permission. Mutual exclusion does not depend on it, so errors are ignored.
use std::sync::Arc;

use lock_core::{Attempt, Claim, Place};

use crate::RedlockBackend;
use crate::instance::Instance;

/// Ends the place of a claim that may have an intent. It follows the place in the queue, if there is one.
const MARKER: &[u8] = b" intent";

pub(crate) fn has_intent(place: Option<&Place>) -> bool {
    place.is_some_and(|place| place.as_bytes().ends_with(MARKER))
}

pub(crate) fn is_queued(claim: &Claim) -> bool {
    claim.place.as_ref().is_some_and(|place| place.as_bytes() != MARKER)
}

/// Returns the place of a claim with an intent.
pub(crate) fn with_intent(in_queue: Option<&Place>) -> Place {
    Place::new([in_queue.map_or(&[][..], Place::as_bytes), MARKER].concat())
}

impl<I: Instance> RedlockBackend<I> {
    /// Sets or renews the intent of a writer that is refused, or deletes it after a grant.
    pub(crate) async fn update_intent(&self, claim: &Claim, attempt: &mut Attempt) {
        if let Attempt::Contended(contention) = attempt {
            contention.place = Some(with_intent(contention.place.as_ref()));
        }
        self.send_intent(claim, matches!(attempt, Attempt::Contended(_))).await;
    }

    pub(crate) async fn send_intent(&self, claim: &Claim, is_waiting: bool) {
        let claim = Arc::new(claim.clone());
        self.ask(
            |member| Arc::clone(&member.instance).set_intent(Arc::clone(&claim), is_waiting),
            |votes| self.poll(votes).is_carried(),
            |_| true,
        )
        .await;
    }
}
