//! Joins and leaves the queue of waiters without acquiring the lock. Redlock uses this, because its own scripts grant
//! its locks.
//!
//! These functions never open a connection, never return an error, and take at most a few turns. If the server does not
//! respond in that time, the claim simply does not queue.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Place};
use redis::Value;

use super::{Position, Queues, ticket_of};
use crate::connection::{Connection, stall_timeout_for};
use crate::script::{Script, Word, millis, script};
use crate::stored_grant::remaining;

static SCRIPT: Lazy<Script> = script!(eager: "queue.lua", "advisory.lua");

/// A claim's entry in a queue.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueueEntry {
    /// The place that the claim passes to its next request, watch and release.
    pub place: Place,
    /// The lock's state on the queue's server.
    pub state: QueueState,
    /// How long the claim waits before it checks whether another waiter has missed its turn.
    pub retry_after: Option<Duration>,
}

impl QueueEntry {
    /// Creates an entry, for a test double of a server.
    pub fn new(place: Place, state: QueueState, retry_after: Option<Duration>) -> Self {
        Self { place, state, retry_after }
    }
}

/// The state of a lock for one of its waiters.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueState {
    /// It is this waiter's turn.
    Free,
    /// The server has announced this waiter's turn. The other servers may not have received the release yet.
    Announced,
    /// It is another waiter's turn.
    Reserved,
    /// Another owner holds the lock.
    Held,
    /// Another owner holds the lock, and at least two waiters are ahead of this one.
    HeldWithWaiters,
}

/// Creates or renews the claim's entry, which stays until [`leave`].
///
/// No request is sent if the server has just announced the claim's turn.
///
/// A claim can queue only while the client is subscribed to the lock's waiter channels. If `may_subscribe` is false,
/// the client is subscribed only if it has waited for this lock recently. Without the subscriptions, this function
/// sends no request and returns `None`.
pub(crate) async fn enter(
    queues: &Queues,
    connection: &Arc<Connection>,
    claim: &Claim,
    may_subscribe: bool,
) -> Option<QueueEntry> {
    if !queues.are_enabled() {
        return None;
    }
    let channels = queues.channels(connection, &claim.name);
    let _subscriptions = if may_subscribe { queues.within_turn(channels.subscribe(connection)).await } else { None };
    let received = channels.received(connection)?;
    if let Some(position) = Position::of(claim)
        && channels.has_announced_turn(connection, position.received)
    {
        // A request would only confirm the turn that the server has announced.
        let place = Position { received, ..position }.into();
        return Some(QueueEntry { place, state: QueueState::Announced, retry_after: None });
    }

    let args: [Word<'_>; 4] = [&claim.owner, &ticket_of(claim), &millis(claim.ttl), &queues.client];
    let response = run(queues, connection, claim, &args).await?;
    let (ticket, state, check_after, watches_lock, has_alarm): (u64, String, i64, bool, bool) =
        redis::from_redis_value(response).ok()?;
    Some(QueueEntry {
        place: Position { ticket, received, watches_lock, has_alarm, above: 0 }.into(),
        state: match state.as_str() {
            "free" => QueueState::Free,
            "reserved" => QueueState::Reserved,
            "behind" => QueueState::HeldWithWaiters,
            _ => QueueState::Held,
        },
        retry_after: remaining(check_after),
    })
}

/// Removes the claim's entry, and calls the next waiter unless another owner holds the lock.
pub(crate) async fn leave(queues: &Queues, connection: &Arc<Connection>, claim: &Claim) {
    if queues.are_enabled() {
        run(queues, connection, claim, &[&claim.owner, &ticket_of(claim)]).await;
    }
}

async fn run(queues: &Queues, connection: &Arc<Connection>, claim: &Claim, args: &[Word<'_>]) -> Option<Value> {
    let name = &claim.name;
    let keys: [Word<'_>; 3] = [&connection.keys.lock(name), &connection.keys.turn(name), &connection.keys.queue(name)];
    queues.within_turn(connection.run(&SCRIPT, &keys, args, stall_timeout_for(claim.ttl))).await
}
