//! Merges a client's concurrent calls for one lock into one write, so that its readers do not conflict with each other.
//!
//! A batch makes one attempt. After a conflict, its calls join the next batch.
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::{CallScope, lock, max_last_pause, max_pause, retry_interval};
use lock_core::{Attempt, Claim, Contention, Error, ErrorKind, Extension, LockName, Release, Result};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::Usage;
use crate::driver::{Attempted, Decision, Driver, Obstacle, Plan, Retry};
use crate::key::{Key, Kind};
use crate::lanes::Lane;
use crate::queue::WaiterState;
use crate::record::Record;
use crate::retries::Retries;
use crate::rules::Transaction;
use crate::store::{Snapshot, Store};

/// How long a batch can delay the next batch. The limit matters if the running batch hangs on a dead connection, and
/// the next batch contains the retry of an extension. On a slow link, the limit grows to the time of two attempts, up
/// to four times this value.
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
    /// For a release, the conflict that an earlier attempt's write ran into after that attempt had found the grant.
    conflict: Option<Obstacle>,
}

impl Call {
    /// Returns whether an earlier attempt of this release found the grant held. `current` is the stored record.
    ///
    /// The grant may be gone now because of that very attempt: if a proxy resends a write, the first copy takes effect
    /// and the second copy reports a conflict.
    fn was_held(&self, current: Option<&Record>) -> bool {
        match &self.conflict {
            Some(Obstacle::Conflict) => true,
            Some(Obstacle::ConflictWithoutRead { nonce }) => current.is_some_and(|record| record.nonce == *nonce),
            Some(Obstacle::Pause) | None => false,
        }
    }

    /// Returns whether this is the first request for a name whose tokens the client has not seen.
    fn is_for_new_name(&self) -> bool {
        let Claim { above, place, token, unsure, .. } = &self.claim;
        let is_first = self.retries.is_first() && place.is_none() && token.is_none() && !unsure;
        self.operation == Operation::Acquire && is_first && above.is_none() && !self.claim.is_health_check()
    }

    fn max_pause(&self) -> Duration {
        if self.claim.is_last_retry { Duration::ZERO } else { max_pause(self.claim.schedule_ttl()) }
    }

    /// Returns a refusal to report in place of a waiter's failed write, if the waiter's next request can repeat that
    /// write. If the wait ends before that request, the caller then gets a timeout instead of an outage. The refusal
    /// has a place, so lock-core releases the claim even if the write took effect.
    ///
    /// `unconfirmed` is the outcome that the call would have had. `may_end_in_pause` is whether a pause held back the
    /// write, and the claim's wait may end before the retries do.
    fn refusal(&self, unconfirmed: Option<Result<Outcome>>, may_end_in_pause: bool) -> Option<Contention> {
        if self.operation != Operation::Acquire || !self.claim.may_queue {
            return None;
        }
        let state = if let Some(state) = WaiterState::of(&self.claim) {
            state
        } else if let Some(state) = waiter_state(unconfirmed)
            && !state.is_stored
        {
            state
        } else if may_end_in_pause {
            // This ticket is a placeholder. The waiter gets a real ticket with its next refusal.
            WaiterState { ticket: u64::MAX, is_stored: false }
        } else {
            return None;
        };
        Some(Contention::new().with_place(state.into_place()))
    }

    fn apply(&self, transaction: &mut Transaction, current: Option<&Record>) -> Result<Outcome> {
        match self.operation {
            Operation::Acquire => transaction.acquire(&self.claim).map(Outcome::Acquire),
            Operation::Extend => Ok(Outcome::Extend(transaction.extend(&self.claim))),
            Operation::Release => {
                let release = transaction.release(&self.claim);
                Ok(Outcome::Release(if self.was_held(current) { Release::Released } else { release }))
            }
        }
    }

    fn finish(self, outcome: Result<Outcome>) {
        let _ = self.reply.try_send(outcome.map_err(|error| self.retries.fail(error)));
    }
}

/// Returns the waiter's state if `outcome` is a refusal that has one.
fn waiter_state(outcome: Option<Result<Outcome>>) -> Option<WaiterState> {
    let Ok(Outcome::Acquire(Attempt::Contended(contention))) = outcome? else { return None };
    WaiterState::parse(&contention.place?)
}

/// The outcome of each call of a batch, or `None` for a cancelled call.
type Outcomes = Vec<Option<Result<Outcome>>>;

pub(crate) struct Batcher<S: Store> {
    driver: Arc<Driver<S>>,
    /// The calls that wait for the next batch of each lock. A lock has an entry as long as a task runs `serve` for it.
    queues: Mutex<HashMap<LockName, Vec<Call>>>,
}

impl<S: Store> Batcher<S> {
    pub(crate) fn new(driver: Arc<Driver<S>>) -> Self {
        Self { driver, queues: Mutex::default() }
    }

    pub(crate) async fn call(self: &Arc<Self>, operation: Operation, claim: &Claim) -> Result<Outcome> {
        let (reply, mut receiver) = mpsc::channel(1);
        let scope = CallScope::current();
        let call = Call { operation, claim: claim.clone(), reply, scope, retries: Retries::default(), conflict: None };
        self.enqueue(&claim.name, vec![call]);
        let aborted = || Err(Error::new(ErrorKind::Unavailable, "the request was aborted"));
        // An extension's last retry can have less than `MAX_DELAY` left. So it waits only briefly for the running
        // batch, and then starts its own. The slower an attempt is, the less of the lease can go to that wait.
        //
        // Other calls must not do that. On a store that is merely slow, the concurrent batches would conflict, and each
        // conflict would start more batches.
        if claim.is_last_retry {
            let pause = max_last_pause(claim.schedule_ttl()).saturating_sub(self.driver.client().attempt_time);
            match timeout(pause, receiver.recv()).await {
                Ok(outcome) => return outcome.unwrap_or_else(aborted),
                Err(_) => self.start_if_queued(claim),
            }
        }
        receiver.recv().await.unwrap_or_else(aborted)
    }

    pub(crate) fn usage(&self) -> Usage {
        let Self { queues, driver: _ } = self;
        vec![("queues of batches", lock(queues).len())]
    }

    fn enqueue(self: &Arc<Self>, name: &LockName, calls: Vec<Call>) {
        let mut queues = lock(&self.queues);
        let queue = match queues.entry(name.clone()) {
            Entry::Occupied(served) => served.into_mut(),
            Entry::Vacant(unserved) => {
                tokio::spawn(Arc::clone(self).serve(name.clone()));
                unserved.insert(Vec::new())
            }
        };
        queue.extend(calls);
    }

    /// Starts a batch with all queued calls for the claim's lock, if a call of `claim` is still among them.
    fn start_if_queued(self: &Arc<Self>, claim: &Claim) {
        if let Some(calls) = lock(&self.queues).get_mut(&claim.name)
            && calls.iter().any(|call| call.claim.owner == claim.owner)
        {
            tokio::spawn(Arc::clone(self).run(Kind::Lock.key(&claim.name), std::mem::take(calls)));
        }
    }

    /// Runs the batches for one lock in turn, until no call is queued.
    async fn serve(self: Arc<Self>, name: LockName) {
        while let Some(calls) = self.next_batch(&name) {
            let limit = (self.driver.client().attempt_time * 2).clamp(MAX_DELAY, MAX_DELAY * 4);
            let batch = tokio::spawn(Arc::clone(&self).run(Kind::Lock.key(&name), calls));
            // After the limit, the batch continues in the background.
            let Ok(joined) = timeout(limit, batch).await else { continue };
            // The next batch starts immediately, unless this one has returned a delay for its retries.
            if let Ok(Some(delay)) = joined
                && !delay.is_zero()
            {
                sleep(delay).await;
            }
        }
    }

    /// Takes the queued calls. If there are none, it removes the lock's entry from `queues` and returns `None`, and the
    /// serving task must end.
    fn next_batch(&self, name: &LockName) -> Option<Vec<Call>> {
        let mut queues = lock(&self.queues);
        let calls = queues.remove(name).filter(|calls| !calls.is_empty())?;
        queues.insert(name.clone(), Vec::new());
        Some(calls)
    }

    /// Makes one attempt for a batch of calls. Returns the delay before the next batch, if any call needs another
    /// attempt.
    async fn run(self: Arc<Self>, key: Key, calls: Vec<Call>) -> Option<Duration> {
        let decide = |snapshot: &Snapshot<S::Version>| self.decide(&key, snapshot, &calls);
        let scope = CallScope::from_iter(calls.iter().map(|call| &call.scope));
        let attempted = tokio::select! {
            biased;
            _ = join_all(calls.iter().map(|call| call.reply.closed())) => return None,
            attempted = scope.run(self.driver.attempt(&key, plan(&calls), decide)) => attempted,
        };
        match attempted {
            Ok(Attempted::Done(outcomes, correction)) => {
                for (call, outcome) in calls.into_iter().zip(outcomes) {
                    let Some(mut outcome) = outcome else { continue };
                    if let (Ok(Outcome::Acquire(Attempt::Granted(grant))), Some(correction)) =
                        (&mut outcome, correction)
                    {
                        grant.ttl = correction.remaining(grant.ttl);
                    }
                    call.finish(outcome);
                }
            }
            Ok(Attempted::Retry(retry)) => return self.retry(&key.name, calls, retry),
            Err(error) => {
                for call in calls {
                    call.finish(Err(error.clone()));
                }
            }
        }
        None
    }

    /// Queues the calls that get another attempt, and finishes the others. Returns the delay if any were queued.
    fn retry(self: &Arc<Self>, name: &LockName, calls: Vec<Call>, retry: Retry<Outcomes>) -> Option<Duration> {
        let Retry { delay, obstacle, unconfirmed } = retry;
        let mut outcomes = unconfirmed.unwrap_or_default().into_iter();
        let mut retried = Vec::new();
        for mut call in calls {
            let mut limit = self.driver.request_timeout();
            // `None` if the attempt made no decision, or if this call was cancelled.
            let unconfirmed = outcomes.next().flatten();
            let found_grant = matches!(unconfirmed, Some(Ok(Outcome::Release(Release::Released))));
            if found_grant && obstacle != Obstacle::Pause {
                call.conflict = Some(obstacle.clone());
            }

            let may_end_in_pause = obstacle == Obstacle::Pause && call.claim.remaining_wait < limit;
            if let Some(refusal) = call.refusal(unconfirmed, may_end_in_pause) {
                call.finish(Ok(Outcome::Acquire(Attempt::Contended(refusal.with_retry_after(delay)))));
                continue;
            }

            if call.operation == Operation::Extend {
                // Give up early. Otherwise lock-core would report a missing response instead of the conflicts.
                limit = limit.min(retry_interval(call.claim.schedule_ttl()));
            }
            // The first retry ignores how long an attempt takes, so that a single conflict does not fail a call even on
            // a slow store. An extension needs no such exception, because lock-core retries it.
            let ignores_attempt_time = call.retries.is_first() && call.operation != Operation::Extend;
            let attempt_time = if ignores_attempt_time { Duration::ZERO } else { self.driver.client().attempt_time };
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
        // Check for cancellation only now, after the read. The snapshot may already include the release of a cancelled
        // call's claim, and applying the call would undo that release.
        let live_calls: Vec<Option<&Call>> =
            calls.iter().map(|call| if call.reply.is_closed() { None } else { Some(call) }).collect();
        let needs_empty_record = snapshot.stored.is_none() && !self.driver.store.properties().creates_with_holders;
        if needs_empty_record && live_calls.iter().flatten().any(|call| call.operation == Operation::Acquire) {
            return Ok(Decision::Create);
        }

        let mut transaction = self.driver.transaction(key, snapshot)?;
        let current = snapshot.valid_record();
        let mut outcomes = Vec::with_capacity(live_calls.len());
        for call in live_calls {
            match call {
                Some(call) => outcomes.push(Some(call.apply(&mut transaction, current))),
                None => outcomes.push(None),
            }
        }
        // If records are created empty, a release need not create one. Otherwise the release of an `unsure` claim has
        // to, so that a creation which is still in flight fails.
        let change = if needs_empty_record { None } else { transaction.finish() };
        Ok(Decision::Commit(change, outcomes))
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
    let released_owner = match calls {
        [Call { operation: Operation::Release, claim, .. }] => Some(claim.owner),
        _ => None,
    };
    let new_name_ttl = match calls {
        [call] if call.is_for_new_name() => Some(call.claim.ttl),
        _ => None,
    };
    Plan { lane, max_pause: calls.iter().map(Call::max_pause).min().unwrap_or_default(), released_owner, new_name_ttl }
}
