//! Records the steps of one operation in the ledger, and runs the checks for each step.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::{Error, Lease, Result};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::ledger::OperationRecord;
use crate::plan::Plan;
use crate::world::World;
use crate::{fairness, liveness, safety};

pub(crate) struct Operation {
    pub(crate) world: Arc<World>,
    pub(crate) number: usize,
    pub(crate) host: usize,
    pub(crate) plan: Plan,
}

impl Operation {
    pub(crate) fn begin(world: &Arc<World>, client: usize, plan: Plan) -> Self {
        let mut ledger = world.ledger();
        let number = ledger.operations.len();
        let host = ledger.clients[client].host;
        world.log(&plan.names, format_args!("op {number}: starts on host {host}: {plan}"));
        ledger.operations.push(OperationRecord {
            plan: plan.clone(),
            client,
            started_at: world.now(),
            wait_ended_at: None,
            ended_at: None,
            periods: Vec::new(),
            is_body_running: false,
        });
        Self { world: Arc::clone(world), number, host, plan }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.plan.name()
    }

    /// Returns which of two equivalent API methods this operation should call. Every second operation uses the
    /// alternate one.
    pub(crate) fn uses_alternate_api(&self) -> bool {
        self.number % 2 == 1
    }

    pub(crate) fn log(&self, text: fmt::Arguments<'_>) {
        self.world.log(&self.plan.names, format_args!("op {}: {text}", self.number));
    }

    /// Fails the run unless `condition` is true.
    pub(crate) fn check(&self, condition: bool, violation: &str) {
        if !condition {
            self.world.fail(Some(self.name()), format!("op {} {violation}", self.number));
        }
    }

    /// Records leases that the API has just returned. For each lease, spawns a task that checks it until it ends.
    pub(crate) fn receive(&self, leases: &[Arc<Lease>]) {
        for lease in leases {
            let claim = safety::check_new_lease(&self.world, self.number, lease);
            let deadline = safety::check_deadline(&self.world, claim, lease);
            spawn_local(follow_lease(Arc::clone(&self.world), claim, Arc::clone(lease), deadline, self.plan.min_hold));
        }
        let has_lease = Ok(true);
        self.end_wait(has_lease);
    }

    /// Simulates the work in a closure such as that of `run`. The client must drop this future if one of the leases is
    /// lost.
    pub(crate) async fn work(&self, leases: Vec<Arc<Lease>>) {
        self.receive(&leases);
        sleep(self.plan.work).await;
        self.check(leases.iter().all(|lease| lease.is_held()), "still works after the loss of its lease");
    }

    /// Ends the wait with the `result` of the API call, unless the operation has received a lease before.
    pub(crate) fn end_wait_without_lease<T>(&self, result: &Result<T>) {
        let has_lease = result.as_ref().map(|_| false);
        self.end_wait(has_lease);
    }

    /// Checks and records the end of the wait. Only the first call counts.
    fn end_wait(&self, has_lease: Result<bool, &Error>) {
        let is_waiting = self.world.ledger().operations[self.number].wait_ended_at.is_none();
        if is_waiting && self.plan.kind.acquires() {
            liveness::check_wait(&self.world, self.number, has_lease);
            fairness::check_fairness(&self.world, self.number);
            self.world.ledger().operations[self.number].wait_ended_at = Some(self.world.now());
        }
    }

    /// Records the end of the operation. `result` is `None` if the operation was cancelled.
    pub(crate) fn end(&self, result: Option<Result<()>>) {
        match &result {
            Some(Ok(())) => self.log(format_args!("ends")),
            Some(Err(error)) => self.log(format_args!("fails: {}: {error}", error.kind())),
            None => self.log(format_args!("is cancelled")),
        }
        if let Some(result) = &result {
            self.end_wait_without_lease(result);
        }
        let record = &mut self.world.ledger().operations[self.number];
        record.wait_ended_at.get_or_insert(self.world.now());
        record.ended_at = Some(self.world.now());
    }

    pub(crate) fn was_force_released(&self) -> bool {
        let ledger = self.world.ledger();
        ledger.claims.iter().any(|record| record.operation == Some(self.number) && record.force_released_at.is_some())
    }
}

/// Checks each new deadline of `lease`, and the reason if the lease is lost. Then records until when its grant is
/// needed.
async fn follow_lease(world: Arc<World>, claim: usize, lease: Arc<Lease>, mut deadline: Duration, min_hold: Duration) {
    while lease.is_held() {
        deadline = safety::check_deadline(&world, claim, &lease);
        lease.deadline_moved(lease.deadline()).await;
    }
    let loss = lease.lost().now_or_never();
    if let Some(reason) = loss {
        world.log(&[lease.name().as_str()], format_args!("claim {claim}: the lease is lost ({reason:?})"));
        liveness::check_loss(&world, claim, reason, lease.ttl(), deadline);
    }
    let mut ledger = world.ledger();
    let record = ledger.claims[claim].lease.as_mut().expect("the lease is recorded");
    let held_until = if loss.is_none() { record.received_at + min_hold } else { Duration::ZERO };
    record.needed_until = Some(held_until.max(world.now()));
}
