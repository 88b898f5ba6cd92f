//! The ground truth of a run: the tasks' operations, their leases, and what the services store. The checks compare
//! these records with each other.
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use lock_core::unstable::is_ticket_lock;
use lock_core::{Claim, FencingToken, Lease, LockName, Mode, OwnerId};

use crate::plan::Plan;
use crate::scenario::Kind;
use crate::takeover_time::RequestRecord;

/// The records of a run. None is ever removed, so a record's index identifies it. A trace shows that index as the
/// number of the client, operation or claim.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) clients: Vec<ClientRecord>,
    pub(crate) operations: Vec<OperationRecord>,
    pub(crate) claims: Vec<ClaimRecord>,
    /// The number of the claim with each owner ID. Owner IDs are random, so nothing may depend on their values.
    by_owner: HashMap<OwnerId, usize>,
    /// For each period, the operation whose run counts for it. No other operation may run that period.
    pub(crate) periods: HashMap<JobPeriod, usize>,
    pub(crate) raises: Vec<Raise>,
    pub(crate) requests: usize,
}

/// One period of one job.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct JobPeriod {
    pub(crate) lock: &'static str,
    pub(crate) kind: Kind,
    /// The start of the period, in seconds of Unix time.
    pub(crate) start: u64,
}

/// A request to raise a watermark.
pub(crate) struct Raise {
    pub(crate) name: String,
    pub(crate) to: u64,
    /// The operation that sent the request, which is identified as the client's operation that holds the job's lock.
    /// `None` if that is ambiguous: after a force-release, two operations can both consider themselves the holder.
    pub(crate) operation: Option<usize>,
    pub(crate) sent_at: Duration,
    pub(crate) confirmed_at: Option<Duration>,
}

#[derive(Default)]
pub(crate) struct ClientRecord {
    pub(crate) host: usize,
    pub(crate) closed_at: Option<Duration>,
    /// When the client began to drain. That explains a refused acquisition, but never a lost lease.
    pub(crate) drained_at: Option<Duration>,
    pub(crate) is_draining: bool,
    /// Whether the client's process has exited. No request of it reaches a service from then on.
    pub(crate) has_exited: bool,
    /// The locks whose takeover marks were open when the client last read them, each with the service's index.
    pub(crate) open_marks: HashSet<(LockName, usize)>,
    /// The requests of the kinds that a takeover waits for.
    pub(crate) timed_requests: Vec<RequestRecord>,
}

pub(crate) struct OperationRecord {
    pub(crate) plan: Plan,
    pub(crate) client: usize,
    pub(crate) started_at: Duration,
    /// When the operation received its first lease or its result, or was cancelled.
    pub(crate) wait_ended_at: Option<Duration>,
    pub(crate) ended_at: Option<Duration>,
    /// The periods in which the operation's job has started.
    pub(crate) periods: Vec<u64>,
    /// Whether the body that the operation has passed to `spawn` is running. It can outlast the operation.
    pub(crate) is_body_running: bool,
}

pub(crate) struct ClaimRecord {
    /// The claim as of its latest request.
    pub(crate) claim: Claim,
    pub(crate) client: usize,
    /// The operation that made the claim. `None` for the claims of the `orders` module, and for those of a migration's
    /// operator.
    pub(crate) operation: Option<usize>,
    /// The claim's state at each service.
    pub(crate) stored: [Stored; 2],
    pub(crate) lease: Option<LeaseRecord>,
    pub(crate) first_request_at: Duration,
    pub(crate) last_request_at: Duration,
    pub(crate) first_granted_at: Option<Duration>,
    /// Whether the claim was force-released, and then granted again when its acquire request was retried.
    pub(crate) was_granted_again: bool,
    pub(crate) force_released_at: Option<Duration>,
    pub(crate) has_panicked: bool,
    /// Whether a release was rejected or has panicked. The claim can then only expire.
    pub(crate) is_abandoned: bool,
    /// Whether a request took effect after its call had ended. In that case, the client cannot know when the claim
    /// expires.
    pub(crate) had_late_request: bool,
    /// Whether the grant has passed to a ticket, so that its client is no longer responsible for it.
    pub(crate) is_detached: bool,
}

/// A claim at one service.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stored {
    /// When the grant expires by the fastest server clock. `None` if the claim was never granted.
    pub(crate) granted_until: Option<Duration>,
    /// The time until which the slowest server clock can still show the grant as live. Only a store sets this.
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
    /// The time after which the service no longer needs to store the lease's grant. `None` until the lease has ended.
    pub(crate) needed_until: Option<Duration>,
    /// Whether the lease's deadline has passed during a suspend or stall. The holder may then have seen the lease as
    /// lost.
    pub(crate) has_expired: bool,
}

impl Ledger {
    /// Returns the number of `claim`. On the claim's first request, also adds a record for it.
    pub(crate) fn register(&mut self, claim: &Claim, client: usize, now: Duration) -> usize {
        if let Some(number) = self.number_of(claim.owner) {
            return number;
        }
        let number = self.claims.len();
        self.by_owner.insert(claim.owner, number);
        let label = claim.about.label.as_deref().unwrap_or_default();
        self.claims.push(ClaimRecord {
            claim: claim.clone(),
            client,
            operation: operation_in_label(label),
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
            is_detached: false,
        });
        number
    }

    pub(crate) fn number_of(&self, owner: OwnerId) -> Option<usize> {
        self.by_owner.get(&owner).copied()
    }

    /// Sorts lock names in a repeatable order. The names of a ticket's locks contain a random owner ID, so those follow
    /// the others, in the order of their first claims.
    pub(crate) fn sort(&self, names: &mut [LockName]) {
        names.sort_by_cached_key(|name| {
            let first_claim = || self.claims.iter().position(|record| record.name() == name);
            (if is_ticket_lock(name) { first_claim() } else { None }, name.clone())
        });
    }

    pub(crate) fn plan_of(&self, claim: &ClaimRecord) -> Option<&Plan> {
        claim.operation.map(|operation| &self.operations[operation].plan)
    }

    /// Returns the time until which the lock `name` is busy. That is when its last grant ended or will expire, or when
    /// its last waiter left, whichever is later.
    pub(crate) fn busy_until(&self, name: &str) -> Duration {
        let claims = self.claims.iter().filter(|record| record.name().as_str() == name);
        claims.map(ClaimRecord::busy_until).max().unwrap_or_default()
    }

    /// Returns when `operation` was last granted a lock other than a semaphore's gate.
    pub(crate) fn last_grant_to(&self, operation: usize) -> Option<Duration> {
        let claims = self.claims.iter().filter(|claim| claim.operation == Some(operation));
        claims.filter(|claim| !claim.name().as_str().contains("/gate")).filter_map(|claim| claim.first_granted_at).max()
    }

    /// Returns the claims that other operations have made for the same lock as `operation`.
    pub(crate) fn rivals(&self, operation: usize) -> impl Iterator<Item = &ClaimRecord> {
        let name = self.operations[operation].plan.name();
        self.claims.iter().filter(move |claim| claim.operation != Some(operation) && claim.name().as_str() == name)
    }
}

/// Returns the label by which the claims of an operation are recognized.
pub(crate) fn label(operation: usize) -> String {
    format!("#{operation}")
}

fn operation_in_label(label: &str) -> Option<usize> {
    let (_, number) = label.rsplit_once('#')?;
    number.parse().ok()
}

impl ClaimRecord {
    pub(crate) fn name(&self) -> &LockName {
        &self.claim.name
    }

    pub(crate) fn conflicts_with(&self, name: &LockName, mode: Mode) -> bool {
        self.name() == name && self.claim.mode.conflicts_with(mode)
    }

    /// Returns whether this is a claim on the marker or the bearer lock of the ticket of `owner`.
    pub(crate) fn belongs_to_ticket_of(&self, owner: OwnerId) -> bool {
        is_ticket_lock(self.name()) && self.name().as_str().contains(&owner.to_string())
    }

    pub(crate) fn is_marker(&self) -> bool {
        is_ticket_lock(self.name()) && !self.name().as_str().ends_with("/bearer")
    }

    pub(crate) fn has_sent_release(&self) -> bool {
        self.stored.iter().any(|stored| stored.release_sent_at.is_some())
    }

    pub(crate) fn record_grant(&mut self, now: Duration) {
        self.first_granted_at.get_or_insert(now);
        self.was_granted_again = self.force_released_at.is_some();
    }

    /// Returns the time until which this claim can make other claims wait.
    pub(crate) fn busy_until(&self) -> Duration {
        let mut latest = Duration::ZERO;
        for stored in &self.stored {
            let is_unreleased = stored.granted_until.is_some() && stored.release_sent_at.is_none();
            if is_unreleased && self.force_released_at.is_some() {
                // Other tasks of the same client wait until the holder notices the force-release, and that time is not
                // known yet.
                return Duration::MAX;
            }
            latest = latest
                .max(stored.granted_until.unwrap_or_default())
                .max(stored.release_sent_at.unwrap_or_default())
                .max(stored.blocks_until);
        }
        latest
    }

    /// Returns the lease if its holder considers it valid.
    pub(crate) fn held_lease(&self) -> Option<Arc<Lease>> {
        self.lease.as_ref()?.lease.upgrade().filter(|lease| lease.is_held())
    }

    /// Like [`held_lease`](Self::held_lease), but returns `None` after a force-release, which voids the lease's
    /// guarantees.
    pub(crate) fn protected_lease(&self) -> Option<Arc<Lease>> {
        let lease = self.held_lease()?;
        if self.force_released_at.is_some() { None } else { Some(lease) }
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
