use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hashbrown::HashMap;
use tokio::sync::{Notify, oneshot};

use super::Bell;
use super::highest_tokens::HighestTokens;
use super::local_queue::LocalQueues;
use super::observable::Observable;
use super::replies::Replies;
use crate::client::LockOptions;
use crate::telemetry::{ClientMetrics, FailureLog};
use crate::{Backend, BootTime, Capabilities, Clock, Error, ErrorKind, LockName, OwnerId, Result, Timeouts};

/// Above this many claims, sending their results together increases throughput. Below, it only adds latency.
const MANY_CLAIMS: usize = 32;

/// What the keepers of one client share.
pub(crate) struct Shared {
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) capabilities: Capabilities,
    pub(crate) clock: Clock,
    pub(crate) op_timeout: Duration,
    pub(super) connect_timeout: Duration,
    /// The options that a new lock begins with.
    pub(crate) options: LockOptions,
    pub(crate) queues: Arc<LocalQueues>,
    pub(crate) highest_tokens: HighestTokens,
    pub(crate) metrics: ClientMetrics,
    pub(crate) log: FailureLog,
    /// The process that the client belongs to. A fork has a copy of it, and no keepers.
    pub(crate) process: u32,
    /// Whether the keepers run on a runtime of the application.
    pub(crate) is_on_given_runtime: bool,
    /// Whether holders stop their work a [`stop_margin`](crate::internal::stop_margin) before their leases expire.
    pub(crate) has_stop_margin: bool,
    /// Fresh owner ids.
    owners: Mutex<Vec<OwnerId>>,
    is_closing: AtomicBool,
    /// How many calls of the backend are slow at this moment.
    pub(super) slow_calls: Observable<usize>,
    /// The earliest time at which [`admin_call`](Self::admin_call) may interrupt the watches again.
    pub(super) next_interruption: Mutex<BootTime>,
    /// How many keepers have only their claim's release left to do.
    cleanups: AtomicUsize,
    /// How many locks are held.
    holds: AtomicUsize,
    /// For the client's attendant, which sleeps while no lock is held.
    first_hold: Notify,
    kept: Mutex<HashMap<u64, (LockName, Arc<Bell>)>>,
    replies: Replies,
    /// For the client's attendant, which waits for this at the end.
    nothing_kept: Notify,
    /// The names that could not be given back, and when their grants will have ended by themselves.
    left: Mutex<BTreeMap<LockName, BootTime>>,
}

/// Registers a claim that is under way, until this is dropped.
pub(crate) struct Kept {
    shared: Arc<Shared>,
    ticket: u64,
    is_cleaning_up: bool,
}

impl Kept {
    /// Records that the application no longer needs the claim.
    pub(crate) fn begin_cleanup(&mut self) {
        if !std::mem::replace(&mut self.is_cleaning_up, true) {
            self.shared.cleanups.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Counts a held lock, until this is dropped.
pub(crate) struct Holding(Arc<Shared>);

impl Shared {
    pub(crate) fn new(
        backend: Arc<dyn Backend>,
        clock: Clock,
        timeouts: Timeouts,
        options: LockOptions,
        has_name_labels: bool,
    ) -> Self {
        Self {
            capabilities: backend.capabilities().normalized(),
            backend,
            metrics: ClientMetrics::new(&clock, has_name_labels),
            log: FailureLog::new(&clock),
            clock,
            op_timeout: timeouts.op_timeout,
            connect_timeout: timeouts.connect_timeout,
            options,
            queues: Arc::default(),
            highest_tokens: HighestTokens::default(),
            process: std::process::id(),
            is_on_given_runtime: false,
            has_stop_margin: false,
            owners: Mutex::default(),
            is_closing: AtomicBool::new(false),
            slow_calls: Observable::default(),
            next_interruption: Mutex::new(BootTime::from_boot(Duration::ZERO)),
            cleanups: AtomicUsize::new(0),
            holds: AtomicUsize::new(0),
            first_hold: Notify::new(),
            kept: Mutex::default(),
            replies: Replies::default(),
            nothing_kept: Notify::new(),
            left: Mutex::default(),
        }
    }

    /// Whether this is the process in which the client was made.
    pub(crate) fn is_here(&self) -> bool {
        self.process == std::process::id()
    }

    /// # Errors
    ///
    /// Closed in a fork.
    pub(crate) fn check_here(&self) -> Result<()> {
        if self.is_here() {
            return Ok(());
        }
        let message = "the client cannot be used after a fork; create a new client in this process";
        Err(Error::new(ErrorKind::Closed, message))
    }

    /// # Errors
    ///
    /// Closed when nothing new may begin.
    pub(crate) fn check_open(&self) -> Result<()> {
        self.check_here()?;
        if self.is_closing() {
            return Err(Error::new(ErrorKind::Closed, "the client was closed"));
        }
        Ok(())
    }

    /// A new owner. Only to be called in the process [of the client](Self::is_here).
    pub(crate) fn new_owner(&self) -> OwnerId {
        let mut owners = self.owners.lock().unwrap_or_else(PoisonError::into_inner);
        owners.pop().unwrap_or_else(|| {
            let [new, others @ ..] = OwnerId::random_many();
            owners.extend(others);
            new
        })
    }

    /// Refuses new work, and lets everything that is under way end.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.wake_keepers();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    fn kept(&self) -> MutexGuard<'_, HashMap<u64, (LockName, Arc<Bell>)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets every keeper check the clock, and whether the client is being closed.
    pub(crate) fn wake_keepers(&self) {
        // In the order of their tickets, since that of the map is random and cannot be seeded.
        let bells = BTreeMap::from_iter(self.kept().iter().map(|(ticket, (_, bell))| (*ticket, Arc::clone(bell))));
        bells.values().for_each(|bell| bell.ring());
    }

    /// Watches the clock for a moment. If it has run ahead of the timers, all keepers have to check it.
    pub(crate) async fn notice_jump(&self) {
        if self.clock.has_jumped().await {
            self.wake_keepers();
        }
    }

    /// Notes that a claim on `name` is under way.
    pub(crate) fn keeping(self: &Arc<Self>, ticket: u64, name: &LockName, bell: &Arc<Bell>) -> Kept {
        self.kept().insert(ticket, (name.clone(), Arc::clone(bell)));
        if self.is_closing() {
            // The client may have been closed before the bell was registered.
            bell.ring();
        }
        Kept { shared: Arc::clone(self), ticket, is_cleaning_up: false }
    }

    /// Sends the result of an acquire or a release to its caller. Returns `false` if the caller is known to have gone.
    pub(crate) fn reply<T: Send + 'static>(&self, sender: oneshot::Sender<T>, value: T) -> bool {
        if self.is_on_given_runtime || self.kept().len() <= MANY_CLAIMS {
            return sender.send(value).is_ok();
        }
        self.replies.send_later(sender, value);
        true
    }

    pub(crate) fn has_pending_cleanups(&self) -> bool {
        self.cleanups.load(Ordering::Relaxed) > 0
    }

    /// Resolves when no claim is under way.
    pub(crate) async fn nothing_kept(&self) {
        while !self.kept().is_empty() {
            self.nothing_kept.notified().await;
        }
    }

    /// Notes that a lock is held.
    pub(crate) fn holding(self: &Arc<Self>) -> Holding {
        if self.holds.fetch_add(1, Ordering::SeqCst) == 0 {
            self.first_hold.notify_one();
        }
        Holding(Arc::clone(self))
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.holds.load(Ordering::SeqCst) > 0
    }

    /// Resolves when a lock is held.
    pub(crate) async fn first_hold(&self) {
        while !self.is_holding() {
            self.first_hold.notified().await;
        }
    }

    /// What has not been given back.
    pub(crate) fn left(&self) -> Vec<LockName> {
        let (now, kept) = (self.clock.now(), self.kept());
        let left = self.left.lock().unwrap_or_else(PoisonError::into_inner);
        let left = left.iter().filter(|(_, ended)| **ended > now).map(|(name, _)| name);
        kept.values().map(|(name, _)| name).chain(left).cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Notes that `name` could not be given back.
    pub(crate) fn note_left(&self, name: &LockName, ended: BootTime) {
        let now = self.clock.now();
        let mut left = self.left.lock().unwrap_or_else(PoisonError::into_inner);
        left.retain(|_, ended| *ended > now);
        let latest = left.entry(name.clone()).or_insert(ended);
        *latest = ended.max(*latest);
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        if self.is_cleaning_up {
            self.shared.cleanups.fetch_sub(1, Ordering::Relaxed);
        }
        let mut kept = self.shared.kept();
        kept.remove(&self.ticket);
        if kept.is_empty() {
            self.shared.nothing_kept.notify_one();
        }
    }
}

/// A random time between half of `pause` and all of it, so that many waiters don't ask in step.
pub(crate) fn jittered(pause: Duration) -> Duration {
    pause / 2 + pause.mul_f32(fastrand::f32() / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryBackend;

    #[test]
    fn a_fork_is_not_at_home() {
        let options = LockOptions::default();
        let mut shared =
            Shared::new(Arc::new(MemoryBackend::new()), Clock::system(), Timeouts::default(), options, false);
        assert!(shared.is_here());
        shared.process += 1;
        assert!(!shared.is_here());
    }
}
