//! Merges a client's concurrent calls for one lock into one write, so that its readers do not conflict with each other.
//!
//! A batch makes one attempt. After a conflict, its calls join the next batch.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::{CallScope, lock};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, LockName, Release, Result};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::arbiter::max_pause;
use crate::driver::{Attempted, Decision, Driver, Lane, Obstacle, Plan, Retry};
use crate::key::{Key, Kind};
use crate::queue::WaiterState;
use crate::record::Record;
use crate::retries::Retries;
use crate::store::{Snapshot, Store};

/// How long a batch delays the next one. Its connection may be dead, and the next one may be an extension's retry.
/// On a slow link, the limit grows to the time of two attempts, but at most fourfold.
const MAX_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Acquire,
    Extend,
    Release,
}

/// The result of the [`Operation`] of the same name.
pub(crate) enum Outcome {
    Acquire(Attempt),
    Extend(Extension),
    Release(Release),
}

struct Call {
    operation: Operation,
    claim: Claim,
    /// Closed if the call was cancelled.
    reply: mpsc::Sender<Result<Outcome>>,
    scope: CallScope,
    retries: Retries,
    /// Set for a release that has found its grant, but whose write has conflicted.
    conflict: Option<Obstacle>,
}

impl Call {
    /// Returns whether an earlier attempt has shown that the grant lasted until this release, which a proxy may have
    /// resent. `current` is the stored record.
    fn was_held(&self, current: Option<&Record>) -> bool {
        match &self.conflict {
            Some(Obstacle::Conflict) => true,
            Some(Obstacle::ConflictWithoutRead { nonce }) => current.is_some_and(|record| record.nonce == *nonce),
            Some(Obstacle::Pause) | None => false,
        }
    }

    fn max_pause(&self) -> Duration {
        if self.claim.is_last_retry { Duration::ZERO } else { max_pause(self.claim.ttl) }
    }

    /// Returns a refusal for a waiter whose next request can repeat the failed write. A wait that ends meanwhile is
    /// then a timeout, and not an outage. With a place, the core releases the claim even if the write took effect.
    fn refusal(&self, unconfirmed: Option<Result<Outcome>>, may_end_in_pause: bool) -> Option<Contention> {
        if self.operation != Operation::Acquire || !self.claim.may_queue {
            return None;
        }
        let place = match unconfirmed {
            Some(Ok(Outcome::Acquire(Attempt::Contended(contention)))) => contention.place,
            _ => None,
        };
        let state = match (WaiterState::of(&self.claim), place.as_ref().and_then(WaiterState::parse)) {
            (Some(state), _) => state,
            (None, Some(state)) if !state.is_stored => state,
            // Its next refusal gives it a ticket.
            _ if may_end_in_pause => WaiterState { ticket: u64::MAX, is_stored: false },
            _ => return None,
        };
        Some(Contention::new().with_place(state.into_place()))
    }

    fn finish(self, outcome: Result<Outcome>) {
        let _ = self.reply.try_send(outcome.map_err(|error| self.retries.fail(error)));
    }
}

/// For each call, unless it was cancelled.
type Outcomes = Vec<Option<Result<Outcome>>>;

pub(crate) struct Batcher<S: Store> {
    driver: Arc<Driver<S>>,
    /// A name is present while a task serves it.
    queues: Mutex<HashMap<LockName, Vec<Call>>>,
}

impl<S: Store> Batcher<S> {
    pub(crate) fn new(driver: Arc<Driver<S>>) -> Self {
        Self { driver, queues: Mutex::default() }
    }

    pub(crate) async fn call(self: &Arc<Self>, operation: Operation, claim: &Claim) -> Result<Outcome> {
        let (reply, mut outcome) = mpsc::channel(1);
        let scope = CallScope::current();
        let call = Call { operation, claim: claim.clone(), reply, scope, retries: Retries::default(), conflict: None };
        self.enqueue(&claim.name, vec![call]);
        let aborted = || Err(Error::new(ErrorKind::Unavailable, "the request was aborted"));
        // It has an eighth of its TTL, which can be less than `MAX_DELAY`. No other call overtakes a batch sooner: on
        // a store that is merely slow, the batches would conflict, and each conflict would start more of them.
        if claim.is_last_retry {
            match timeout(claim.ttl / 16, outcome.recv()).await {
                Ok(outcome) => return outcome.unwrap_or_else(aborted),
                Err(_) => self.start_if_queued(claim),
            }
        }
        outcome.recv().await.unwrap_or_else(aborted)
    }

    fn enqueue(self: &Arc<Self>, name: &LockName, calls: Vec<Call>) {
        let start = || {
            tokio::spawn(Arc::clone(self).serve(name.clone()));
            Vec::new()
        };
        lock(&self.queues).entry(name.clone()).or_insert_with(start).extend(calls);
    }

    fn start_if_queued(self: &Arc<Self>, claim: &Claim) {
        if let Some(calls) = lock(&self.queues).get_mut(&claim.name)
            && calls.iter().any(|call| call.claim.owner == claim.owner)
        {
            tokio::spawn(Arc::clone(self).run(Kind::Lock.key(&claim.name), std::mem::take(calls)));
        }
    }

    async fn serve(self: Arc<Self>, name: LockName) {
        while let Some(calls) = self.next_batch(&name) {
            let limit = (self.driver.client().attempt_time * 2).clamp(MAX_DELAY, MAX_DELAY * 4);
            let batch = tokio::spawn(Arc::clone(&self).run(Kind::Lock.key(&name), calls));
            if let Ok(Ok(Some(delay))) = timeout(limit, batch).await
                && !delay.is_zero()
            {
                sleep(delay).await;
            }
        }
    }

    fn next_batch(&self, name: &LockName) -> Option<Vec<Call>> {
        let mut queues = lock(&self.queues);
        let calls = queues.remove(name).filter(|calls| !calls.is_empty())?;
        queues.insert(name.clone(), Vec::new());
        Some(calls)
    }

    /// Returns the delay before the next batch, if the calls need another attempt.
    async fn run(self: Arc<Self>, key: Key, calls: Vec<Call>) -> Option<Duration> {
        let decide = |snapshot: &Snapshot<S::Version>| self.decide(&key, snapshot, &calls);
        let scope = CallScope::from_iter(calls.iter().map(|call| &call.scope));
        let attempted = tokio::select! {
            biased;
            _ = join_all(calls.iter().map(|call| call.reply.closed())) => return None,
            attempted = scope.run(self.driver.attempt(&key, plan(&calls), decide)) => attempted,
        };
        match attempted {
            Ok(Attempted::Done(outcomes)) => {
                for (call, outcome) in calls.into_iter().zip(outcomes) {
                    if let Some(outcome) = outcome {
                        call.finish(outcome);
                    }
                }
            }
            Ok(Attempted::Retry(retry)) => return self.retry(&key.name, calls, retry),
            Err(error) => calls.into_iter().for_each(|call| call.finish(Err(error.clone()))),
        }
        None
    }

    fn retry(self: &Arc<Self>, name: &LockName, calls: Vec<Call>, retry: Retry<Outcomes>) -> Option<Duration> {
        let Retry { delay, obstacle, unconfirmed } = retry;
        let mut unconfirmed = unconfirmed.into_iter().flatten();
        let mut retried = Vec::new();
        for mut call in calls {
            let mut limit = self.driver.request_timeout();
            let unconfirmed = unconfirmed.next().flatten();
            if obstacle != Obstacle::Pause && matches!(unconfirmed, Some(Ok(Outcome::Release(Release::Released)))) {
                call.conflict = Some(obstacle.clone());
            }
            let may_end_in_pause = obstacle == Obstacle::Pause && call.claim.remaining_wait < limit;
            if let Some(refusal) = call.refusal(unconfirmed, may_end_in_pause) {
                call.finish(Ok(Outcome::Acquire(Attempt::Contended(refusal.with_retry_after(delay)))));
                continue;
            }
            if call.operation == Operation::Extend {
                // After that, the core would report a missing response in place of the conflicts.
                limit = limit.min(call.claim.ttl / 4);
            }
            // Even on a slow store, one conflict does not fail a call. An extension is retried by the core.
            let is_first = call.retries.is_first() && call.operation != Operation::Extend;
            let attempt_time = if is_first { Duration::ZERO } else { self.driver.client().attempt_time };
            match call.retries.allow_another(limit, delay, attempt_time) {
                Ok(()) => retried.push(call),
                Err(error) => call.finish(Err(error)),
            }
        }
        retried.retain(|call| !call.reply.is_closed());
        if retried.is_empty() {
            return None;
        }
        self.enqueue(name, retried);
        Some(delay)
    }

    fn decide(&self, key: &Key, snapshot: &Snapshot<S::Version>, calls: &[Call]) -> Result<Decision<Outcomes>> {
        // This has to follow the read: the snapshot may already include the release of a cancelled call's claim.
        let calls = Vec::from_iter(calls.iter().map(|call| (!call.reply.is_closed()).then_some(call)));
        let exists = snapshot.stored.is_some();
        if !exists && calls.iter().flatten().any(|call| call.operation == Operation::Acquire) {
            return Ok(Decision::Create);
        }
        let mut transaction = self.driver.transaction(key, snapshot)?;
        let current = snapshot.stored.as_ref().and_then(|stored| stored.record.as_ref().ok());
        let mut apply = |call: &Call| match call.operation {
            Operation::Acquire => transaction.acquire(&call.claim).map(Outcome::Acquire),
            Operation::Extend => Ok(Outcome::Extend(transaction.extend(&call.claim))),
            Operation::Release => {
                let release = transaction.release(&call.claim);
                Ok(Outcome::Release(if call.was_held(current) { Release::Released } else { release }))
            }
        };
        let outcomes = calls.into_iter().map(|call| call.map(&mut apply)).collect();
        Ok(Decision::Commit(transaction.finish().filter(|_| exists), outcomes))
    }
}

fn plan(calls: &[Call]) -> Plan {
    let lane = if calls.iter().any(|call| call.operation == Operation::Extend) {
        Lane::Holders
    } else if calls.iter().any(|call| call.claim.token.is_some()) {
        Lane::Releases
    } else {
        Lane::Others
    };
    let releases = match calls {
        [Call { operation: Operation::Release, claim, .. }] => Some(claim.owner),
        _ => None,
    };
    Plan { lane, max_pause: calls.iter().map(Call::max_pause).min().unwrap_or_default(), releases }
}
