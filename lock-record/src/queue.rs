//! Orders a lock's waiters, on a best-effort basis. The queue can refuse a claim but never grants one, so mutual
//! exclusion does not depend on it.
//!
//! Waiters are ordered by their *tickets*. A ticket is the lock's highest token at the time of the waiter's first
//! refusal. The client keeps the ticket. So if the queue is full or the entry is dropped, the waiter can enter later,
//! and still be ahead of newer waiters.
use std::time::Duration;

use lock_core::{Claim, Place};
use serde::{Deserialize, Serialize};

use crate::capacity::Load;
use crate::time::ServerTime;

/// The maximum length of the queue. It limits the size of a record, and the number of writes that renew queue entries.
const MAX_WAITERS: usize = 16;

/// How long a free lock is reserved for the queue. That is enough for a waiter to notice, since it polls at least every
/// 2 s.
pub(crate) const TURN: Duration = Duration::from_secs(3);

/// The longest TTL of an entry, and so the longest time for which a crashed writer's entry blocks new readers.
pub(crate) const MAX_TTL: Duration = Duration::from_secs(30);

/// Returns how many waiters may queue if each of them writes once per `interval`. `attempt_time` is the time for one
/// read and write. The waiters have to leave the record free for grants, extensions and releases most of the time.
pub(crate) fn affordable_length(interval: Duration, attempt_time: Duration) -> usize {
    const ATTEMPTS_PER_WRITE: u32 = 3;
    const ALWAYS_AFFORDABLE: Duration = Duration::from_secs(5);
    if interval >= ALWAYS_AFFORDABLE {
        return usize::MAX;
    }
    interval.div_duration_f32(attempt_time * ATTEMPTS_PER_WRITE) as usize
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Queue {
    pub(crate) waiters: Vec<Waiter>,
    /// All entries expire at this time, unless a grant or an extension postpones it. So if several waiters crash
    /// together, they delay the other clients by one turn in total, instead of one turn each.
    pub(crate) turn_ends: ServerTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Waiter {
    pub(crate) owner: String,
    pub(crate) shared: bool,
    pub(crate) ticket: u64,
    pub(crate) deadline: ServerTime,
    pub(crate) about: String,
    /// For a reader, the load that it will cause once it holds the lock. Later readers leave room for that load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) load: Option<Load>,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(crate) fn find(&self, owner: &str) -> Option<usize> {
        self.waiters.iter().position(|waiter| waiter.owner == owner)
    }

    /// Returns the position of `owner` in the queue. If it has no entry, returns the position at which it would enter.
    pub(crate) fn position(&self, owner: &str, ticket: u64) -> usize {
        self.find(owner).unwrap_or_else(|| self.waiters.iter().take_while(|waiter| waiter.ticket <= ticket).count())
    }

    /// Inserts a waiter, and returns whether its position is within the maximum length. If the queue is full, the last
    /// waiter is dropped.
    pub(crate) fn insert(&mut self, position: usize, waiter: Waiter) -> bool {
        self.waiters.insert(position, waiter);
        self.waiters.truncate(MAX_WAITERS);
        position < MAX_WAITERS
    }

    /// Removes the entry of `owner`, and returns whether there was one.
    pub(crate) fn remove(&mut self, owner: &str) -> bool {
        let Some(position) = self.find(owner) else { return false };
        self.waiters.remove(position);
        true
    }

    pub(crate) fn remove_expired(&mut self, now: ServerTime) {
        self.waiters.retain(|waiter| waiter.deadline.min(self.turn_ends) > now);
    }
}

/// What a waiter keeps between its requests, as its [`Place`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WaiterState {
    pub(crate) ticket: u64,
    /// Whether the record had an entry for the waiter after its last request.
    pub(crate) is_stored: bool,
}

impl WaiterState {
    /// Returns `None` before the claim's first refusal.
    pub(crate) fn of(claim: &Claim) -> Option<Self> {
        Self::parse(claim.place.as_ref()?)
    }

    pub(crate) fn parse(place: &Place) -> Option<Self> {
        serde_json::from_slice(place.as_bytes()).ok()
    }

    pub(crate) fn into_place(self) -> Place {
        Place::new(serde_json::to_vec(&self).expect("it has only string keys"))
    }
}
