//! Waits for a release, a waiter's turn or the loss of a grant, with Pub/Sub.
//!
//! Each held lock has a watch. So whatever a holder does not need while it waits is boxed, to keep its future small.
use std::error::Error as _;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Backoff;
use lock_core::{Claim, Error, ErrorKind, Holder, LockName, Mode, Result, Watching};
use redis::{RedisError, Value};
use tokio::time::{sleep, timeout};

use crate::connection::reconnect::Connector;
use crate::connection::subscription::Subscription;
use crate::connection::{Connection, STALL_TIMEOUT};
use crate::protocol::shared;
use crate::queue::{ALARM, Position, Queues, TURN};
use crate::stored_grant::has_owner;

/// The range of the backoff between a holder's attempts to subscribe.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Returns when `watch` succeeds, and so never if it cannot subscribe. A holder's watch is retried during an outage.
/// The core restarts a waiter's, but a holder's only if the outage has also affected one of its extensions.
pub(crate) async fn retry<F: Future<Output = Result<()>>>(what: Watching, watch: impl Fn() -> F) {
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    while let Err(kind) = watch().await.map_err(|error| error.kind()) {
        if what != Watching::Grant || kind != ErrorKind::Unavailable {
            return pending().await;
        }
        sleep(backoff.advance()).await;
    }
}

/// Waits until `what` may have occurred. Fails if it cannot subscribe, or is redirected within a cluster.
pub(crate) async fn wait(connector: &Connector, queues: &Queues, claim: &Claim, what: Watching) -> Result<()> {
    match Position::of(claim).filter(|_| what == Watching::Turn) {
        None => watch_lock(connector, queues, claim, what).await,
        Some(position) => Box::pin(watch_queued(connector, queues, claim, position)).await,
    }
}

async fn watch_queued(connector: &Connector, queues: &Queues, claim: &Claim, position: Position) -> Result<()> {
    tokio::select! {
        biased;
        result = watch_turn(connector, queues, claim, position) => result,
        // If this fails, the claim is still called by a holder that uses the queue.
        Ok(()) = watch_lock(connector, queues, claim, Watching::Turn), if position.watches_lock => Ok(()),
    }
}

/// Waits until a queued claim is called, or has to check whether another waiter has missed its turn.
async fn watch_turn(connector: &Connector, queues: &Queues, claim: &Claim, position: Position) -> Result<()> {
    let connection = connector.get().await?;
    let channels = queues.channels(&connection, &claim.name);
    // Without the subscriptions, a message may have been missed.
    if channels.received(&connection).is_none() {
        return Ok(());
    }
    let Ok([mut own, alarm]) = channels.subscribe(&connection).await else { return Ok(()) };
    let called = async {
        own.until(|received| received.total != position.received.own).await;
        let _ = timeout(TURN, own.until(|received| received.immediate != position.received.calls)).await;
    };
    tokio::select! {
        () = called => Ok(()),
        () = watch_alarm(alarm, position) => Ok(()),
    }
}

async fn watch_lock(connector: &Connector, queues: &Queues, claim: &Claim, what: Watching) -> Result<()> {
    let connection = connector.get().await?;
    let key = connection.keys.lock(&claim.name).to_string();
    let mut subscription = match Box::pin(Subscription::new(&connection, &key)).await {
        Ok(subscription) => subscription,
        // The connection has failed meanwhile, which ends every watch on it.
        Err(_) if connection.has_ended() => return Ok(()),
        Err(error) => return Err(error),
    };
    loop {
        // Messages from before the subscription are lost, so the key is read.
        let is_due = match Box::pin(has_occurred(queues, &connection, claim, what)).await {
            Err(error) if is_redirect(&error) && connection.config().role().is_in_cluster() => return Err(error),
            // If the key cannot be read, a message may still arrive.
            result => result.unwrap_or(false),
        };
        // This also returns if the connection ends, since no message can arrive then.
        if is_due || !subscription.message().await || what == Watching::Turn {
            return Ok(());
        }
    }
}

async fn has_occurred(queues: &Queues, connection: &Arc<Connection>, claim: &Claim, what: Watching) -> Result<bool> {
    if claim.mode == Mode::Shared {
        return shared::check(queues, connection, claim, what).await;
    }
    let key = connection.keys.lock(&claim.name).to_string();
    Ok(match connection.send(redis::cmd("GET").arg(key), STALL_TIMEOUT).await? {
        // A holder checks whether it has lost its grant, and a waiter whether it has missed a grant.
        Value::BulkString(value) => has_owner(&value, claim.owner) == (what == Watching::Turn),
        value => value == Value::Nil,
    })
}

fn is_redirect(error: &Error) -> bool {
    error.source().and_then(|source| source.downcast_ref::<RedisError>()?.redirect_node()).is_some()
}

/// Returns the arguments of a watch that returns when `holder` releases the lock `name`.
#[doc(hidden)]
pub fn watch_for_release(name: &LockName, holder: &Holder) -> (Claim, Watching) {
    // A watch does not use the TTL.
    let mut claim = Claim::new(name.clone(), Duration::ZERO);
    match holder.owner.parse() {
        Ok(owner) if holder.token.is_some() => {
            claim.owner = owner;
            claim.mode = holder.mode;
            (claim, Watching::Grant)
        }
        // Another library holds the lock.
        _ => (claim, Watching::Turn),
    }
}

/// Returns when the alarm was neither postponed nor cancelled in time, or the connection has ended.
async fn watch_alarm(mut alarm: Subscription, position: Position) {
    let mut seen = position.received.alarm;
    let mut is_set = position.has_alarm;
    loop {
        let message = alarm.until(|received| received.total != seen);
        let received = if is_set { timeout(ALARM, message).await.ok().flatten() } else { message.await };
        let Some(received) = received else { return };
        seen = received.total;
        is_set = received.ends_with_standby;
    }
}
