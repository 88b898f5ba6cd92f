//! Waits for a release, a waiter's turn or the loss of a grant, with Pub/Sub.
//!
//! Each held lock has a watch, so the future of a watch must be small. Every step that a holder does not need while it
//! waits is therefore boxed.
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{Backoff, Lazy};
use lock_core::{Claim, Error, ErrorKind, Holder, LockName, Mode, Result, Watching};
use redis::Value;
use tokio::time::{sleep, timeout};

use crate::connection::reconnect::Connector;
use crate::connection::subscription::Subscription;
use crate::connection::{Connection, STALL_TIMEOUT};
use crate::error::redis_source;
use crate::protocol::shared;
use crate::queue::{ALARM, Position, Queues, TURN, WaiterSubscriptions};
use crate::script::{Script, script};
use crate::stored_grant::has_owner;

static OWNER: Lazy<Script> = script!(inspecting: "inspect/owner.lua");

/// The range of the backoff between a holder's attempts to subscribe.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// Runs `watch`, and returns when it succeeds. If a holder's watch fails because of an outage, it is retried. After any
/// other failure, this function never returns.
///
/// Only a holder needs the retry. lock-core restarts a waiter's watch itself, but it restarts a holder's watch only if
/// the outage has also affected an extension.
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
    match Position::of(claim) {
        Some(position) if what == Watching::Turn => Box::pin(watch_queued(connector, queues, claim, position)).await,
        _ => watch_lock(connector, queues, claim, what).await,
    }
}

/// Waits until a queued claim should request the lock again. To "call" a waiter is to notify it on its own channel.
async fn watch_queued(connector: &Connector, queues: &Queues, claim: &Claim, position: Position) -> Result<()> {
    tokio::select! {
        biased;
        result = watch_turn(connector, queues, claim, position) => result,
        // An error of `watch_lock` is ignored, because a holder that uses the queue still calls the claim.
        Ok(()) = watch_lock(connector, queues, claim, Watching::Turn), if position.watches_lock => Ok(()),
    }
}

/// Waits until a queued claim is called, or has to check whether another waiter has missed its turn.
async fn watch_turn(connector: &Connector, queues: &Queues, claim: &Claim, position: Position) -> Result<()> {
    let connection = connector.get().await?;
    let channels = queues.channels(&connection, &claim.name);
    // If the channels are not subscribed, the claim might have missed a message. So the wait ends immediately.
    if channels.received(&connection).is_none() {
        return Ok(());
    }
    let Ok(WaiterSubscriptions { mut own, alarm }) = channels.subscribe(&connection).await else { return Ok(()) };
    let called = async {
        own.until(|received| received.total != position.received.own).await;
        // If the message was a call, this wait ends immediately. If it was `standby`, the waiter ahead of this one has
        // been called, and this one waits for up to one turn before it checks the lock.
        let _ = timeout(TURN, own.until(|received| received.immediate != position.received.calls)).await;
    };
    tokio::select! {
        () = called => Ok(()),
        () = watch_alarm(alarm, position) => Ok(()),
    }
}

/// Waits on the lock's own channel, on which its releases are published, until `what` may have occurred.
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
        // Messages from before the subscription are lost, so the key is read to check whether the event has already
        // occurred.
        let is_due = match Box::pin(has_occurred(queues, &connection, claim, what)).await {
            Err(error) if is_redirect(&error) && connection.config().role().is_in_cluster() => return Err(error),
            // If the key cannot be read, keep waiting, because a message can still arrive.
            result => result.unwrap_or(false),
        };
        if is_due {
            return Ok(());
        }
        // Any message ends a waiter's watch, whereas a holder reads the key again. A lost connection ends both kinds of
        // watch, because no more messages can arrive.
        let is_connected = subscription.message().await;
        if !is_connected || what == Watching::Turn {
            return Ok(());
        }
    }
}

async fn has_occurred(queues: &Queues, connection: &Arc<Connection>, claim: &Claim, what: Watching) -> Result<bool> {
    if claim.mode == Mode::Shared {
        return shared::check(queues, connection, claim, what).await;
    }
    let key = connection.keys.lock(&claim.name);
    match connection.run(&OWNER, &[&key], &[], STALL_TIMEOUT).await? {
        // The lock is free.
        Value::Nil => Ok(true),
        // A waiter checks whether it already holds the lock, through a grant whose response it has missed.
        Value::BulkString(value) if what == Watching::Turn => Ok(has_owner(&value, claim.owner)),
        // A holder checks whether it has lost its grant.
        Value::BulkString(value) => Ok(!has_owner(&value, claim.owner)),
        _ => Ok(false),
    }
}

fn is_redirect(error: &Error) -> bool {
    redis_source(error).is_some_and(|source| source.redirect_node().is_some())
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
        // Another library holds the lock, so there is no owner ID to watch. Wait for the release as a waiter does.
        _ => (claim, Watching::Turn),
    }
}

/// Returns when the queue's alarm goes off, or the connection has ended.
///
/// The alarm makes all waiters check the lock, in case the first two are unresponsive. A `standby` message sets or
/// postpones the alarm, and any other message cancels it.
async fn watch_alarm(mut alarm: Subscription, position: Position) {
    let mut seen = position.received.alarm;
    let mut is_set = position.has_alarm;
    loop {
        let message = alarm.until(|received| received.total != seen);
        let received = if is_set {
            match timeout(ALARM, message).await {
                Ok(received) => received,
                // The alarm has gone off.
                Err(_) => return,
            }
        } else {
            message.await
        };
        // `None` means that the connection has ended.
        let Some(received) = received else { return };
        seen = received.total;
        is_set = received.ends_with_standby;
    }
}
