//! The client's side of the queue of waiters, which `queue.lua` keeps on the server.
//!
//! A client subscribes to a private channel before it joins a lock's queue. The server "calls" a single waiter by
//! publishing on that channel. If the message has no receivers, the server knows that the waiter has exited.
pub(crate) mod advisory;

use std::fmt::{self, Display};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Claim, ErrorKind, LockName, OwnerId, Place, Result};
use redis::Value;
use tokio::time::{Instant, timeout};

use crate::connection::Connection;
use crate::connection::subscription::Subscription;
use crate::script::{Script, Word};

/// The length of a turn: how long a free lock is reserved for the waiter that was called. `TURN` in `queue.lua` has the
/// same value.
pub(crate) const TURN: Duration = Duration::from_millis(120);

/// The time from the last message on the alarm channel until the alarm goes off, which makes every waiter check the
/// lock.
///
/// This is the sum of three times. A turn can start up to `ALARM_INTERVAL` (see `queue.lua`) after that message. The
/// turn lasts for `TURN`. After the turn, the second waiter has 20 ms to cancel the alarm.
pub(crate) const ALARM: Duration = Duration::from_millis(220);

/// How long a client works without the queue after the server has rejected it.
const SUSPENSION: Duration = Duration::from_secs(60);

/// The two alternatives for the keys of a script that can use the queue.
#[derive(Clone, Copy)]
pub(crate) struct KeyLists<'a> {
    pub(crate) with_queue: &'a [Word<'a>],
    pub(crate) without_queue: &'a [Word<'a>],
}

/// One client's use of the queues on one server.
pub(crate) struct Queues {
    /// Distinguishes this client's channels from those of others.
    pub(crate) client: OwnerId,
    is_proxied: bool,
    suspended_until: Mutex<Option<Instant>>,
}

impl Queues {
    pub(crate) fn new(is_proxied: bool) -> Self {
        Self { client: OwnerId::random(), is_proxied, suspended_until: Mutex::default() }
    }

    pub(crate) fn channels(&self, connection: &Connection, name: &LockName) -> WaiterChannels {
        let alarm = connection.keys.queue(name).to_string();
        WaiterChannels { own: format!("{alarm} {}", self.client), alarm }
    }

    /// Returns whether scripts should use the queue's keys.
    pub(crate) fn are_enabled(&self) -> bool {
        let suspended_until = *lock(&self.suspended_until);
        !self.is_proxied && suspended_until.is_none_or(|until| Instant::now() >= until)
    }

    /// Runs `script` with the queue's keys if the queues are enabled. If the server denies that, retries without them.
    pub(crate) async fn run(
        &self,
        connection: &Arc<Connection>,
        script: &Script,
        keys: KeyLists<'_>,
        args: &[Word<'_>],
        stall_timeout: Duration,
    ) -> Result<Value> {
        let has_queue = self.are_enabled();
        let preferred_keys = if has_queue { keys.with_queue } else { keys.without_queue };
        match connection.run(script, preferred_keys, args, stall_timeout).await {
            Err(error) if has_queue && error.kind() == ErrorKind::Denied => {
                // Boxed to keep the future of every other request small.
                let response = Box::pin(connection.run(script, keys.without_queue, args, stall_timeout)).await?;
                self.suspend();
                Ok(response)
            }
            result => result,
        }
    }

    /// Returns `None` if `request` fails or takes longer than a turn. A client whose requests are that slow would miss
    /// every turn, so it should not queue.
    ///
    /// Any error other than an outage also suspends the queues.
    pub(crate) async fn within_turn<T>(&self, request: impl Future<Output = Result<T>>) -> Option<T> {
        let result = timeout(TURN, request).await.ok()?;
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
            self.suspend();
        }
        result.ok()
    }

    /// Stops using the queues for a while. Otherwise the server would log a missing permission for each request.
    pub(crate) fn suspend(&self) {
        *lock(&self.suspended_until) = Some(Instant::now() + SUSPENSION);
    }
}

/// The channels of a client's waiter for one lock.
pub(crate) struct WaiterChannels {
    /// The client's private channel, on which the server calls the waiter.
    pub(crate) own: String,
    /// The channel of the alarm, which all waiters for the lock share.
    pub(crate) alarm: String,
}

/// The subscriptions to the [`WaiterChannels`].
pub(crate) struct WaiterSubscriptions {
    pub(crate) own: Subscription,
    pub(crate) alarm: Subscription,
}

impl WaiterChannels {
    pub(crate) async fn subscribe(&self, connection: &Arc<Connection>) -> Result<WaiterSubscriptions> {
        let (own, alarm) =
            tokio::try_join!(Subscription::new(connection, &self.own), Subscription::new(connection, &self.alarm))?;
        Ok(WaiterSubscriptions { own, alarm })
    }

    /// Returns the message counts, or `None` unless both channels are subscribed.
    pub(crate) fn received(&self, connection: &Connection) -> Option<MessageCounts> {
        let own = connection.channels().received(&self.own)?;
        let alarm = connection.channels().received(&self.alarm)?;
        Some(MessageCounts { calls: own.immediate, own: own.total, alarm: alarm.total })
    }

    /// Returns whether the waiter's own channel has received a message since the counts `earlier` were read, and its
    /// latest message has reserved the lock for this waiter.
    pub(crate) fn has_announced_turn(&self, connection: &Connection, earlier: MessageCounts) -> bool {
        connection.channels().received(&self.own).is_some_and(|own| own.total > earlier.own && own.ends_with_turn)
    }
}

/// How many messages a waiter's channels have received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageCounts {
    /// The messages on the waiter's own channel, other than `standby`.
    pub(crate) calls: u64,
    /// All messages on the waiter's own channel.
    pub(crate) own: u64,
    /// All messages on the alarm channel.
    pub(crate) alarm: u64,
}

/// The ticket argument for a claim whose ticket is unknown. The script then searches the queue for the claim's entry.
pub(crate) const ANY_TICKET: &str = "any";

/// The ticket argument for a claim without a queue entry.
pub(crate) const NO_TICKET: &str = "";

/// Returns the claim's ticket as an argument of a script.
pub(crate) fn ticket_of(claim: &Claim) -> impl Display + Sync + '_ {
    fmt::from_fn(|f| match Position::of(claim) {
        Some(position) => position.ticket.fmt(f),
        None => f.write_str(if claim.unsure { ANY_TICKET } else { NO_TICKET }),
    })
}

/// The [`Place`] of a queued claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The score of the claim's entry in the queue's sorted set, which determines the order of the waiters.
    pub(crate) ticket: u64,
    /// The message counts from just before the claim's last request. The claim's watch reacts only to later messages.
    pub(crate) received: MessageCounts,
    /// Whether the claim also has to watch the lock's channel. Clients that do not use the queue publish a release only
    /// there.
    pub(crate) watches_lock: bool,
    /// Whether the queue's alarm was set at the time of the claim's last request.
    pub(crate) has_alarm: bool,
    /// The highest token that the claim has seen. It is stored here because lock-core stops raising `Claim::above` once
    /// a claim has a place.
    pub(crate) above: u64,
}

impl Position {
    pub(crate) fn of(claim: &Claim) -> Option<Self> {
        let text = std::str::from_utf8(claim.place.as_ref()?.as_bytes()).ok()?;
        let mut fields = text.split(' ');
        let mut next = || fields.next()?.parse::<u64>().ok();
        Some(Self {
            ticket: next()?,
            received: MessageCounts { calls: next()?, own: next()?, alarm: next()? },
            watches_lock: next()? == 1,
            has_alarm: next()? == 1,
            above: next()?,
        })
    }
}

impl From<Position> for Place {
    fn from(position: Position) -> Self {
        let Position { ticket, received, watches_lock, has_alarm, above } = position;
        let MessageCounts { calls, own, alarm } = received;
        Self::new(format!("{ticket} {calls} {own} {alarm} {} {} {above}", u8::from(watches_lock), u8::from(has_alarm)))
    }
}
