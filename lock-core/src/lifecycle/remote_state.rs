//! Tracks what the service may store for a claim, and until when. Only this module decides whether a claim needs a
//! release.
use std::time::Duration;

use crate::clock::NEVER;
use crate::{Attempt, BootTime, Capabilities, Claim, Error, Extension, FencingToken, Order, Release, Result, TtlPer};

#[derive(Clone, Debug)]
pub(crate) struct RemoteState {
    pub(crate) claim: Claim,
    entry: Entry,
    is_acquiring: bool,
    pub(super) pending_extensions: u32,
    /// The longest TTL that any extension has requested since `pending_extensions` was last zero.
    longest_pending: Duration,
    /// The time by which the grants of all completed calls will have expired (rule 3 of the backend contract).
    expires_by: BootTime,
}

/// What the service stores for the claim, according to its responses.
#[derive(Clone, Copy, Debug)]
enum Entry {
    None,
    /// A grant, or a place in the service's queue.
    Stored,
    /// The service has confirmed the release, which also covers every earlier request.
    Released,
}

impl RemoteState {
    pub(super) fn new(claim: Claim) -> Self {
        Self {
            claim,
            entry: Entry::None,
            is_acquiring: false,
            pending_extensions: 0,
            longest_pending: Duration::ZERO,
            expires_by: BootTime::from_boot(Duration::ZERO),
        }
    }

    pub(crate) fn needs_release(&self) -> bool {
        match self.entry {
            Entry::None => self.is_acquiring || self.claim.unsure,
            Entry::Stored => true,
            Entry::Released => false,
        }
    }

    /// Returns whether a response has shown a grant or a place in the service's queue.
    pub(super) fn is_stored(&self) -> bool {
        matches!(self.entry, Entry::Stored)
    }

    /// Returns the time by which the claim expires if it is not released. That is `NEVER` if grants belong to a
    /// session, since such a grant lasts as long as its session.
    pub(crate) fn expires_by(&self, capabilities: &Capabilities) -> BootTime {
        if capabilities.ttl_per == TtlPer::Claim { self.expires_by } else { NEVER }
    }

    /// Resets the state for a new owner ID. Returns the state of the old owner ID if that ID needs a release.
    pub(super) fn replace(&mut self) -> Option<Self> {
        let old = if self.needs_release() { Some(self.clone()) } else { None };
        self.entry = Entry::None;
        self.claim.unsure = false;
        self.claim.token = None;
        self.claim.place = None;
        old
    }

    pub(super) fn on_acquire_sent(&mut self, highest_token: Option<FencingToken>) {
        // Raise the lower bound for the token only if the service stores nothing for this claim. Otherwise the highest
        // token may be this claim's own, which another claim of the client has seen.
        if !self.claim.unsure && self.claim.place.is_none() {
            self.claim.above = highest_token;
        }
        self.is_acquiring = true;
    }

    pub(super) fn on_acquire_response(
        &mut self,
        now: BootTime,
        capabilities: &Capabilities,
        response: &Result<Attempt>,
    ) {
        self.is_acquiring = false;
        let granted_ttl = if let Ok(Attempt::Granted(grant)) = response { grant.ttl } else { Duration::ZERO };
        self.raise_expiry(now, capabilities, granted_ttl);
        match response {
            Ok(Attempt::Granted(grant)) => {
                self.entry = Entry::Stored;
                self.claim.token = Some(grant.token);
                self.claim.place.clone_from(&grant.place);
            }
            Ok(Attempt::Contended(contention)) => {
                // A FIFO backend may queue the claim without returning a place, if it finds its entries by owner.
                let may_be_queued_by_owner = self.claim.may_queue && capabilities.order == Order::Fifo;
                let is_queued = contention.place.is_some() || may_be_queued_by_owner;
                self.entry = if is_queued { Entry::Stored } else { Entry::None };
                self.claim.place.clone_from(&contention.place);
            }
            Err(error) => self.on_error(error),
        }
    }

    pub(super) fn on_extend_sent(&mut self, ttl: Duration) {
        self.longest_pending = if self.pending_extensions > 0 { ttl.max(self.longest_pending) } else { ttl };
        self.pending_extensions += 1;
    }

    pub(super) fn on_extend_response(
        &mut self,
        now: BootTime,
        capabilities: &Capabilities,
        requested: Duration,
        response: &Result<Extension>,
    ) {
        self.pending_extensions -= 1;
        match response {
            // A backend that combines several services returns the shortest of their TTLs. One of those services may
            // therefore keep the grant for the whole requested TTL.
            Ok(Extension::Extended { ttl, .. }) => self.raise_expiry(now, capabilities, requested.max(*ttl)),
            // Such a backend also reports a loss on one service, while another one has extended its grant.
            Ok(Extension::Lost) => self.raise_expiry(now, capabilities, requested),
            Err(error) => {
                self.raise_expiry(now, capabilities, if error.had_no_effect() { Duration::ZERO } else { requested });
                self.on_error(error);
            }
        }
    }

    /// Records that the pending requests will get no response.
    pub(super) fn on_cancelled(&mut self, now: BootTime, capabilities: &Capabilities) {
        self.pending_extensions = 0;
        self.claim.unsure = true;
        self.raise_expiry(now, capabilities, self.longest_pending);
    }

    pub(super) fn on_release_response(&mut self, response: &Result<Release>) {
        match response {
            Ok(_) => self.entry = Entry::Released,
            Err(error) => self.on_error(error),
        }
    }

    fn on_error(&mut self, error: &Error) {
        self.claim.unsure |= !error.had_no_effect();
    }

    /// Records that the service may keep a grant of this claim for `ttl` from `now`.
    pub(crate) fn raise_expiry(&mut self, now: BootTime, capabilities: &Capabilities, ttl: Duration) {
        self.expires_by = self.expires_by.max(now + capabilities.longest_life(ttl.max(self.claim.ttl)));
    }
}
