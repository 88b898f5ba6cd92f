//! What is true in a run: the tasks' operations, their leases, and what the services store. The checks compare these.
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use lock_core::{Claim, FencingToken, Lease, LockName, Mode, OwnerId};

use crate::plan::Plan;
use crate::scenario::Kind;

/// Records are never removed, and their indices are the numbers that a trace shows.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) clients: Vec<ClientRecord>,
    pub(crate) operations: Vec<OperationRecord>,
    pub(crate) claims: Vec<ClaimRecord>,
    /// Owner IDs are random, so nothing may depend on their values.
    by_owner: HashMap<OwnerId, usize>,
    /// The operation that has used up a period, by lock, kind of job and start of the period.
    pub(crate) periods: HashMap<(&'static str, Kind, u64), usize>,
    pub(crate) raises: Vec<Raise>,
    pub(crate) requests: usize,
}

/// A request to raise a watermark.
pub(crate) struct Raise {
    pub(crate) name: String,
    pub(crate) to: u64,
    /// The client's operation that holds the lock for this job. It is unknown if two think so, after a force-release.
    pub(crate) operation: Option<usize>,
    pub(crate) sent_at: Duration,
    pub(crate) confirmed_at: Option<Duration>,
}

pub(crate) struct ClientRecord {
    pub(crate) host: usize,
    pub(crate) closed_at: Option<Duration>,
}

pub(crate) struct OperationRecord {
    pub(crate) plan: Plan,
    pub(crate) client: usize,
    pub(crate) started_at: Duration,
    /// When it received its first lease or its result, or was cancelled.
    pub(crate) wait_ended_at: Option<Duration>,
    pub(crate) ended_at: Option<Duration>,
    /// The periods in which its job has started.
    pub(crate) periods: Vec<u64>,
}

pub(crate) struct ClaimRecord {
    /// As of the latest request.
    pub(crate) claim: Claim,
    pub(crate) client: usize,
    /// `None` for an order, and for the locks of a migration's operator.
    pub(crate) operation: Option<usize>,
    /// By service.
    pub(crate) stored: [Stored; 2],
    pub(crate) lease: Option<LeaseRecord>,
    pub(crate) first_request_at: Duration,
    pub(crate) last_request_at: Duration,
    pub(crate) first_granted_at: Option<Duration>,
    /// Whether a retry of its acquire was granted after its force-release.
    pub(crate) was_granted_again: bool,
    pub(crate) force_released_at: Option<Duration>,
    pub(crate) has_panicked: bool,
    /// Whether a release was rejected or has panicked. The claim can then only expire.
    pub(crate) is_abandoned: bool,
    /// Whether a request took effect after its call had ended. The client cannot know when the claim expires then.
    pub(crate) had_late_request: bool,
}

/// A claim at one service.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stored {
    /// By the fastest clock. `None` if it was never granted.
    pub(crate) granted_until: Option<Duration>,
    /// On a store, until when the slowest clock can show the grant as live.
    pub(crate) blocks_until: Duration,
    pub(crate) queued_until: Duration,
    pub(crate) release_sent_at: Option<Duration>,
    pub(crate) has_release_arrived: bool,
}

/// A lease that a task has received.
pub(crate) struct LeaseRecord {
    pub(crate) lease: Weak<Lease>,
    pub(crate) token: FencingToken,
    pub(crate) received_at: Duration,
    /// Set when the lease has ended: the time from which the service need not store its grant.
    pub(crate) needed_until: Option<Duration>,
    /// Whether its deadline has passed during a pause, in which the holder may have seen it as lost.
    pub(crate) has_expired: bool,
}

impl Ledger {
    /// Returns the number of `claim`, which is recorded with its first request.
    pub(crate) fn register(&mut self, claim: &Claim, client: usize, now: Duration) -> usize {
        *self.by_owner.entry(claim.owner).or_insert_with(|| {
            let label = claim.about.label.as_deref().unwrap_or_default();
            self.claims.push(ClaimRecord {
                claim: claim.clone(),
                client,
                operation: label.rsplit_once('#').and_then(|(_, number)| number.parse().ok()),
                stored: Default::default(),
                lease: None,
                first_request_at: now,
                last_request_at: Duration::ZERO,
                first_granted_at: None,
                was_granted_again: false,
                force_released_at: None,
                has_panicked: false,
                is_abandoned: false,
                had_late_request: false,
            });
            self.claims.len() - 1
        })
    }

    pub(crate) fn number_of(&self, owner: OwnerId) -> Option<usize> {
        self.by_owner.get(&owner).copied()
    }

    pub(crate) fn plan_of(&self, claim: &ClaimRecord) -> Option<&Plan> {
        claim.operation.map(|operation| &self.operations[operation].plan)
    }

    /// Returns when the last grant of `name` has ended or will expire, or else when the last waiter has left.
    pub(crate) fn busy_until(&self, name: &str) -> Duration {
        let claims = self.claims.iter().filter(|record| record.name().as_str() == name);
        claims.map(ClaimRecord::busy_until).max().unwrap_or_default()
    }

    /// Returns when `operation` was last granted a lock other than a semaphore's gate.
    pub(crate) fn last_grant_to(&self, operation: usize) -> Option<Duration> {
        let claims = self.claims.iter().filter(|claim| claim.operation == Some(operation));
        claims.filter(|claim| !claim.name().as_str().contains("/gate")).filter_map(|claim| claim.first_granted_at).max()
    }

    /// Returns the claims of other operations for the lock of `operation`.
    pub(crate) fn rivals(&self, operation: usize) -> impl Iterator<Item = &ClaimRecord> {
        let name = self.operations[operation].plan.names[0];
        self.claims.iter().filter(move |claim| claim.operation != Some(operation) && claim.name().as_str() == name)
    }
}

/// Returns the label by which the claims of an operation are recognized.
pub(crate) fn label(operation: usize) -> String {
    format!("#{operation}")
}

impl ClaimRecord {
    pub(crate) fn name(&self) -> &LockName {
        &self.claim.name
    }

    pub(crate) fn conflicts_with(&self, name: &LockName, mode: Mode) -> bool {
        self.name() == name && self.claim.mode.conflicts_with(mode)
    }

    pub(crate) fn has_sent_release(&self) -> bool {
        self.stored.iter().any(|stored| stored.release_sent_at.is_some())
    }

    pub(crate) fn record_grant(&mut self, now: Duration) {
        self.first_granted_at.get_or_insert(now);
        self.was_granted_again = self.force_released_at.is_some();
    }

    pub(crate) fn busy_until(&self) -> Duration {
        let [one, other] = self.stored.map(|stored| match (stored.granted_until, stored.release_sent_at) {
            // The other tasks of its client wait until the holder has noticed.
            (Some(_), None) if self.force_released_at.is_some() => Duration::MAX,
            (granted_until, release_sent_at) => {
                granted_until.max(release_sent_at).unwrap_or_default().max(stored.blocks_until)
            }
        });
        one.max(other)
    }

    /// Returns the lease if its holder considers it valid.
    pub(crate) fn held_lease(&self) -> Option<Arc<Lease>> {
        self.lease.as_ref()?.lease.upgrade().filter(|lease| lease.is_held())
    }

    /// Like [`held_lease`](Self::held_lease), unless a force-release has voided its guarantees.
    pub(crate) fn protected_lease(&self) -> Option<Arc<Lease>> {
        self.held_lease().filter(|_| self.force_released_at.is_none())
    }
}

impl Stored {
    pub(crate) fn is_granted(&self, now: Duration) -> bool {
        self.granted_until.is_some_and(|until| until > now)
    }

    pub(crate) fn exists(&self, now: Duration) -> bool {
        self.is_granted(now) || self.queued_until > now
    }

    pub(crate) fn end_grant(&mut self, now: Duration) {
        self.granted_until = self.granted_until.map(|until| until.min(now));
        self.blocks_until = self.blocks_until.min(now);
    }
}
