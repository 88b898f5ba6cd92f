//! The client's side of the queue of waiters, which `queue.lua` keeps on the server.
//!
//! A client subscribes to a channel of its own before it joins a lock's queue. So the server can call one waiter, and
//! can tell from the number of receivers that a waiter has exited.
use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use lock_core::internal::display_fn;
use lock_core::{Claim, ErrorKind, LockName, OwnerId, Place};
use tokio::time::{Instant, timeout};

use crate::connection::Connection;
use crate::keys::Keys;
use crate::subscriptions::{Received, Subscription};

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

    /// Returns `None` if the subscription fails or takes longer than a turn. Such a client would miss every turn.
    pub(crate) async fn subscribe(&self, connection: &Arc<Connection>, channel: &str) -> Option<Subscription> {
        let result = timeout(TURN, Subscription::new(connection, channel)).await.ok()?;
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
            self.suspend();
        }
        result.ok()
    }

    pub(crate) fn are_suspended(&self) -> bool {
        self.suspended_until.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|until| Instant::now() < until)
    }

    /// Stops using the queues for a while, so that a missing permission is not logged by the server for each request.
    pub(crate) fn suspend(&self) {
        *self.suspended_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now() + SUSPENSION);
    }
}

/// The scripts' ticket for a claim whose entry has to be searched for.
pub(crate) const ANY_TICKET: &str = "any";

/// Returns the claim's ticket as an argument of a script.
pub(crate) fn ticket_of(claim: &Claim) -> impl Display + Sync + '_ {
    display_fn(|f| match Position::of(claim) {
        Some(position) => position.ticket.fmt(f),
        None => f.write_str(if claim.unsure { ANY_TICKET } else { "" }),
    })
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
        })
    }
}

impl From<Position> for Place {
    fn from(position: Position) -> Self {
        let Position { ticket, received: Received { immediate, standby }, watches_lock } = position;
        Self::new(format!("{ticket} {immediate} {standby} {}", u8::from(watches_lock)))
    }
}
