//! The body of `spawn`, and the checks that it runs to its end under its locks.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::{Finished, Lease, LeaseState, Result};
use tokio::time::sleep;

use crate::operation::Operation;
use crate::world::{World, check};

/// A body that has not ended. The ledger knows of it until it is dropped.
struct Running {
    world: Arc<World>,
    operation: usize,
    leases: Vec<Arc<Lease>>,
    has_returned: Arc<AtomicBool>,
}

/// Returns the body of `op`, and a flag that is set once the body has returned.
pub(crate) fn body(op: &Operation, leases: Vec<Arc<Lease>>) -> (impl Future<Output = ()> + use<>, Arc<AtomicBool>) {
    op.receive(&leases);
    op.world.ledger().operations[op.number].is_body_running = true;
    let has_returned = Arc::<AtomicBool>::default();
    let running =
        Running { world: Arc::clone(&op.world), operation: op.number, leases, has_returned: Arc::clone(&has_returned) };
    let work = op.plan.work;
    let body = async move {
        sleep(work).await;
        running.finish();
    };
    (body, has_returned)
}

impl Running {
    fn finish(self) {
        let Self { world, operation, leases, has_returned } = &self;
        let is_held = leases.iter().all(|lease| lease.is_held());
        check!(world, leases[0].name().as_str(), is_held, "the body of op {operation} still works without its lease");
        has_returned.store(true, Ordering::Relaxed);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Self { world, operation, leases, has_returned } = self;
        let is_lost = leases.iter().any(|lease| lease.state() == LeaseState::Lost);
        let may_end = has_returned.load(Ordering::Relaxed) || is_lost;
        check!(world, leases[0].name().as_str(), may_end, "the body of op {operation} is stopped without a loss");
        world.ledger().operations[*operation].is_body_running = false;
    }
}

/// Checks that `spawn` has failed exactly if its body has not returned.
pub(crate) fn check_result(op: &Operation, has_returned: &AtomicBool, result: Result<Finished<()>>) -> Result<()> {
    op.check(result.is_ok() == has_returned.load(Ordering::Relaxed), "has a wrong result for its body");
    match &result {
        Ok(done) => op.check(done.loss.is_none() || op.was_force_released(), "reports a loss that did not happen"),
        Err(error) => op.check(error.loss_reason().is_some(), "reports no reason for the end of its body"),
    }
    result.map(drop)
}
