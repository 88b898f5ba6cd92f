//! The safety checks: what must never happen, no matter which faults occur.
//!
//! Only a lease that was force-released is exempt from these checks. If the clients have a takeover delay, even a
//! force-released lease must not overlap another lease.
use std::sync::Arc;
use std::time::Duration;

use lock_core::unstable::is_ticket_lock;
use lock_core::{Claim, Lease, LeaseState, LockName};

use crate::ledger::{ClaimRecord, LeaseRecord, Ledger};
use crate::plan::Plan;
use crate::scenario::{Kind, NEW_SERVICE, Queue};
use crate::seed::Family;
use crate::world::{World, check};

/// No workload needs this many requests. Without the limit, a busy loop would keep the paused clock from advancing.
const MAX_REQUESTS: usize = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Acquire,
    Extend,
    Release,
}

/// Checks a request for the claim `number` as the client sends it.
pub(crate) fn check_request(world: &World, service: usize, number: usize, request: Request, claim: &Claim) {
    let name = claim.name.as_str();
    let ledger = &mut *world.ledger();
    ledger.requests += 1;
    ledger.claims[number].last_request_at = world.now();
    check!(world, name, ledger.requests <= MAX_REQUESTS, "the clients are in a busy loop");
    let record = &ledger.claims[number];
    // A bearer has no place for the grants of its ticket, and learns from an extension whether they were released.
    if request == Request::Extend && world.scenario.family == Family::Tickets {
        return;
    }
    if request != Request::Release {
        let was_released = record.stored[service].release_sent_at.is_some();
        check!(world, name, !was_released, "claim {number} sends {request:?} after its release");
        let lacks_place = world.scenario.services[service].queue == Queue::ByPlace && claim.place.is_none();
        let is_incomplete = request == Request::Extend && (claim.token.is_none() || lacks_place);
        check!(world, name, !is_incomplete, "claim {number} is extended without its token or place");
        return;
    }
    check!(world, name, record.held_lease().is_none(), "claim {number} is released while its lease is valid");
    check_body_has_ended(world, ledger, number);
    check_min_hold(world, ledger, number);
    ledger.claims[number].stored[service].release_sent_at.get_or_insert(world.now());
}

/// Checks that a client does not release claim `number` while a body runs under it, unless its lease is lost.
fn check_body_has_ended(world: &World, ledger: &Ledger, number: usize) {
    let record = &ledger.claims[number];
    let Some(lease) = record.lease.as_ref().and_then(|received| received.lease.upgrade()) else { return };
    let is_running = record.operation.is_some_and(|operation| ledger.operations[operation].is_body_running);
    let is_in_use = is_running && lease.state() != LeaseState::Lost;
    check!(world, record.name().as_str(), !is_in_use, "claim {number} is released while its body runs");
}

/// Checks that a client does not release claim `number` before `min_hold` has elapsed. This applies only if the client
/// was able to keep the lock for that long.
fn check_min_hold(world: &World, ledger: &Ledger, number: usize) {
    let record = &ledger.claims[number];
    let Some(lease) = record.lease.as_ref().and_then(|received| received.lease.upgrade()) else { return };
    let Some(plan) = ledger.plan_of(record) else { return };
    let Some(granted_at) = record.first_granted_at else { return };
    let client = &ledger.clients[record.client];
    let could_keep_lock = lease.state() == LeaseState::Released
        && plan.auto_extend
        && client.closed_at.is_none()
        && record.force_released_at.is_none()
        && world.is_healthy(client.host, granted_at);
    if could_keep_lock {
        let name = record.name().as_str();
        check!(world, name, world.now() >= granted_at + plan.min_hold, "claim {number} is released before min_hold");
    }
}

/// Checks a release that the backend has confirmed.
pub(crate) fn check_released(world: &World, service: usize, number: usize) {
    let record = &mut world.ledger().claims[number];
    let stored = &mut record.stored[service];
    stored.has_release_arrived = true;
    let remains = stored.exists(world.now()) || stored.blocks_until > world.now();
    check!(world, record.name().as_str(), !remains, "claim {number} is still stored after its release");
}

/// Checks a watch as the client starts it.
pub(crate) fn check_watch(world: &World, service: usize, claim: &Claim) {
    let ledger = world.ledger();
    if let Some(number) = ledger.number_of(claim.owner) {
        let record = &ledger.claims[number];
        // In a migration, an acquire that fails rolls back by releasing the lock at the old service. The client's core
        // does not know of that release yet, so it may still start a watch.
        let is_rollback = world.scenario.is_migration()
            && record.lease.is_none()
            && record.stored[NEW_SERVICE].release_sent_at.is_none();
        let was_released = record.stored[service].release_sent_at.is_some() && !is_rollback && !record.is_detached;
        check!(world, claim.name.as_str(), !was_released, "claim {number} starts a watch after its release");
    }
}

/// Checks and records a lease that `operation` has just received. Returns the number of its claim.
pub(crate) fn check_new_lease(world: &World, operation: usize, lease: &Arc<Lease>) -> usize {
    let name = lease.name().as_str();
    let token = lease.token();
    let ledger = &mut *world.ledger();
    let number = ledger.number_of(lease.owner()).expect("a lease needs a request");
    let plan = &ledger.operations[operation].plan;
    world.log(&[name], format_args!("op {operation}: holds {name} by claim {number}, token {token}"));
    check!(world, name, lease.is_held(), "op {operation} has received a lease that had ended");
    let record = &ledger.claims[number];
    let is_late = ledger.clients[record.client].drained_at.is_some_and(|at| record.first_granted_at > Some(at));
    check!(world, name, !is_late, "op {operation} has acquired {name} during a drain");
    check_mutual_exclusion(world, ledger, number, lease);
    // Each slot has only one holder, so checking that the slot is within the limit also bounds the number of permits.
    if plan.kind == Kind::Permit {
        let is_own_slot = |slot| slot < plan.permits && name.ends_with(&format!("/permit/{slot}"));
        check!(world, name, lease.slot().is_some_and(is_own_slot), "{name} is not one of {} permits", plan.permits);
    }
    check_local_order(world, ledger, operation, name);

    ledger.claims[number].lease = Some(LeaseRecord {
        lease: Arc::downgrade(lease),
        token,
        received_at: world.now(),
        needed_until: None,
        has_expired: false,
    });
    number
}

/// Checks that the new `lease` of claim `number` overlaps no conflicting lease, and that its token is higher than that
/// of every earlier conflicting lease.
fn check_mutual_exclusion(world: &World, ledger: &Ledger, number: usize, lease: &Lease) {
    let name = lease.name().as_str();
    let token = lease.token();
    if world.scenario.has_takeover_delays() {
        let other = ledger.claims.iter().position(|other| other.name() == lease.name() && other.held_lease().is_some());
        if let Some(other) = other {
            world.fail(Some(name), format!("claims {other} and {number} both hold {name}, despite the takeover delay"));
        }
    }

    if ledger.claims[number].force_released_at.is_some() {
        return;
    }
    for (other, record) in ledger.claims.iter().enumerate() {
        let Some(earlier) = &record.lease else { continue };
        if record.conflicts_with(lease.name(), lease.mode()) {
            check!(world, name, record.protected_lease().is_none(), "claims {other} and {number} both hold {name}");
            check!(world, name, token > earlier.token, "token {token} follows {} of claim {other}", earlier.token);
        }
    }
}

/// Checks that `operation`, which has acquired `name`, has not overtaken an earlier waiter of the same client.
fn check_local_order(world: &World, ledger: &Ledger, operation: usize, name: &str) {
    let current = &ledger.operations[operation];
    if !waits_in_order(&current.plan) {
        return;
    }
    for (number, earlier) in ledger.operations[..operation].iter().enumerate() {
        let is_in_same_queue = earlier.wait_ended_at.is_none()
            && earlier.client == current.client
            && earlier.plan.names == current.plan.names
            && earlier.plan.interruption.is_none()
            && waits_in_order(&earlier.plan);
        if !is_in_same_queue {
            continue;
        }
        // An operation that loses its grant during a takeover queues again.
        let has_restarted = world.scenario.has_takeover_delays() && ledger.last_grant_to(number).is_some();
        check!(world, name, has_restarted, "op {operation} has overtaken op {number} of the same client");
    }
}

fn waits_in_order(plan: &Plan) -> bool {
    plan.kind == Kind::Exclusive && !plan.wait.limit().is_zero()
}

/// Checks the deadline of a valid lease, and returns that deadline as a time on the world's clock. This is called
/// whenever the deadline has moved.
pub(crate) fn check_deadline(world: &World, number: usize, lease: &Lease) -> Duration {
    let name = lease.name().as_str();
    let deadline = world.now() + lease.remaining();
    let ledger = world.ledger();
    let record = &ledger.claims[number];
    let received = record.lease.as_ref().expect("the lease is recorded");
    check!(world, name, !received.has_expired, "the lease of claim {number} is valid again after it had expired");

    let plan = ledger.plan_of(record).expect("only operations receive leases");
    let length = deadline - received.received_at;
    check!(world, name, plan.max_hold.is_none_or(|max| length <= max), "claim {number} outlasts its max_hold");

    let may_be_extended = plan.auto_extend || plan.manual_extensions > 0;
    let longest = plan.ttl + world.scenario.clock_margin() * 2;
    check!(world, name, may_be_extended || length < longest, "claim {number} is extended without auto_extend");

    let limit = world.scenario.ttl_limit(ledger.clients[record.client].host);
    check!(world, name, lease.remaining() <= limit, "the lease of claim {number} exceeds its takeover delay");
    check_within_grant(world, number, record, lease);
    deadline
}

/// Checks that a valid lease ends before its grant can expire by any server's clock. Mutual exclusion follows from this
/// property, so the check runs whenever the lease or the grant has changed.
pub(crate) fn check_within_grant(world: &World, number: usize, record: &ClaimRecord, lease: &Lease) {
    let name = lease.name().as_str();
    let deadline = world.now() + lease.remaining();
    let expiry = record.stored.iter().filter_map(|stored| stored.granted_until).min().unwrap_or_default();
    // The lease must end first even if the service's clock runs 0.1 % faster.
    check!(
        world,
        name,
        deadline + lease.remaining() / 1000 < expiry || record.force_released_at.is_some(),
        "the lease of claim {number} is valid until {deadline:?}, and its grant expires at {expiry:?}"
    );
}

/// Marks the leases that will expire during a suspend or stall. The pause is about to begin, and lasts for `length`.
pub(crate) fn record_pause(world: &World, length: Duration) {
    for record in &mut world.ledger().claims {
        let expires = record.held_lease().is_some_and(|lease| lease.remaining() <= length);
        if let Some(lease) = &mut record.lease {
            lease.has_expired |= expires;
        }
    }
}

/// Checks that `close` has ended all leases of the client, and has reported each lock that still blocks other clients.
pub(crate) fn check_closed(world: &World, client: usize, reported: &[LockName]) {
    for (number, record) in world.ledger().claims.iter().enumerate().filter(|(_, record)| record.client == client) {
        let name = record.name().as_str();
        check!(world, name, record.held_lease().is_none(), "the lease of claim {number} is valid after close");
    }
    check_reported(world, client, reported);
}

/// Checks that `close` or `drain` has reported each of the client's locks that still blocks other clients.
pub(crate) fn check_reported(world: &World, client: usize, reported: &[LockName]) {
    let now = world.now();
    for (number, record) in world.ledger().claims.iter().enumerate().filter(|(_, record)| record.client == client) {
        let name = record.name().as_str();
        let remains = record.stored.iter().any(|stored| stored.exists(now)) && !record.had_late_request;
        // A detached lock stays held on purpose, and the locks of its ticket have no name that the application knows.
        let is_exempt = record.is_detached || is_ticket_lock(record.name());
        check!(
            world,
            name,
            !remains || is_exempt || reported.contains(record.name()),
            "claim {number} is not reported"
        );
    }
}
