//! For how long a takeover may outlast the wait of its caller.
//!
//! The wait does not cover the takeover delay. After the wait has ended, a takeover may still finish the request that
//! it has sent, wait out each open mark that it reads, and open its own mark. It may neither start again, nor retry a
//! request for more than a tenth of `op_timeout`. The limit uses the marks and the request times that the client has
//! actually seen, since the worst case for each would hide most violations.
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use lock_core::LockName;

use crate::ledger::{Ledger, OperationRecord};
use crate::orderly_checks::is_open;
use crate::services::Network;
use crate::world::World;

/// The kinds of request that a takeover waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Mark,
    Extension,
}

pub(crate) struct RequestRecord {
    step: Step,
    lock: LockName,
    service: usize,
    sent_at: Duration,
    ended_at: Option<Duration>,
    /// The response, if the request has read a mark.
    mark: Option<u64>,
}

/// Records a request in the ledger. Dropping it records the request's end, which may be a cancellation.
pub(crate) struct TimedRequest<'a> {
    network: &'a Network,
    index: usize,
}

impl<'a> TimedRequest<'a> {
    pub(crate) fn start(network: &'a Network, step: Step, lock: &LockName) -> Self {
        let Network { world, client, service, .. } = network;
        let requests = &mut world.ledger().clients[*client].timed_requests;
        let sent_at = world.now();
        requests.push(RequestRecord {
            step,
            lock: lock.clone(),
            service: *service,
            sent_at,
            ended_at: None,
            mark: None,
        });
        Self { network, index: requests.len() - 1 }
    }

    pub(crate) fn record_read(&self, mark: u64) {
        let Network { world, client, .. } = self.network;
        world.ledger().clients[*client].timed_requests[self.index].mark = Some(mark);
    }
}

impl Drop for TimedRequest<'_> {
    fn drop(&mut self) {
        let Network { world, client, .. } = self.network;
        world.ledger().clients[*client].timed_requests[self.index].ended_at = Some(world.now());
    }
}

/// Returns for how long the takeover of `operation` may have continued after the end of the operation's wait.
pub(crate) fn longest(world: &World, ledger: &Ledger, operation: &OperationRecord) -> Duration {
    let scenario = &world.scenario;
    if !scenario.has_takeover_delays() {
        return Duration::ZERO;
    }
    // The locks of a semaphore start with its name.
    let requests = Vec::from_iter(ledger.clients[operation.client].timed_requests.iter().filter(|request| {
        request.sent_at >= operation.started_at
            && operation.plan.names.iter().any(|name| request.lock.as_str().starts_with(name))
    }));
    let slowest = |step| {
        let of_step = requests.iter().filter(|request| request.step == step);
        of_step.map(|request| request.ended_at.unwrap_or(world.now()) - request.sent_at).max().unwrap_or_default()
    };
    // On a store, each response restarts the timeout of a slow call.
    let timeout = if scenario.store().is_some() { Duration::MAX } else { scenario.op_timeout };
    let mark_time = slowest(Step::Mark).min(timeout);
    // A request of the opening can fail, and its last retry can start a tenth of `op_timeout` after that.
    let with_retries = |request_time| request_time * 2 + scenario.op_timeout / 10;

    let first_read = mark_time;
    // A delay can end just after the client has sent another read.
    let delays = (scenario.takeover_time() + mark_time) * count_delays(world, &requests);
    let opening = with_retries(mark_time) + with_retries(slowest(Step::Extension));
    first_read + delays + opening
}

/// Returns how many delays in a row the marks in `requests` explain. A late request of an earlier holder can change an
/// open mark, which restarts the delay. The delays of different locks run concurrently.
fn count_delays(world: &World, requests: &[&RequestRecord]) -> u32 {
    let mut marks = HashMap::<&LockName, HashSet<(usize, u64)>>::new();
    for request in requests {
        marks.entry(&request.lock).or_default().extend(request.mark.map(|mark| (request.service, mark)));
    }
    let count = |seen: &HashSet<(usize, u64)>| {
        let open = seen.iter().filter(|(_, mark)| is_open(*mark)).count();
        // A migrating client merges two marks. While one is open, any change of the other restarts the delay.
        if open > 0 && world.scenario.is_migration() { seen.len() } else { open }
    };
    marks.values().map(count).max().unwrap_or_default() as u32
}
