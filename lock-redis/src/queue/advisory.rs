//! The queue of waiters on its own, for Redlock, whose locks are granted by other scripts.
//!
//! These requests never connect or fail, and take at most a few turns: without a response, a claim does not queue.
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, ErrorKind, Place};
use redis::Value;
use tokio::time::timeout;

use crate::connection::{Connection, patience};
use crate::queue::{Position, TURN, ticket_of};
use crate::script::{Script, Word, millis};
use crate::server::Server;

static SCRIPT: Lazy<Script> =
    Lazy::new(|| Script::eager(concat!(include_str!("queue.lua"), include_str!("advisory.lua"))));

/// A claim's entry in a queue.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct QueueEntry {
    /// For the claim's next request, watch and release.
    pub place: Place,
    /// The lock's state on the queue's server.
    pub state: QueueState,
    /// When the claim has to check whether another waiter has missed its turn.
    pub retry_after: Option<Duration>,
}

/// The state of a lock for one of its waiters.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum QueueState {
    /// It is this waiter's turn.
    Free,
    /// It is another waiter's turn.
    Reserved,
    /// Another owner holds it.
    Held,
}

impl Server {
    /// Creates or renews the claim's entry, which stays until [`leave_queue`](Self::leave_queue). Unless it
    /// `may_subscribe`, it sends nothing for a lock that this client has not waited for recently.
    #[doc(hidden)]
    pub async fn enter_queue(&self, claim: &Claim, may_subscribe: bool) -> Option<QueueEntry> {
        let connection = self.present().filter(|_| self.has_queue())?;
        let channels = self.queues.channels(self.keys(), &claim.name);
        let _subscriptions = if may_subscribe { self.queues.subscribe(&connection, &channels).await } else { None };
        let received = channels.received(&connection)?;
        let args: [Word<'_>; 4] = [&claim.owner, &ticket_of(claim), &millis(claim.ttl), &self.queues.client];
        let response = self.run_advisory(&connection, claim, &args).await?;
        let (ticket, state, check_after, watches_lock, has_alarm): (u64, String, i64, bool, bool) =
            redis::from_redis_value(response).ok()?;
        Some(QueueEntry {
            place: Position { ticket, received, watches_lock, has_alarm, above: 0 }.into(),
            state: match state.as_str() {
                "free" => QueueState::Free,
                "reserved" => QueueState::Reserved,
                _ => QueueState::Held,
            },
            retry_after: u64::try_from(check_after).ok().map(Duration::from_millis),
        })
    }

    /// Removes the claim's entry, and calls the next waiter unless another owner holds the lock.
    #[doc(hidden)]
    pub async fn leave_queue(&self, claim: &Claim) {
        if let Some(connection) = self.present().filter(|_| self.has_queue()) {
            self.run_advisory(&connection, claim, &[&claim.owner, &ticket_of(claim)]).await;
        }
    }

    async fn run_advisory(&self, connection: &Arc<Connection>, claim: &Claim, args: &[Word<'_>]) -> Option<Value> {
        let name = &claim.name;
        let keys: [Word<'_>; 3] = [&self.keys().lock(name), &self.keys().turn(name), &self.keys().queue(name)];
        let result = timeout(TURN, connection.run(&SCRIPT, &keys, args, patience(claim.ttl))).await.ok()?;
        if result.as_ref().is_err_and(|error| error.kind() != ErrorKind::Unavailable) {
            self.queues.suspend();
        }
        result.ok()
    }
}
