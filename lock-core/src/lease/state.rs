//! The mutable part of a lease, and the state that follows from it at a given time.
use std::time::Duration;

use super::validity::Validity;
use crate::telemetry::Hold;
use crate::{BootTime, Error, LossReason, Release, Result};

/// What changes while a lock is held.
pub(super) struct Progress {
    pub(super) deadline: BootTime,
    pub(super) ttl: Duration,
    /// The TTL that was requested first, or a longer one that the service has granted since.
    pub(super) longest_ttl: Duration,
    /// When `max_hold` expires.
    pub(super) limit: BootTime,
    /// The error of the last failed extension, unless an extension has succeeded since.
    pub(super) last_failure: Option<Error>,
    pub(super) was_risk_logged: bool,
    /// Whether the caller has received the guard.
    pub(super) was_received: bool,
    /// Records the hold in the metrics. It is set from the moment that the caller receives the guard until the lease
    /// ends.
    pub(super) hold: Option<Hold>,
    pub(super) end: Option<End>,
    /// The response to the last release request.
    pub(super) release: Option<Result<Release>>,
    /// Whether the holder's release found that the service had lost the grant.
    pub(super) was_gone: bool,
}

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LeaseState {
    /// The lock is held.
    Held,
    /// The lock is held, but an extension has failed and less than half of the TTL remains. The holder should finish or
    /// stop its work.
    AtRisk,
    /// The lease ended before its holder released it. This state is final.
    Lost,
    /// The holder has released or detached the lock, or the release is in progress.
    Released,
}

/// How a lease ended. Only the first end counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Released,
    /// The grant has passed to a ticket.
    Detached,
    Lost(LossReason),
}

impl End {
    pub(super) fn loss(self) -> Option<LossReason> {
        match self {
            Self::Released | Self::Detached => None,
            Self::Lost(reason) => Some(reason),
        }
    }
}

impl Progress {
    pub(super) fn new(validity: Validity, requested_ttl: Duration) -> Self {
        Self {
            deadline: validity.deadline,
            ttl: validity.ttl,
            longest_ttl: requested_ttl.max(validity.ttl),
            limit: validity.limit,
            last_failure: None,
            was_risk_logged: false,
            was_received: false,
            hold: None,
            end: None,
            release: None,
            was_gone: false,
        }
    }

    /// Returns why the lease is lost, if it is. A lease is lost from its deadline on, even if `end` has not been set
    /// yet.
    pub(super) fn loss(&self, now: BootTime) -> Option<LossReason> {
        match self.end {
            Some(end) => end.loss(),
            None if now < self.deadline => None,
            None if self.limit == self.deadline => Some(LossReason::MaxHold),
            None => Some(LossReason::Expired),
        }
    }

    pub(super) fn state(&self, now: BootTime) -> LeaseState {
        if self.loss(now).is_some() {
            LeaseState::Lost
        } else if self.end.is_some() {
            LeaseState::Released
        } else if self.last_failure.is_some() && self.deadline.since(now) < self.ttl / 2 {
            LeaseState::AtRisk
        } else {
            LeaseState::Held
        }
    }
}
