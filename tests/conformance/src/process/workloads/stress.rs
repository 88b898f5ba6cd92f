//! The workload of the stress cases: many tasks that use a few locks at random.
use std::fmt::Debug;
use std::time::Duration;

use fastrand::Rng;
use lock_core::{ErrorKind, Lock, LockClient, LockGuard, LockName, Release, Result};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep, timeout};

use crate::Seed;
use crate::history::What;
use crate::history::recorder::{Acquisition, Recorder};
use crate::suite::failure::bail;
use crate::trial::client_checks::ResultChecks;

/// Many tasks that contend for a few locks. The tasks hold locks briefly, cancel acquisitions, extend leases, let
/// leases expire, and leak guards. They release early or late, either explicitly or by dropping the guard.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StressWorkload {
    pub(crate) seed: Seed,
    /// The number of the first task. Numbers are unique within a run, so each task has its own random sequence.
    pub(crate) first_task: usize,
    pub(crate) tasks: usize,
    /// How many times each task requests a lock. If this is `None`, the tasks continue until the workload is ended.
    pub(crate) rounds: Option<usize>,
    pub(crate) names: Vec<LockName>,
    /// The TTL of the locks that are extended.
    pub(crate) ttl: Duration,
    /// The TTL of the locks that are left to expire.
    pub(crate) short_ttl: Duration,
    /// Most locks are held for no longer than this.
    pub(crate) hold: Duration,
    pub(crate) wait: Duration,
    /// Whether the tasks also acquire as readers. If so, two out of three acquisitions are shared, on average.
    pub(crate) has_readers: bool,
    /// Only an acquire or a release that takes this long may return `Unavailable`, or `NotHeld` for a lease that has
    /// not expired.
    pub(crate) slow_call: Duration,
}

/// Some tasks have one special round, in which they let a lease expire or leak a guard. That round is chosen at random
/// among the task's first `EARLY_ROUNDS` rounds.
const EARLY_ROUNDS: usize = 8;

impl StressWorkload {
    /// Runs the tasks on `clients` until the tasks finish their rounds or `should_end` is set. Returns the failures of
    /// the tasks.
    pub(crate) async fn run(
        &self,
        clients: &[LockClient],
        recorder: &Recorder,
        should_end: &watch::Receiver<bool>,
    ) -> Vec<JoinError> {
        let tasks = (self.first_task..self.first_task + self.tasks).map(|number| {
            let task = StressTask {
                rng: self.seed.rng(number),
                recorder: recorder.clone(),
                client: clients[number % clients.len()].clone(),
                workload: self.clone(),
            };
            tokio::spawn(task.run(number, should_end.clone()))
        });
        let mut failures = Vec::new();
        // Collecting spawns all tasks before the first one is awaited.
        for task in tasks.collect::<Vec<_>>() {
            if let Err(failure) = task.await {
                failures.push(failure);
            }
        }
        failures
    }
}

struct StressTask {
    rng: Rng,
    recorder: Recorder,
    client: LockClient,
    workload: StressWorkload,
}

impl StressTask {
    async fn run(mut self, number: usize, should_end: watch::Receiver<bool>) {
        let lets_lease_expire = number.is_multiple_of(16);
        let leaks_guard = number % 16 == 8;
        let special_round = self.rng.usize(0..EARLY_ROUNDS);
        for round in 0..self.workload.rounds.unwrap_or(usize::MAX) {
            if *should_end.borrow() {
                return;
            }
            let name = self.rng.choice(&self.workload.names).cloned().expect("a workload has at least one lock");
            let lock = self.client.lock(name.as_str()).ttl(self.workload.ttl).wait(self.workload.wait);
            let is_reader = self.workload.has_readers && self.rng.u8(0..3) > 0;
            let (lock, acquisition) = if is_reader {
                (lock.shared(), self.recorder.asks_shared(&name))
            } else {
                (lock, self.recorder.asks(&name))
            };
            if round == special_round && lets_lease_expire {
                self.let_expire(&acquisition, lock).await;
                continue;
            }
            if round == special_round && leaks_guard {
                self.leak_guard(&acquisition, lock).await;
                continue;
            }
            let guard = match self.rng.u8(0..8) {
                0 => self.try_acquire(&acquisition, &lock).await,
                1 | 2 => self.acquire_or_cancel(&acquisition, &lock).await,
                _ => self.acquire(&acquisition, &lock).await,
            };
            if let Some(guard) = guard {
                self.hold_and_release(&acquisition, guard).await;
            }
        }
    }

    async fn let_expire(&self, acquisition: &Acquisition, lock: Lock) {
        if let Some(guard) = self.acquire(acquisition, &lock.ttl(self.workload.short_ttl).auto_extend(false)).await {
            guard.lost().await;
            acquisition.record(What::Lost);
        }
    }

    /// Leaks the guard, so that only `max_hold` frees the lock.
    async fn leak_guard(&self, acquisition: &Acquisition, lock: Lock) {
        if let Some(guard) = self.acquire(acquisition, &lock.max_hold(self.workload.short_ttl)).await {
            let lost = guard.lost();
            std::mem::forget(guard);
            lost.await;
            acquisition.record(What::Lost);
        }
    }

    async fn acquire_or_cancel(&mut self, acquisition: &Acquisition, lock: &Lock) -> Option<LockGuard> {
        let limit = self.random_duration();
        let acquired = timeout(limit, self.acquire(acquisition, lock)).await;
        let Ok(guard) = acquired else {
            acquisition.record(What::GaveUp);
            return None;
        };
        guard
    }

    async fn hold_and_release(&mut self, acquisition: &Acquisition, guard: LockGuard) {
        sleep(self.random_duration()).await;
        let extends = self.rng.u8(0..4) == 0;
        if extends {
            match guard.extend(guard.ttl()).await {
                Ok(()) => acquisition.record(What::Extended { until: guard.lease().deadline() }),
                // A backend may give up on conflicting writes, since the client retries its own extensions. The lease
                // may also have expired. The monitor reports an earlier loss, and any other error.
                Err(error) => acquisition.record(What::Failed(error.kind())),
            }
        }
        // The client may have extended the lease automatically in the meantime, so record the current deadline.
        acquisition.record(What::Extended { until: guard.lease().deadline() });
        acquisition.record(What::Releases);
        // If the task does not release explicitly, dropping the guard releases the lock.
        let releases_explicitly = self.rng.bool();
        if releases_explicitly {
            let start = Instant::now();
            let remaining = guard.remaining();
            match self.call(guard.release()).await {
                Ok(Release::Released) => acquisition.record(What::Released),
                Ok(Release::NotHeld) if start.elapsed() < remaining.min(self.workload.slow_call) => {
                    bail!("the release of {guard:?} returned NotHeld, although its lease had {remaining:?} left")
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => {}
                // Accept `NotHeld` after an expiry or a resent request. Any other error fails the case.
                result => {
                    result.succeeds();
                }
            }
        }
    }

    async fn call<T: Debug>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let start = Instant::now();
        let result = call.await;
        let is_unavailable = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
        if is_unavailable && start.elapsed() < self.workload.slow_call {
            return Ok(result.succeeds());
        }
        result
    }

    fn random_duration(&mut self) -> Duration {
        self.workload.hold.mul_f64(self.rng.f64())
    }

    async fn try_acquire(&self, acquisition: &Acquisition, lock: &Lock) -> Option<LockGuard> {
        let result = self.call(lock.try_acquire()).await;
        if matches!(result, Ok(None)) {
            acquisition.record(What::Refused);
        }
        self.record_result(acquisition, result)
    }

    async fn acquire(&self, acquisition: &Acquisition, lock: &Lock) -> Option<LockGuard> {
        let acquired = self.call(lock.acquire()).await;
        self.record_result(acquisition, acquired.map(Some))
    }

    fn record_result(&self, acquisition: &Acquisition, result: Result<Option<LockGuard>>) -> Option<LockGuard> {
        match &result {
            Ok(Some(guard)) => acquisition.record_grant(guard),
            Ok(None) => {}
            Err(error) => {
                acquisition.record(What::Failed(error.kind()));
                // These errors do not fail the case. On a busy machine, a response can arrive too late, and a lease can
                // expire before the guard is returned.
                if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Lost) {
                    return None;
                }
            }
        }
        result.succeeds()
    }
}
