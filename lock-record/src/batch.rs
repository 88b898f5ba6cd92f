//! Merges a client's concurrent calls for one lock into one write, so that its readers do not conflict with each other.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::lock;
use lock_core::{Attempt, Claim, Error, ErrorKind, Extension, LockName, Release, Result};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::driver::{Decision, Driver, Lane};
use crate::key::{Key, Kind};
use crate::store::{Snapshot, Store};

/// How long a batch delays the next one. Its connection may be dead, and the next one may be an extension's retry.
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
}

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
        let start = || {
            tokio::spawn(Arc::clone(self).serve(claim.name.clone()));
            Vec::new()
        };
        let call = Call { operation, claim: claim.clone(), reply };
        lock(&self.queues).entry(claim.name.clone()).or_insert_with(start).push(call);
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

    fn start_if_queued(&self, claim: &Claim) {
        if let Some(calls) = lock(&self.queues).get_mut(&claim.name)
            && calls.iter().any(|call| call.claim.owner == claim.owner)
        {
            tokio::spawn(run(Arc::clone(&self.driver), Kind::Lock.key(&claim.name), std::mem::take(calls)));
        }
    }

    async fn serve(self: Arc<Self>, name: LockName) {
        while let Some(calls) = self.next_batch(&name) {
            let _ = timeout(MAX_DELAY, tokio::spawn(run(Arc::clone(&self.driver), Kind::Lock.key(&name), calls))).await;
        }
    }

    fn next_batch(&self, name: &LockName) -> Option<Vec<Call>> {
        let mut queues = lock(&self.queues);
        let calls = queues.remove(name).filter(|calls| !calls.is_empty())?;
        queues.insert(name.clone(), Vec::new());
        Some(calls)
    }
}

async fn run<S: Store>(driver: Arc<Driver<S>>, key: Key, calls: Vec<Call>) {
    let lane = if calls.iter().any(|call| call.operation == Operation::Extend) {
        Lane::Holders
    } else if calls.iter().any(|call| call.claim.token.is_some()) {
        Lane::Releases
    } else {
        Lane::Others
    };
    let outcomes = tokio::select! {
        biased;
        _ = join_all(calls.iter().map(|call| call.reply.closed())) => return,
        outcomes = driver.update(lane, &key, |snapshot| decide(&driver, &key, snapshot, &calls)) => outcomes,
    };
    let fail_all = |error: Error| calls.iter().map(|call| (call, Err(error.clone()))).collect();
    for (call, outcome) in outcomes.unwrap_or_else(fail_all) {
        let _ = call.reply.try_send(outcome);
    }
}

type Outcomes<'a> = Vec<(&'a Call, Result<Outcome>)>;

fn decide<'a, S: Store>(
    driver: &Driver<S>,
    key: &Key,
    snapshot: &Snapshot<S::Version>,
    calls: &'a [Call],
) -> Result<Decision<Outcomes<'a>>> {
    // This has to follow the read: the snapshot may already include the release of a cancelled call's claim.
    let calls = Vec::from_iter(calls.iter().filter(|call| !call.reply.is_closed()));
    let exists = snapshot.stored.is_some();
    if !exists && calls.iter().any(|call| call.operation == Operation::Acquire) {
        return Ok(Decision::Create);
    }
    let mut transaction = driver.transaction(key, snapshot)?;
    let mut apply = |call: &Call| match call.operation {
        Operation::Acquire => transaction.acquire(&call.claim).map(Outcome::Acquire),
        Operation::Extend => Ok(Outcome::Extend(transaction.extend(&call.claim))),
        Operation::Release => Ok(Outcome::Release(transaction.release(&call.claim))),
    };
    let outcomes = calls.into_iter().map(|call| (call, apply(call))).collect();
    Ok(Decision::Commit(transaction.finish().filter(|_| exists), outcomes))
}
