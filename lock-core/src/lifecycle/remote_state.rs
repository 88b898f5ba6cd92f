//! What the service may store of a claim, and until when. This alone decides whether a claim needs a release.
use std::time::Duration;

use crate::clock::NEVER;
use crate::{Attempt, BootTime, Capabilities, Claim, Error, Extension, FencingToken, Order, Release, Result, TtlPer};

#[derive(Clone, Debug)]
pub(crate) struct RemoteState {
    pub(crate) claim: Claim,
    entry: Entry,
    is_acquiring: bool,
    pub(super) pending_extensions: u32,
    /// The longest TTL that an extension has requested since none was last pending.
    longest_pending: Duration,
    /// When the grants of all completed calls will have expired (rule 3 of the contract).
    expires_by: BootTime,
}

/// What the responses show the service to store.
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

    /// Returns when the claim expires without a release. A grant that belongs to a session lasts as long as that.
    pub(crate) fn expires_by(&self, capabilities: &Capabilities) -> BootTime {
        if capabilities.ttl_per == TtlPer::Claim { self.expires_by } else { NEVER }
    }

    /// Starts again, for a new owner ID. Returns the state of the old one if that needs a release.
    pub(super) fn replace(&mut self) -> Option<Self> {
        let old = if self.needs_release() { Some(self.clone()) } else { None };
        self.entry = Entry::None;
        self.claim.unsure = false;
        self.claim.token = None;
        self.claim.place = None;
        old
    }

    pub(super) fn on_acquire_sent(&mut self, highest_token: Option<FencingToken>) {
        // If the service may store this claim, the highest token may be its own, which another claim has seen.
        if !self.claim.unsure && self.claim.place.is_none() {
            self.claim.above = highest_token;
        }
        self.is_acquiring = true;
    }

    pub(super) fn on_acquire_response(&mut self, now: BootTime, limits: &Capabilities, response: &Result<Attempt>) {
        self.is_acquiring = false;
        let granted = if let Ok(Attempt::Granted(grant)) = response { grant.ttl } else { Duration::ZERO };
        self.raise_expiry(now, limits, granted);
        match response {
            Ok(Attempt::Granted(grant)) => {
                self.entry = Entry::Stored;
                self.claim.token = Some(grant.token);
                self.claim.place.clone_from(&grant.place);
            }
            Ok(Attempt::Contended(contention)) => {
                // A FIFO backend may find its entries by owner, and return no place.
                let is_queued = contention.place.is_some() || (self.claim.may_queue && limits.order == Order::Fifo);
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
        limits: &Capabilities,
        requested: Duration,
        response: &Result<Extension>,
    ) {
        self.pending_extensions -= 1;
        match response {
            // A backend that combines several services returns the shortest of their TTLs.
            Ok(Extension::Extended { ttl, .. }) => self.raise_expiry(now, limits, requested.max(*ttl)),
            Ok(Extension::Lost) => {}
            Err(error) => {
                self.raise_expiry(now, limits, if error.had_no_effect() { Duration::ZERO } else { requested });
                self.on_error(error);
            }
        }
    }

    /// Records that the pending requests will get no response.
    pub(super) fn on_cancelled(&mut self, now: BootTime, limits: &Capabilities) {
        self.pending_extensions = 0;
        self.claim.unsure = true;
        self.raise_expiry(now, limits, self.longest_pending);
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

    fn raise_expiry(&mut self, now: BootTime, limits: &Capabilities, ttl: Duration) {
        self.expires_by = self.expires_by.max(now + limits.longest_life(ttl.max(self.claim.ttl)));
    }
}
