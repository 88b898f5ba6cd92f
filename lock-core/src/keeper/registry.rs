//! The running keepers of a client, and the claims that they could not release.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use hashbrown::HashMap;
use tokio::sync::Notify;

use super::local_queue::QueueTicket;
use crate::base::lock;
use crate::lease::Signal;
use crate::{BootTime, LockName};

#[derive(Default)]
pub(crate) struct Registry {
    is_closing: AtomicBool,
    is_draining: AtomicBool,
    drain_started: Notify,
    /// The running keepers, by the numbers of their tickets.
    running: Mutex<HashMap<u64, RunningKeeper>>,
    emptied: Notify,
    /// How many keepers have only a release left to do, and how many tasks are closing a takeover mark.
    cleanups: AtomicUsize,
    /// How many keepers have a lease.
    holds: AtomicUsize,
    first_hold: Notify,
    unreleased: Mutex<Unreleased>,
}

struct RunningKeeper {
    name: LockName,
    signal: Arc<Signal>,
}

/// The grants that could not be released.
#[derive(Default)]
struct Unreleased {
    expires_by: BTreeMap<LockName, BootTime>,
    /// When `expires_by` reaches this size, its expired entries are removed. Removing them on each insertion would take
    /// quadratic time.
    prune_at: usize,
}

/// Keeps a keeper in the registry. Dropping the registration removes the keeper.
pub(super) struct Registration {
    registry: Arc<Registry>,
    ticket: u64,
    cleanup: Option<CleanupCount>,
}

/// Counts one task in `Registry::cleanups`, for as long as this value exists.
pub(super) struct CleanupCount(Arc<Registry>);

/// Counts one lease in `Registry::holds`, for as long as this value exists.
pub(super) struct HoldCount(Arc<Registry>);

impl Registry {
    pub(super) fn register(self: &Arc<Self>, name: &LockName, ticket: &QueueTicket) -> Registration {
        let keeper = RunningKeeper { name: name.clone(), signal: Arc::clone(&ticket.signal) };
        lock(&self.running).insert(ticket.number, keeper);
        if self.is_closing() {
            // `close` may have woken the keepers before this one was registered, so wake this one now.
            ticket.signal.notify();
        }
        Registration { registry: Arc::clone(self), ticket: ticket.number, cleanup: None }
    }

    /// Refuses new work, and makes all keepers finish.
    pub(crate) fn close(&self) {
        self.is_closing.store(true, Ordering::SeqCst);
        self.wake_all();
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// Refuses new acquisitions, and makes the keepers of waiting ones finish.
    pub(crate) fn drain(&self) {
        self.is_draining.store(true, Ordering::SeqCst);
        self.drain_started.notify_waiters();
        self.wake_all();
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::SeqCst)
    }

    pub(super) async fn wait_until_draining(&self) {
        // Subscribe before the check, so that a drain that starts after the check is not missed.
        let started = self.drain_started.notified();
        if !self.is_draining() {
            started.await;
        }
    }

    pub(super) fn wake_all(&self) {
        // Wake the keepers in the order of their tickets. The hash map's order is random, and the simulation cannot
        // seed it.
        let signals =
            BTreeMap::from_iter(lock(&self.running).iter().map(|(ticket, keeper)| (*ticket, keeper.signal.clone())));
        signals.values().for_each(|signal| signal.notify());
    }

    pub(super) fn len(&self) -> usize {
        lock(&self.running).len()
    }

    pub(crate) async fn wait_until_empty(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.len() == 0 {
                return;
            }
            emptied.await;
        }
    }

    pub(super) fn count_cleanup(self: &Arc<Self>) -> CleanupCount {
        self.cleanups.fetch_add(1, Ordering::Relaxed);
        CleanupCount(Arc::clone(self))
    }

    pub(crate) fn has_pending_cleanups(&self) -> bool {
        self.cleanups.load(Ordering::Relaxed) > 0
    }

    pub(super) fn count_hold(self: &Arc<Self>) -> HoldCount {
        let previous_holds = self.holds.fetch_add(1, Ordering::SeqCst);
        if previous_holds == 0 {
            self.first_hold.notify_one();
        }
        HoldCount(Arc::clone(self))
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.holds.load(Ordering::SeqCst) > 0
    }

    pub(super) async fn wait_until_holding(&self) {
        while !self.is_holding() {
            self.first_hold.notified().await;
        }
    }

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        // `unreleased` outlasts its keepers, since `close` reports it. Later entries prune the expired ones.
        let Self {
            running,
            cleanups,
            holds,
            unreleased: _,
            is_closing: _,
            is_draining: _,
            drain_started: _,
            emptied: _,
            first_hold: _,
        } = self;
        vec![
            ("keepers", lock(running).len()),
            ("cleanups", cleanups.load(Ordering::Relaxed)),
            ("holds", holds.load(Ordering::SeqCst)),
        ]
    }

    /// Returns the names that the service may still store for this client.
    pub(crate) fn unreleased(&self, now: BootTime) -> Vec<LockName> {
        let running = lock(&self.running);
        let unreleased = lock(&self.unreleased);
        let unexpired = unreleased.expires_by.iter().filter(|(_, until)| **until > now).map(|(name, _)| name);
        let names = running.values().map(|keeper| &keeper.name).chain(unexpired);
        let distinct: BTreeSet<LockName> = names.cloned().collect();
        Vec::from_iter(distinct)
    }

    pub(super) fn record_unreleased(&self, name: &LockName, until: BootTime, now: BootTime) {
        let Unreleased { expires_by, prune_at } = &mut *lock(&self.unreleased);
        if expires_by.len() >= *prune_at {
            expires_by.retain(|_, expiry| *expiry > now);
            *prune_at = expires_by.len() * 2;
        }
        let latest = expires_by.entry(name.clone()).or_insert(until);
        *latest = until.max(*latest);
    }
}

impl Registration {
    pub(super) fn begin_cleanup(&mut self) {
        self.cleanup.get_or_insert_with(|| self.registry.count_cleanup());
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut running = lock(&self.registry.running);
        running.remove(&self.ticket);
        if running.is_empty() {
            self.registry.emptied.notify_waiters();
        }
    }
}

impl Drop for CleanupCount {
    fn drop(&mut self) {
        self.0.cleanups.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for HoldCount {
    fn drop(&mut self) {
        self.0.holds.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn expired_grants_are_forgotten_and_others_are_reported() {
        let registry = Registry::default();
        let at = |seconds| BootTime::from_boot(Duration::from_secs(seconds));
        let name = |second: u64| LockName::new(second.to_string()).unwrap();
        (0..1000).for_each(|second| registry.record_unreleased(&name(second), at(second + 10), at(second)));
        assert_eq!(registry.unreleased(at(999)), Vec::from_iter((990..1000).map(name)));
        assert!(lock(&registry.unreleased).expires_by.len() <= 20);
    }

    #[test]
    fn expired_grants_are_pruned_only_when_the_number_of_grants_has_doubled() {
        let registry = Registry::default();
        let at = |seconds| BootTime::from_boot(Duration::from_secs(seconds));
        // The ninth grant finds 8 that have not expired. All 9 have expired when the others are recorded.
        for (numbers, now, size) in [(0..9, 0, 9), (9..16, 10, 16), (16..17, 10, 8)] {
            for number in numbers {
                registry.record_unreleased(&LockName::new(number.to_string()).unwrap(), at(now + 10), at(now));
            }
            assert_eq!(lock(&registry.unreleased).expires_by.len(), size);
        }
    }
}
