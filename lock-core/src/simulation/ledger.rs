//! What is true in a run: the tasks' operations, their leases, and what the services store. The checks compare these.
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::plan::Plan;
use super::scenario::Kind;
use crate::{Claim, FencingToken, Lease, LockName, Mode, OwnerId};

/// Records are never removed, and their indices are the numbers that a trace shows.
#[derive(Default)]
pub(super) struct Ledger {
    pub(super) clients: Vec<ClientRecord>,
    pub(super) operations: Vec<OperationRecord>,
    pub(super) claims: Vec<ClaimRecord>,
    /// Owner IDs are random, so nothing may depend on their values.
    by_owner: HashMap<OwnerId, usize>,
    /// The operation that has used up a period, by lock, kind of job and start of the period.
    pub(super) periods: HashMap<(&'static str, Kind, u64), usize>,
    pub(super) requests: usize,
}

pub(super) struct ClientRecord {
    pub(super) host: usize,
    pub(super) closed_at: Option<Duration>,
}

pub(super) struct OperationRecord {
    pub(super) plan: Plan,
    pub(super) client: usize,
    pub(super) started_at: Duration,
    /// When it received its first lease or its result, or was cancelled.
    pub(super) wait_ended_at: Option<Duration>,
    pub(super) ended_at: Option<Duration>,
}

pub(super) struct ClaimRecord {
    /// As of the latest request.
    pub(super) claim: Claim,
    pub(super) client: usize,
    /// `None` for the locks of a migration's operator.
    pub(super) operation: Option<usize>,
    /// By service.
    pub(super) stored: [Stored; 2],
    pub(super) lease: Option<LeaseRecord>,
    pub(super) first_granted_at: Option<Duration>,
    pub(super) force_released_at: Option<Duration>,
    pub(super) has_panicked: bool,
    /// Whether a release was rejected or has panicked. The claim can then only expire.
    pub(super) is_abandoned: bool,
    /// Whether a request took effect after its call had ended. The client cannot know when the claim expires then.
    pub(super) had_late_request: bool,
}

/// A claim at one service.
#[derive(Clone, Copy, Default)]
pub(super) struct Stored {
    /// `None` if it was never granted.
    pub(super) granted_until: Option<Duration>,
    pub(super) queued_until: Duration,
    pub(super) release_sent_at: Option<Duration>,
    pub(super) has_release_arrived: bool,
}

/// A lease that a task has received.
pub(super) struct LeaseRecord {
    pub(super) lease: Weak<Lease>,
    pub(super) token: FencingToken,
    pub(super) received_at: Duration,
    /// Set when the lease has ended: the time from which the service need not store its grant.
    pub(super) needed_until: Option<Duration>,
    /// Whether its deadline has passed during a pause, in which the holder may have seen it as lost.
    pub(super) has_expired: bool,
}

impl Ledger {
    /// Returns the number of `claim`, which is recorded with its first request.
    pub(super) fn register(&mut self, claim: &Claim, client: usize) -> usize {
        *self.by_owner.entry(claim.owner).or_insert_with(|| {
            let label = claim.about.label.as_deref().unwrap_or_default();
            self.claims.push(ClaimRecord {
                claim: claim.clone(),
                client,
                operation: label.rsplit_once('#').and_then(|(_, number)| number.parse().ok()),
                stored: Default::default(),
                lease: None,
                first_granted_at: None,
                force_released_at: None,
                has_panicked: false,
                is_abandoned: false,
                had_late_request: false,
            });
            self.claims.len() - 1
        })
    }

    pub(super) fn number_of(&self, owner: OwnerId) -> Option<usize> {
        self.by_owner.get(&owner).copied()
    }

    pub(super) fn plan_of(&self, claim: &ClaimRecord) -> Option<&Plan> {
        claim.operation.map(|operation| &self.operations[operation].plan)
    }

    /// Returns when the last grant of `name` has ended or will expire, or else when the last waiter has left.
    pub(super) fn busy_until(&self, name: &str) -> Duration {
        let claims = self.claims.iter().filter(|record| record.name().as_str() == name);
        let ends = claims.flat_map(|record| {
            record.stored.map(|stored| match (stored.granted_until, stored.release_sent_at) {
                // The other tasks of its client wait until the holder has noticed.
                (Some(_), None) if record.force_released_at.is_some() => Some(Duration::MAX),
                (granted_until, release_sent_at) => granted_until.max(release_sent_at),
            })
        });
        ends.max().flatten().unwrap_or_default()
    }
}

/// Returns the label by which the claims of an operation are recognized.
pub(super) fn label(operation: usize) -> String {
    format!("#{operation}")
}

impl ClaimRecord {
    pub(super) fn name(&self) -> &LockName {
        &self.claim.name
    }

    pub(super) fn conflicts_with(&self, name: &LockName, mode: Mode) -> bool {
        self.name() == name && self.claim.mode.conflicts_with(mode)
    }

    /// Returns the lease if its holder considers it valid.
    pub(super) fn held_lease(&self) -> Option<Arc<Lease>> {
        self.lease.as_ref()?.lease.upgrade().filter(|lease| lease.is_held())
    }

    /// Like [`held_lease`](Self::held_lease), unless a force-release has voided its guarantees.
    pub(super) fn protected_lease(&self) -> Option<Arc<Lease>> {
        self.held_lease().filter(|_| self.force_released_at.is_none())
    }
}

impl Stored {
    pub(super) fn is_granted(&self, now: Duration) -> bool {
        self.granted_until.is_some_and(|until| until > now)
    }

    pub(super) fn exists(&self, now: Duration) -> bool {
        self.is_granted(now) || self.queued_until > now
    }

    pub(super) fn end_grant(&mut self, now: Duration) {
        self.granted_until = self.granted_until.map(|until| until.min(now));
    }
}
