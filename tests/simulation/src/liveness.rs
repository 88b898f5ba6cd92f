//! The liveness checks: what must happen within a time limit. Most of them apply only if no fault explains a delay or a
//! failure.
use std::time::Duration;

use lock_core::internal::tolerated_outage;
use lock_core::{Error, ErrorKind, LossReason};

use crate::faults::Fault;
use crate::ledger::{ClaimRecord, Ledger, OperationRecord};
use crate::scenario::Kind;
use crate::seed::Family;
use crate::takeover_time;
use crate::world::{World, check};

/// How long a client may take to act on a notification. A client starts to watch a grant only after 100 ms.
const NOTIFICATION_TIME: Duration = Duration::from_millis(100);

/// The longest interval between two requests of a waiter.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The longest backoff of a periodic job, unless the service requests a longer one.
const JOB_BACKOFF: Duration = Duration::from_secs(2);

/// The length of a turn: how long lock-record reserves a free lock for waiters that do not respond.
const TURN: Duration = Duration::from_secs(3);

/// How long a semaphore's waiter may take to find a free slot. The slowest case is a slot that the waiter at the head
/// of the queue, which holds the semaphore's gate, does not try.
const SLOT_SEARCH_TIME: Duration = Duration::from_secs(7);

/// How long a client takes to notice a suspend.
const SUSPEND_DETECTION_TIME: Duration = Duration::from_millis(125);

/// Checks how and when the wait of operation `number` has ended. `has_lease` is `Ok(true)` if the wait ended with a
/// lease, `Ok(false)` if it ended without one, and `Err` if it failed.
pub(crate) fn check_wait(world: &World, number: usize, has_lease: Result<bool, &Error>) {
    let ledger = world.ledger();
    let operation = &ledger.operations[number];
    let name = operation.plan.name();
    let elapsed = world.now() - operation.started_at;
    check_deadline(world, &ledger, number, operation);

    let is_explained = match has_lease {
        Ok(true) => true,
        Ok(false) => may_report_contention(world, &ledger, operation),
        Err(error) => is_error_explained(world, &ledger, number, error),
    };
    check!(world, name, is_explained, "op {number} has ended after {elapsed:?} for no reason, with {has_lease:?}");
}

/// Checks that the wait of operation `number` has not lasted too long.
fn check_deadline(world: &World, ledger: &Ledger, number: usize, operation: &OperationRecord) {
    let OperationRecord { plan, started_at, .. } = operation;
    if plan.is_loop {
        // A loop has no deadline. `period_checks` checks each of its periods instead.
        return;
    }
    // No task runs during a pause, and a suspend also stops the timers. So the limit counts from the end of the pause.
    let since = match world.scenario.faults.last_pause(*started_at, world.now()) {
        Some(resumed_at) => resumed_at + SUSPEND_DETECTION_TIME,
        None => *started_at,
    };
    let elapsed = world.now().saturating_sub(since);
    let limit = longest_wait(world, ledger, operation);
    check!(world, plan.name(), elapsed <= limit, "op {number} has waited for {elapsed:?}, instead of {limit:?}");
}

/// Returns how long the wait of `operation` may have lasted.
fn longest_wait(world: &World, ledger: &Ledger, operation: &OperationRecord) -> Duration {
    let scenario = &world.scenario;
    let OperationRecord { plan, started_at, .. } = operation;
    // On a store, each response restarts the timeout of a slow call. That can prolong the call by up to one TTL.
    let is_store_slow = scenario.store().is_some() && world.has_faults_since(*started_at);
    let attempt_time = if is_store_slow { scenario.op_timeout + plan.ttl } else { scenario.op_timeout };
    let attempts = plan.permits.max(plan.names.len()) as u32;
    let wait = plan.wait.limit();
    let limit = if plan.kind.is_periodic() {
        // A job reads its record, and waits for its lock until its period ends. It then reads again, writes, and
        // confirms its grant. It retries each of these three for one TTL, and the last backoff can be another TTL.
        let retried_step = plan.ttl + plan.ttl.max(JOB_BACKOFF) + attempt_time;
        scenario.period_length() + attempt_time * 2 + retried_step * 3
    } else if wait.is_zero() {
        attempt_time * attempts
    } else {
        wait
    };
    // If a lock set fails, it waits briefly for the release of the locks that it has already acquired.
    let rollback = if plan.kind == Kind::Set { scenario.op_timeout / 10 } else { Duration::ZERO };
    let takeover = takeover_time::longest(world, ledger, operation);
    limit.saturating_add(rollback + takeover + plan.starved_time() + scenario.slack())
}

/// Returns whether `operation` may now report that the lock is contended. That means ending without a lease, and
/// without an error that blames the service.
fn may_report_contention(world: &World, ledger: &Ledger, operation: &OperationRecord) -> bool {
    if is_in_outage(world, ledger, operation) {
        return false;
    }
    let plan = &operation.plan;
    let has_timed_out = world.now() - operation.started_at >= plan.wait.limit();
    has_timed_out || plan.kind.is_periodic() || plan.kind == Kind::Election
}

/// Returns whether the wait of operation `number` has a reason to end now with `error`.
fn is_error_explained(world: &World, ledger: &Ledger, number: usize, error: &Error) -> bool {
    let scenario = &world.scenario;
    let operation = &ledger.operations[number];
    let plan = &operation.plan;
    let client = &ledger.clients[operation.client];
    let is_closed = client.closed_at.is_some();
    let was_disrupted = !world.is_healthy(client.host, operation.started_at);

    match error.kind() {
        ErrorKind::Timeout => may_report_contention(world, ledger, operation),
        ErrorKind::Closed => is_closed || client.drained_at.is_some() || was_disrupted,
        ErrorKind::Denied => error.to_string().contains("too many shared") || was_disrupted,
        ErrorKind::Unexpected => was_disrupted,
        ErrorKind::Lost => {
            if is_closed || plan.is_starved() || plan.limits_hold() || scenario.has_force_releases() {
                true
            } else if plan.kind == Kind::Set || plan.kind.is_periodic() {
                was_disrupted
            } else {
                // The client does not return a grant that arrives too late, so only a pause explains the loss.
                world.was_paused_since(operation.started_at)
            }
        }
        ErrorKind::Unavailable => {
            let wait = plan.wait.limit();
            let gave_up_early = world.now() - operation.started_at < wait;
            if gave_up_early && !plan.kind.is_periodic() {
                return false;
            }
            let may_end_before_first_response = !wait.is_zero() && wait <= scenario.slack();
            may_end_before_first_response
                || (scenario.is_migration() && scenario.has_force_releases())
                || is_interrupted_takeover(ledger, number, error)
                || was_disrupted
        }
        _ => false,
    }
}

fn is_interrupted_takeover(ledger: &Ledger, number: usize, error: &Error) -> bool {
    error.to_string().contains("the takeover was interrupted")
        && ledger.claims.iter().any(|claim| claim.operation == Some(number) && claim.force_released_at.is_some())
}

/// Returns whether the wait of `operation` is ending during an outage that its client must have noticed.
fn is_in_outage(world: &World, ledger: &Ledger, operation: &OperationRecord) -> bool {
    let scenario = &world.scenario;
    let now = world.now();
    let overdue_after = scenario.op_timeout / 10 + scenario.slack();
    let since = now.saturating_sub(scenario.recovery_time() + overdue_after);
    let is_held_locally = ledger.claims.iter().any(|record| {
        record.client == operation.client
            && record.name().as_str() == operation.plan.name()
            && record.first_granted_at.is_some()
            && record.stored.iter().all(|stored| stored.release_sent_at.is_none_or(|at| at >= since))
    });
    let mut episodes = scenario.faults.active(ledger.clients[operation.client].host, 0, now);
    let is_partitioned =
        episodes.any(|episode| episode.fault == Fault::Partition && episode.service.is_none() && episode.start < since);
    matches!(operation.plan.kind, Kind::Exclusive | Kind::Shared)
        && !operation.plan.is_starved()
        && !is_held_locally
        && now > operation.started_at + overdue_after * 2
        && !world.was_paused_since(since)
        && is_partitioned
}

/// Checks why and when the holder of claim `number` has lost its lease. The lease had the TTL `ttl`, and was valid
/// until `deadline`.
pub(crate) fn check_loss(world: &World, number: usize, reason: LossReason, ttl: Duration, deadline: Duration) {
    let now = world.now();
    let ledger = world.ledger();
    let record = &ledger.claims[number];
    let name = record.name().as_str();
    let plan = ledger.plan_of(record).expect("only operations receive leases");
    let client = &ledger.clients[record.client];
    let granted_at = record.first_granted_at.expect("a lease needs a grant");
    let is_explained = match reason {
        LossReason::Expired if plan.auto_extend && is_tolerated(world, client.host, ttl) => {
            let since = now.saturating_sub(ttl);
            let load = world.load();
            // An outage can leave time for only one attempt to extend, so a single conflict can cost the lease. The
            // conflict must be with another client: conflicts among a client's own writes do not explain a loss.
            let has_conflicted_after_fault = world.has_faults_since(since)
                && load.has_conflicted(client.host, since)
                && load.has_other_writer(name, record.client, since);
            // An acquire can be stuck behind a batch on a dead connection. Its grant can then arrive too late for the
            // client to extend it in time.
            let was_granted_late = world.scenario.store().is_some()
                && granted_at > since + ttl / 2
                && world.has_host_faults_since(client.host, since);
            now >= deadline && (has_conflicted_after_fault || was_granted_late || load.has_queued(client.host, since))
        }
        LossReason::Expired => now >= deadline,
        LossReason::Gone => record.force_released_at.is_some(),
        LossReason::MaxHold => plan.max_hold.is_some_and(|max_hold| now >= granted_at + max_hold),
        LossReason::Closed => client.closed_at.is_some(),
        LossReason::Abandoned => record.has_panicked,
        _ => false,
    };
    check!(world, name, is_explained, "the lease of claim {number} is lost for no reason: {reason:?}");

    let limit = match world.scenario.faults.last_pause(granted_at, now) {
        Some(resumed_at) => deadline.max(resumed_at) + SUSPEND_DETECTION_TIME,
        None => deadline,
    };
    let is_in_time = now <= limit + Duration::from_millis(2);
    check!(world, name, is_in_time, "claim {number} has learned only now that its lease expired at {deadline:?}");
}

/// Returns whether a holder has to survive the faults that affected `host` during the last `ttl`. It has to if they all
/// fit into one outage of the tolerated length.
fn is_tolerated(world: &World, host: usize, ttl: Duration) -> bool {
    let now = world.now();
    let recent = world.scenario.faults.between(now.saturating_sub(ttl), now);
    let episodes =
        Vec::from_iter(recent.filter(|episode| episode.affects(host) && !episode.fault.affects_only_watches()));
    let Some(start) = episodes.iter().map(|episode| episode.start).min() else { return true };
    let end = episodes.iter().map(|episode| episode.drained_at()).max().expect("there is an episode");
    let outage = end - start + world.scenario.call_time() * 2 + Duration::from_millis(4);
    outage <= tolerated_outage(ttl).min(ttl / 2)
}

/// Checks that nothing is overdue. The run calls this periodically.
pub(crate) fn check_progress(world: &World) {
    let ledger = world.ledger();
    for (number, record) in ledger.claims.iter().enumerate() {
        if record.stored.iter().any(|stored| stored.exists(world.now())) {
            check_cleanup(world, &ledger, number, record);
        }
        if let Some(force_released_at) = record.force_released_at {
            check_eviction(world, &ledger, number, force_released_at);
        }
    }
    for (number, operation) in ledger.operations.iter().enumerate() {
        let plan = &operation.plan;
        if operation.wait_ended_at.is_some() || !plan.kind.acquires() {
            continue;
        }
        // `check_wait` never sees a wait that ends by a cancellation.
        check_deadline(world, &ledger, number, operation);
        if !plan.is_starved() && !plan.is_loop {
            check_waiter(world, &ledger, number, operation);
            check_reservation(world, &ledger, number, operation);
        }
    }
}

/// Checks that a client removes a claim that no task needs, instead of leaving it to expire.
fn check_cleanup(world: &World, ledger: &Ledger, number: usize, record: &ClaimRecord) {
    let Some(operation) = record.operation.map(|operation| &ledger.operations[operation]) else { return };
    // The client stops retrying a release once the claim should have expired.
    let has_given_up = record.had_late_request
        && record.stored.iter().any(|stored| stored.release_sent_at.is_some() && !stored.has_release_arrived);
    let host = ledger.clients[record.client].host;
    let release_delay = if record.has_panicked {
        // After a panic, the release waits for the lease's deadline. A suspend stops the timer for that wait, so no
        // limit applies after a pause.
        if world.was_paused_since(operation.started_at) {
            return;
        }
        operation.plan.min_hold + world.scenario.longest_ttl()
    } else if world.is_healthy(host, operation.started_at) {
        Duration::ZERO
    } else {
        // The release waits briefly for an extension whose response was lost.
        world.scenario.op_timeout / 10
    };
    let takeover =
        if record.lease.is_some() { Duration::ZERO } else { takeover_time::longest(world, ledger, operation) };
    let since = world.now().saturating_sub(release_delay + takeover + world.scenario.slack());
    let is_overdue = needed_until(record, operation).is_some_and(|until| until < since)
        && !record.is_abandoned
        && !has_given_up
        && world.is_healthy(host, since);
    check!(world, record.name().as_str(), !is_overdue, "claim {number} is still stored, although no task needs it");
}

/// Returns the time until which `operation` needs its claim, or `None` if that time is not known yet.
fn needed_until(record: &ClaimRecord, operation: &OperationRecord) -> Option<Duration> {
    if let Some(lease) = &record.lease {
        return lease.needed_until;
    }
    let plan = &operation.plan;
    if plan.kind == Kind::Election {
        operation.ended_at
    } else if plan.kind.is_periodic() {
        // Even a job that skips its period has received a guard, so `min_hold` applies.
        let skipped_at = if plan.is_loop { operation.ended_at? } else { operation.wait_ended_at? };
        Some(skipped_at + plan.min_hold)
    } else {
        operation.wait_ended_at
    }
}

/// Checks that a holder learns of a force-release in time. It learns from a notification if the services send them, and
/// otherwise from its next extension.
fn check_eviction(world: &World, ledger: &Ledger, number: usize, force_released_at: Duration) {
    let record = &ledger.claims[number];
    let Some(lease) = record.held_lease() else { return };
    let Some(granted_at) = record.first_granted_at else { return };
    let limit = if world.scenario.has_notifications() {
        NOTIFICATION_TIME
    } else if ledger.plan_of(record).is_some_and(|plan| plan.auto_extend) {
        lease.ttl() * 2 / 5
    } else {
        return;
    };
    let is_overdue = world.now() > force_released_at + limit + world.scenario.slack()
        && world.is_healthy(ledger.clients[record.client].host, granted_at);
    check!(world, record.name().as_str(), !is_overdue, "claim {number} has not noticed its force-release");
}

/// Checks that a lock does not stay free while a task waits for it.
fn check_waiter(world: &World, ledger: &Ledger, number: usize, operation: &OperationRecord) {
    let plan = &operation.plan;
    let name = plan.name();
    // A permit needs any one slot, and a set needs all of its locks.
    let free_since = if plan.kind == Kind::Permit {
        let slots = (0..plan.permits).map(|slot| ledger.busy_until(&format!("{name}/permit/{slot}")));
        slots.min().unwrap_or_default()
    } else {
        plan.names.iter().map(|name| ledger.busy_until(name)).max().unwrap_or_default()
    };
    let limit = if plan.kind == Kind::Permit {
        SLOT_SEARCH_TIME
    } else {
        // A watch that started during a fault may be dead, and the waiter that owns it may be ahead of this waiter. So
        // count on notifications only if no fault has affected the oldest running operation.
        let oldest = ledger.operations.iter().find(|other| other.ended_at.is_none()).unwrap_or(operation);
        let is_notified = world.scenario.has_notifications() && world.is_settled(oldest.started_at);
        let polling = POLL_INTERVAL.min(world.scenario.longest_ttl() / 3);
        if is_notified { NOTIFICATION_TIME } else { polling }
    };

    let since = world.now().saturating_sub(limit + world.scenario.slack());
    let takeover = world.scenario.takeover_time();
    let is_taking_over = !takeover.is_zero() && ledger.last_grant_to(number).is_some_and(|at| at + takeover >= since);
    let is_overdue = free_since.max(operation.started_at) < since && world.is_settled(since) && !is_taking_over;
    check!(world, name, !is_overdue, "op {number} still waits for {name}, which has been free since {free_since:?}");
}

/// Checks that waiters on other hosts delay a writer by at most one `TURN`, even if those waiters have crashed or
/// suffered other faults. This applies only to the `Crowd` family.
fn check_reservation(world: &World, ledger: &Ledger, number: usize, operation: &OperationRecord) {
    let scenario = &world.scenario;
    if scenario.family != Family::Crowd || operation.plan.kind != Kind::Exclusive {
        return;
    }
    let name = operation.plan.name();
    let since = world.now().saturating_sub(TURN + scenario.clock_margin() * 2 + scenario.call_time() * 4);
    // A crashed writer keeps readers out for its TTL, and so also the writers that wait behind them in their client.
    let was_behind_reader = ledger.operations[..number].iter().any(|earlier| {
        earlier.client == operation.client
            && earlier.plan.kind == Kind::Shared
            && earlier.wait_ended_at.is_none_or(|at| at >= since)
    });
    let is_overdue = ledger.busy_until(name).max(operation.started_at) < since
        && !was_behind_reader
        && !world.has_host_faults_since(ledger.clients[operation.client].host, since);
    check!(world, name, !is_overdue, "op {number} still waits for {name}, which is only reserved");
}
