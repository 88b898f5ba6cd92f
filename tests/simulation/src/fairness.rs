//! The check that no writer starves in a crowd.
use std::time::Duration;

use crate::ledger::{ClaimRecord, Ledger, OperationRecord};
use crate::liveness::POLL_INTERVAL;
use crate::scenario::{Kind, Scenario};
use crate::seed::Family;
use crate::world::{World, check};

/// Checks that only a limited number of later operations have overtaken operation `number`. This applies only to a
/// writer (an exclusive acquire) in the `Crowd` family.
pub(crate) fn check_fairness(world: &World, number: usize) {
    let scenario = &world.scenario;
    let ledger = world.ledger();
    let OperationRecord { plan, client, started_at, .. } = &ledger.operations[number];
    if scenario.family != Family::Crowd || plan.kind != Kind::Exclusive || plan.is_starved() {
        return;
    }
    let Some(claim) = ledger.claims.iter().find(|claim| claim.operation == Some(number)) else { return };
    // Overtaking counts only from `queued_by`. Before that, the writer needs time to notice that it is being overtaken,
    // to have a few writes conflict, and to ask the other clients to pause their writes.
    let queued_by = may_queue_at(scenario, &ledger, claim) + POLL_INTERVAL.min(plan.ttl / 3) + scenario.call_time() * 3;
    let overtaken =
        ledger.claims.iter().filter(|claim| claim.lease.is_some() && claim.first_request_at > queued_by).count();
    let is_fair = overtaken <= 4 * scenario.hosts * scenario.tasks_per_host
        || world.has_host_faults_since(ledger.clients[*client].host, *started_at);
    check!(world, plan.name(), is_fair, "op {number} was overtaken {overtaken} times");
}

/// Returns when a waiter has a reason to enter the queue. If writes are expensive, it first has to be refused, and then
/// another claim has to be granted the lock, which can be much later.
fn may_queue_at(scenario: &Scenario, ledger: &Ledger, waiter: &ClaimRecord) -> Duration {
    if scenario.store().is_some_and(|store| store.has_cheap_writes) {
        return waiter.first_request_at;
    }
    let refused_by = waiter.first_request_at + scenario.call_time() * 3;
    let grants = ledger.claims.iter().filter_map(|claim| claim.first_granted_at);
    grants.filter(|granted_at| *granted_at > refused_by).min().unwrap_or(refused_by)
}
