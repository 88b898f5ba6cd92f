//! The checks of periodic jobs: no period runs twice, and none is skipped without a cause.
//!
//! A period is identified by its start in Unix time. A client records a period by raising the job's watermark to that
//! value.
use std::ops::Range;
use std::time::Duration;

use lock_core::{Lease, LockName};

use crate::ledger::{ClaimRecord, JobPeriod, Ledger, Raise};
use crate::liveness::POLL_INTERVAL;
use crate::operation::Operation;
use crate::plan::Wait;
use crate::scenario::Kind;
use crate::world::World;

/// Records that `client` sends a request to raise a watermark, and returns the request's number.
pub(crate) fn record_raise(world: &World, client: usize, name: &LockName, to: u64) -> usize {
    let ledger = &mut *world.ledger();
    let name = name.to_string();
    let holds_job_lock = |claim: &&ClaimRecord| {
        claim.client == client
            && claim.first_granted_at.is_some()
            && !claim.has_sent_release()
            && ledger.plan_of(claim).is_some_and(|plan| plan.watermark() == name)
    };
    let holders = Vec::from_iter(ledger.claims.iter().filter(holds_job_lock));
    let operation = match holders.as_slice() {
        [only_holder] => only_holder.operation,
        _ => None,
    };
    ledger.raises.push(Raise { name, to, operation, sent_at: world.now(), confirmed_at: None });
    ledger.raises.len() - 1
}

/// Returns the requests that would record `period`, or a later one, for the job of `op`.
fn raises<'a>(ledger: &'a Ledger, op: &Operation, period: u64) -> impl Iterator<Item = &'a Raise> {
    let name = op.plan.watermark();
    ledger.raises.iter().filter(move |raise| raise.to >= period && raise.name == name)
}

/// Checks a job that starts under `lease`.
pub(crate) fn check_start(op: &Operation, period: u64, lease: &Lease) {
    op.log(format_args!("starts the job of the period {period}"));
    let ledger = &mut *op.world.ledger();
    ledger.operations[op.number].periods.push(period);
    let claim = &ledger.claims[ledger.number_of(lease.owner()).expect("a lease needs a request")];
    let recorded_at = raises(ledger, op, period).filter_map(|raise| raise.confirmed_at).min();
    // Skip this check in a migration, where a single confirmed request is not enough to record a period.
    if !op.world.scenario.is_migration()
        && let Some(recorded_at) = recorded_at
        && let Some(granted_at) = claim.first_granted_at
    {
        op.check(recorded_at >= granted_at, "runs a period that was recorded");
    }
    if op.plan.kind == Kind::RunOncePer {
        // The operation must have recorded the period before it lost its grant. Otherwise another holder could also
        // have found the period unrecorded, and run it too.
        let is_under_grant = |raise: &Raise| match claim.force_released_at {
            Some(lost_at) if !claim.was_granted_again => raise.sent_at <= lost_at,
            _ => true,
        };
        let was_sent_under_grant = raises(ledger, op, period).any(is_under_grant);
        let was_recorded = recorded_at.is_some();
        op.check(
            was_sent_under_grant && was_recorded,
            "starts its job, and has not recorded the period under its grant",
        );
    }
}

/// Records that `op` has run `period`, and checks that no other operation has. A `RunOncePer` job counts as run when it
/// starts, and a `SucceedOncePer` job when it succeeds.
pub(crate) fn check_once(op: &Operation, period: u64) {
    let job_period = JobPeriod { lock: op.name(), kind: op.plan.kind, start: period };
    let earlier_run = op.world.ledger().periods.insert(job_period, op.number);
    if let Some(earlier) = earlier_run {
        op.world.fail(Some(op.name()), format!("ops {earlier} and {} have both run the period {period}", op.number));
    }
}

/// Checks that a single run had a cause to skip `period`. The run may wait for the lock until `waits_until`, and may
/// start its job until `ends_at`.
pub(crate) fn check_skip(op: &Operation, period: u64, waits_until: Duration, ends_at: Duration) {
    let ledger = op.world.ledger();
    let now = op.world.now();
    let started_at = ledger.operations[op.number].started_at;
    let wait_deadline = match op.plan.wait {
        Wait::None => started_at,
        Wait::For(wait) => waits_until.min(started_at + wait),
        Wait::Unlimited => waits_until,
    };
    let was_ahead = |rival: &ClaimRecord| {
        let was_busy = rival.busy_until() >= started_at;
        // A rival that is only waiting also counts as contention: it is ahead in the queue, and finds the lock free
        // only at its next poll.
        let is_waiter = rival.first_granted_at.is_none() && rival.claim.may_queue;
        let was_queued = is_waiter && rival.last_request_at + poll_time(&op.world) >= started_at;
        was_busy || was_queued
    };
    let was_contended = ledger.rivals(op.number).any(was_ahead) || !op.world.is_settled(started_at);
    let has_cause =
        is_recorded_by_another(&ledger, op, period) || now >= ends_at || (was_contended && now >= wait_deadline);
    op.check(has_cause, "has skipped its period without a cause");
}

/// Checks a loop at the end of `period`. `during` is the part of the period in which the loop was running.
pub(crate) fn check_loop(op: &Operation, period: u64, during: Range<Duration>) {
    let ledger = op.world.ledger();
    let record = &ledger.operations[op.number];
    // The latest time at which the loop could still have found the lock free and recorded the period.
    let last_chance = during.end.saturating_sub(poll_time(&op.world));
    let has_takeovers = op.world.scenario.has_takeover_delays();
    let own_claims = || ledger.claims.iter().filter(|claim| claim.operation == Some(op.number));

    let had_no_time = last_chance <= during.start;
    let rival_was_busy = ledger.rivals(op.number).any(|claim| claim.busy_until() >= last_chance);
    let was_still_working = own_claims().any(|claim| {
        // `min_hold` also applies to a run that is skipped under the lock.
        let may_hold = claim.lease.is_some() || !op.plan.min_hold.is_zero() || has_takeovers;
        may_hold && claim.busy_until() >= last_chance
    });
    let has_lost_lock = own_claims().any(|claim| claim.force_released_at.is_some_and(|at| at >= during.start));
    let was_closed = ledger.clients[record.client].closed_at.is_some();
    let has_cause = had_no_time
        || is_recorded_by_another(&ledger, op, period)
        || rival_was_busy
        || was_still_working
        || has_lost_lock
        || was_closed
        || op.plan.is_starved()
        || !op.world.is_settled(during.start);
    op.check(
        record.periods.contains(&period) || has_cause,
        &format!("has skipped the period {period} without a cause"),
    );
}

/// Returns whether another operation has recorded `period`, which excuses `op` for skipping it. If that operation
/// recorded the period but skipped the job without a cause, its own check reports that.
fn is_recorded_by_another(ledger: &Ledger, op: &Operation, period: u64) -> bool {
    raises(ledger, op, period).any(|raise| raise.operation != Some(op.number))
}

fn poll_time(world: &World) -> Duration {
    POLL_INTERVAL.min(world.scenario.ttl * 2 / 3) + world.scenario.slack()
}
