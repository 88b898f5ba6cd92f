//! Serves the writers that wait for a lock in the order of their arrival.
//!
//! A refused writer gets a [`QueuePlace`], and keeps it until it is granted the lock or released. A free lock is
//! reserved for the first waiter for one [`TURN`]. After that, another writer may acquire it, and removes the places
//! ahead of its own. So a stopped process delays the others once. Its next request restores its place.
//!
//! The queue only refuses, so mutual exclusion does not depend on it, and its errors are ignored. Readers, single
//! attempts, short waits and writers without a place bypass it.
use std::collections::HashMap;
use std::fs::File;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Attempt, BootTime, Claim, Contention, LockName, Mode, OwnerId, Place, Result};

use super::place::{QueuePlace, WaitersAhead};
use crate::blocking_calls::{Locks, run_steps};
use crate::liveness::clock_id::ClockId;
use crate::protocol::generation::Generation;
use crate::protocol::lock_state::LockState;
use crate::protocol::read_confirmed;
use crate::storage::root::Root;

/// How long the first waiter may take to acquire a free lock.
pub(super) const TURN: Duration = Duration::from_millis(50);

/// The queued writers of one backend. All methods that take `Locks` may block.
#[derive(Debug, Default)]
pub(crate) struct Queues {
    waiters: Mutex<HashMap<OwnerId, Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    place: QueuePlace,
    /// When this waiter first saw the lock free, since the last grant that it has noticed.
    vacancy: Option<Vacancy>,
}

/// A moment at which a lock was free. Each grant starts a new generation.
#[derive(Clone, Copy, Debug)]
struct Vacancy {
    generation: Generation,
    seen_at: BootTime,
}

impl Queues {
    pub(crate) const KEEPS_ORDER: bool = true;

    /// Acquires the lock, unless it is reserved for another waiter.
    pub(crate) fn acquire(&self, locks: &Locks, claim: &Claim) -> Result<Attempt> {
        if !claim.may_queue || claim.mode == Mode::Shared {
            return locks.acquire(claim);
        }
        if let Ok(Some(remaining)) = self.remaining_turn(locks, claim) {
            let place = claim.place.clone().unwrap_or_else(queued);
            return Ok(Attempt::Contended(Contention::new().with_retry_after(remaining).with_place(place)));
        }
        let mut attempt = locks.acquire(claim)?;
        match &mut attempt {
            Attempt::Granted(_) => self.leave(claim.owner),
            Attempt::Contended(contention) => {
                if self.join(locks, claim) {
                    contention.place.get_or_insert_with(queued);
                }
            }
        }
        Ok(attempt)
    }

    pub(crate) fn leave(&self, owner: OwnerId) {
        let waiter = lock(&self.waiters).remove(&owner);
        drop(waiter);
    }

    /// Opens the pipes of the two nearest waiters ahead of the claim. Returns `None` if the claim has no place.
    pub(super) fn nearest_pipes(&self, locks: &Locks, claim: &Claim) -> Result<Option<Vec<File>>> {
        let Some(own) = self.place_name(claim.owner) else { return Ok(None) };
        let Some(root) = Root::open(&locks.config)? else { return Ok(None) };
        let Some(ahead) = WaitersAhead::list(&root, &claim.name, Some(&own))? else { return Ok(None) };
        Ok(Some(ahead.live_pipes().take(2).collect()))
    }

    /// Returns for how much longer the lock is reserved for a waiter ahead, if it is. The claim then has a place.
    fn remaining_turn(&self, locks: &Locks, claim: &Claim) -> Result<Option<Duration>> {
        let own = self.place_name(claim.owner);
        let Some(root) = Root::open(&locks.config)? else { return Ok(None) };
        let Some(ahead) = WaitersAhead::list(&root, &claim.name, own.as_deref())? else { return Ok(None) };
        if ahead.is_own_removed {
            self.restore(&root, claim.owner);
        }
        // A short wait could end during the turn of a stopped waiter, and so fail although the lock is free.
        let is_short_wait = claim.remaining_wait < TURN * 2;
        if is_short_wait || ahead.live_pipes().next().is_none() {
            return Ok(None);
        }
        let Some(current) = read_vacancy(locks, &claim.name)? else { return Ok(None) };
        self.join(locks, claim);
        let Some(free_for) = self.record(claim.owner, current) else { return Ok(None) };
        if free_for < TURN {
            return Ok(Some(TURN - free_for));
        }
        ahead.remove_all();
        Ok(None)
    }

    /// Returns for how long the waiter has seen the lock free, or `None` if it has no place.
    fn record(&self, owner: OwnerId, current: Vacancy) -> Option<Duration> {
        let mut waiters = lock(&self.waiters);
        let vacancy = &mut waiters.get_mut(&owner)?.vacancy;
        vacancy.take_if(|earlier| earlier.generation != current.generation);
        Some(current.seen_at.since(vacancy.get_or_insert(current).seen_at))
    }

    /// Gives the claim a place, unless it has one. Returns `false` if none is available.
    fn join(&self, locks: &Locks, claim: &Claim) -> bool {
        if lock(&self.waiters).contains_key(&claim.owner) {
            return true;
        }
        let Ok(Some(root)) = Root::open(&locks.config) else { return false };
        let Ok(Some(place)) = QueuePlace::join(&root, &claim.name) else { return false };
        lock(&self.waiters).insert(claim.owner, Waiter { place, vacancy: None });
        true
    }

    fn restore(&self, root: &Root<'_>, owner: OwnerId) {
        // The map must not be locked during a call that may block.
        let Some(mut waiter) = lock(&self.waiters).remove(&owner) else { return };
        let _ = waiter.place.restore(root);
        lock(&self.waiters).insert(owner, waiter);
    }

    fn place_name(&self, owner: OwnerId) -> Option<String> {
        lock(&self.waiters).get(&owner).map(|waiter| waiter.place.name.clone())
    }
}

/// lock-core always releases a claim that has a place, and that release leaves the queue.
fn queued() -> Place {
    Place::new("queued")
}

/// Returns `None` unless the lock is free.
fn read_vacancy(locks: &Locks, name: &LockName) -> Result<Option<Vacancy>> {
    locks.in_directory(name, None, |directory| {
        let here = ClockId::here()?;
        let Some(snapshot) = run_steps(read_confirmed(directory, here))? else { return Ok(None) };
        let is_free = matches!(snapshot.state(here), LockState::Free(_));
        Ok(is_free.then_some(Vacancy { generation: snapshot.generation, seen_at: snapshot.now }))
    })
}
