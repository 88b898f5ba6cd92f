//! The client's side of the queue of waiters, which `queue.lua` keeps on the server.
//!
//! A client subscribes to a channel of its own before it joins a lock's queue. So the server can call one waiter, and
//! can tell from the number of receivers that a waiter has exited.
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use lock_core::{Claim, LockName, OwnerId, Place};
use tokio::time::Instant;

use crate::keys::Keys;
use crate::subscriptions::Received;

/// How long a free lock is reserved for the waiter that was called. `TURN` in `queue.lua` is the same.
pub(crate) const TURN: Duration = Duration::from_millis(150);

/// How long a client works without the queue after the server has rejected it.
const SUSPENSION: Duration = Duration::from_secs(60);

/// One client's use of the queues on one server.
pub(crate) struct Queues {
    /// Distinguishes this client's channels from those of others.
    pub(crate) client: OwnerId,
    suspended_until: Mutex<Option<Instant>>,
}

impl Queues {
    pub(crate) fn new() -> Self {
        Self { client: OwnerId::random(), suspended_until: Mutex::default() }
    }

    /// Returns the channel on which this client's waiter for `name` is notified.
    pub(crate) fn channel(&self, keys: &Keys, name: &LockName) -> String {
        format!("{} {}", keys.queue(name), self.client)
    }

    pub(crate) fn are_suspended(&self) -> bool {
        self.suspended_until.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|until| Instant::now() < until)
    }

    /// Stops using the queues for a while, so that a missing permission is not logged by the server for each request.
    pub(crate) fn suspend(&self) {
        *self.suspended_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + SUSPENSION);
    }
}

/// The [`Place`] of a queued claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The score of its entry.
    pub(crate) ticket: u64,
    /// The messages on its channel before its last request. Any later one is for its watch.
    pub(crate) received: Received,
    /// Whether it also has to watch the lock's channel, because the holder may not know the queue.
    pub(crate) watches_lock: bool,
    /// The highest token that it has seen, since the core does not raise `above` once a claim has a place.
    pub(crate) above: u64,
}

impl Position {
    pub(crate) fn of(claim: &Claim) -> Option<Self> {
        let text = std::str::from_utf8(claim.place.as_ref()?.as_bytes()).ok()?;
        let mut numbers = text.split(' ').map(|number| number.parse::<u64>().ok());
        let mut next = || numbers.next().flatten();
        Some(Self {
            ticket: next()?,
            received: Received { immediate: next()?, standby: next()? },
            watches_lock: next()? == 1,
            above: next()?,
        })
    }
}

impl From<Position> for Place {
    fn from(position: Position) -> Self {
        let Position { ticket, received: Received { immediate, standby }, watches_lock, above } = position;
        Self::new(format!("{ticket} {immediate} {standby} {} {above}", u8::from(watches_lock)))
    }
}
