//! The state that all parts of a run share.
use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use fastrand::Rng;
use lock_core::Clock;
use lock_core::internal::lock;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::families;
use crate::ledger::Ledger;
use crate::load::Load;
use crate::scenario::Scenario;
use crate::seed::Seed;
use crate::trace::{Events, Trace, Violation};

/// Everything runs on one thread. The mutexes exist because a backend has to be `Sync`.
pub(crate) struct World {
    pub(crate) scenario: Scenario,
    /// The services' clock. The hosts' clocks run at the same rate, but each has an offset.
    pub(crate) clock: Clock,
    rng: Mutex<Rng>,
    ledger: Mutex<Ledger>,
    load: Mutex<Load>,
    trace: Mutex<Trace>,
    resumed: Notify,
    pub(crate) failed: Notify,
    /// Notified whenever a client sends a request.
    pub(crate) request_sent: Notify,
}

impl World {
    pub(crate) fn new(seed: Seed, events: Events) -> Self {
        let mut rng = seed.rng();
        // The core takes its jitter from the thread's generator.
        fastrand::seed(rng.u64(..));
        Self {
            scenario: families::scenario(seed.family, &mut rng),
            clock: Clock::tokio(),
            rng: Mutex::new(rng),
            ledger: Mutex::default(),
            load: Mutex::default(),
            trace: Mutex::new(Trace::new(events)),
            resumed: Notify::new(),
            failed: Notify::new(),
            request_sent: Notify::new(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock.now().since_boot()
    }

    /// Sleeps until `time`. Unlike tokio's timers, this counts the time of a suspend.
    pub(crate) async fn sleep_until(&self, time: Duration) {
        while time > self.now() {
            let _ = timeout(time - self.now(), self.resumed.notified()).await;
        }
    }

    pub(crate) fn suspend(&self, length: Duration) {
        self.clock.jump(length);
        self.resumed.notify_waiters();
    }

    /// Returns a generator for one task or link, so that its choices do not depend on those of the others.
    pub(crate) fn fork_rng(&self) -> Rng {
        lock(&self.rng).fork()
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    pub(crate) fn load(&self) -> MutexGuard<'_, Load> {
        lock(&self.load)
    }

    pub(crate) fn trace(&self) -> MutexGuard<'_, Trace> {
        lock(&self.trace)
    }

    pub(crate) fn log(&self, locks: &[&str], text: fmt::Arguments<'_>) {
        self.trace().push(self.now(), locks, text);
    }

    /// Ends the run with a violation, unless it already has one.
    pub(crate) fn fail(&self, lock: Option<&str>, message: String) {
        let violation = Violation { at: self.now(), lock: lock.map(str::to_owned), message };
        self.trace().violation.get_or_insert(violation);
        self.failed.notify_one();
    }

    pub(crate) fn has_faults_since(&self, since: Duration) -> bool {
        self.scenario.faults.between(since, self.now()).next().is_some()
    }

    pub(crate) fn was_paused_since(&self, since: Duration) -> bool {
        self.scenario.faults.last_pause(since, self.now()).is_some()
    }

    /// Returns whether a fault has affected `host` after the time `since`. A fault shortly before that time also
    /// counts, because the host may not have recovered from it yet.
    pub(crate) fn has_host_faults_since(&self, host: usize, since: Duration) -> bool {
        let from = since.saturating_sub(self.scenario.recovery_time());
        self.scenario.faults.between(from, self.now()).any(|episode| episode.affects(host))
    }

    /// Returns whether `host` has been free of faults, and of delays caused by other clients, from the time `since`
    /// until now.
    pub(crate) fn is_healthy(&self, host: usize, since: Duration) -> bool {
        !self.has_host_faults_since(host, since) && !self.load().has_delayed(host, since)
    }

    /// Returns whether all hosts have been healthy from the time `since` until now, and the effects of all earlier
    /// faults had ended by `since`.
    pub(crate) fn is_settled(&self, since: Duration) -> bool {
        let from = since.saturating_sub(self.scenario.settling_time());
        !self.has_faults_since(from) && (0..self.scenario.hosts).all(|host| self.is_healthy(host, since))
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
pub(crate) use check;
