//! The state that all parts of a run share.
use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use fastrand::Rng;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::ledger::Ledger;
use super::scenario::Scenario;
use super::trace::{Trace, Violation};
use crate::Clock;
use crate::internal::lock;

/// Everything runs on one thread. The mutexes exist because a backend has to be `Sync`.
pub(super) struct World {
    pub(super) scenario: Scenario,
    /// The services' clock. Those of the hosts run at the same rate, with an offset.
    pub(super) clock: Clock,
    rng: Mutex<Rng>,
    ledger: Mutex<Ledger>,
    trace: Mutex<Trace>,
    resumed: Notify,
    pub(super) failed: Notify,
}

impl World {
    pub(super) fn new(seed: u64, records_events: bool) -> Self {
        let mut rng = Rng::with_seed(seed);
        // The core takes its jitter from the thread's generator.
        fastrand::seed(rng.u64(..));
        Self {
            scenario: Scenario::new(&mut rng),
            clock: Clock::tokio(),
            rng: Mutex::new(rng),
            ledger: Mutex::default(),
            trace: Mutex::new(Trace::new(records_events)),
            resumed: Notify::new(),
            failed: Notify::new(),
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.now().since_boot()
    }

    /// Sleeps until `time`. Unlike for tokio's timers, a suspend counts.
    pub(super) async fn sleep_until(&self, time: Duration) {
        while time > self.now() {
            let _ = timeout(time - self.now(), self.resumed.notified()).await;
        }
    }

    pub(super) fn suspend(&self, length: Duration) {
        self.clock.jump(length);
        self.resumed.notify_waiters();
    }

    /// Returns a generator for one task or link, so that its choices do not depend on those of the others.
    pub(super) fn fork_rng(&self) -> Rng {
        lock(&self.rng).fork()
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    pub(super) fn trace(&self) -> MutexGuard<'_, Trace> {
        lock(&self.trace)
    }

    pub(super) fn log(&self, locks: &[&str], text: fmt::Arguments<'_>) {
        self.trace().push(self.now(), locks, text);
    }

    /// Ends the run with a violation, unless it already has one.
    pub(super) fn fail(&self, lock: Option<&str>, message: String) {
        let violation = Violation { at: self.now(), lock: lock.map(str::to_owned), message };
        self.trace().violation.get_or_insert(violation);
        self.failed.notify_one();
    }

    /// Returns whether `host` has had time to recover from all earlier faults by `since`, and has had none since.
    pub(super) fn is_healthy(&self, host: usize, since: Duration) -> bool {
        let from = since.saturating_sub(self.scenario.recovery_time());
        !self.scenario.faults.between(from, self.now()).any(|episode| episode.affects(host))
    }

    /// Returns whether no fault of any host has had a consequence since `since`.
    pub(super) fn is_settled(&self, since: Duration) -> bool {
        let from = since.saturating_sub(self.scenario.settling_time());
        self.scenario.faults.between(from, self.now()).next().is_none()
    }
}

/// Fails the run unless the condition holds.
macro_rules! check {
    ($world:expr, $lock:expr, $condition:expr, $($message:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            $world.fail(Some($lock), format!($($message)+));
        }
    };
}
pub(super) use check;
