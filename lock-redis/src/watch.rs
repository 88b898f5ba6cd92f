use std::error::Error as _;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Claim, Error, Holder, LockName, Mode, Result, Watching};
use redis::{RedisError, Value};
use tokio::time::timeout;

use crate::connection::pubsub::Subscription;
use crate::connection::{Connection, PATIENCE};
use crate::queue::{ALARM, Position, TURN};
use crate::server::Server;
use crate::stored_grant::is_of;

impl Server {
    /// Waits until the event `what` may have occurred, as [`Backend::watch`](lock_core::Backend::watch) does.
    ///
    /// Also returns if the connection is lost. Never returns if the client cannot connect or subscribe.
    pub async fn watch(&self, claim: &Claim, what: Watching) {
        if self.try_watch(claim, what).await.is_err() {
            // Then the core asks again at intervals.
            pending().await
        }
    }

    /// Like [`watch`](Self::watch), but returns the error if it cannot subscribe, or is redirected within a cluster.
    pub(crate) async fn try_watch(&self, claim: &Claim, what: Watching) -> Result<()> {
        match Position::of(claim).filter(|_| what == Watching::Turn) {
            None => self.watch_lock(claim, what).await,
            Some(position) => tokio::select! {
                biased;
                result = self.watch_turn(claim, position) => result,
                // If this fails, the claim is still called by a holder that uses the queue.
                Ok(()) = self.watch_lock(claim, what), if position.watches_lock => Ok(()),
            },
        }
    }

    /// Waits until a queued claim is called, or has to check whether another waiter has missed its turn.
    async fn watch_turn(&self, claim: &Claim, position: Position) -> Result<()> {
        let channels = self.queues.channels(self.keys(), &claim.name);
        let connection = self.connection().await?;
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

    async fn watch_lock(&self, claim: &Claim, what: Watching) -> Result<()> {
        let key = self.keys().lock(&claim.name).to_string();
        let connection = self.connection().await?;
        let mut subscription = match Subscription::new(&connection, &key).await {
            Ok(subscription) => subscription,
            // The connection broke meanwhile, with every watch over it.
            Err(_) if connection.has_ended() => return Ok(()),
            Err(error) => return Err(error),
        };
        loop {
            // Messages from before the subscription are lost, but their effect shows.
            let has_come = match self.has_occurred(&connection, claim, what).await {
                Err(error) if is_redirect(&error) && self.config().role().is_in_cluster() => return Err(error),
                // If the key can't be read, a message may still come.
                result => result.unwrap_or(false),
            };
            // Without the connection no message would come.
            if has_come || !subscription.message().await || what == Watching::Turn {
                return Ok(());
            }
        }
    }

    async fn has_occurred(&self, connection: &Arc<Connection>, claim: &Claim, what: Watching) -> Result<bool> {
        if claim.mode == Mode::Shared {
            return self.check_reader(connection, claim, what).await;
        }
        let key = self.keys().lock(&claim.name).to_string();
        Ok(match connection.send(redis::cmd("GET").arg(key), PATIENCE).await? {
            // A holder checks whether its grant is gone, and a waiter whether it has missed a grant.
            Value::BulkString(value) => is_of(&value, claim.owner) == (what == Watching::Turn),
            value => value == Value::Nil,
        })
    }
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
