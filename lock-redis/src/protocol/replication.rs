//! Confirms grants and extensions with `WAIT`.
//!
//! `WAIT` covers only the writes of its own connection, and blocks that connection. So these scripts have a dedicated
//! connection, on which scripts and `WAIT` take turns: one `WAIT` confirms all scripts that completed before it.
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use std::{fmt, mem};

use lock_core::{Error, ErrorKind, Finding, Result};
use redis::Value;
use tokio::sync::oneshot;

use crate::connection::Connection;
use crate::connection::info::Info;
use crate::error::Unanswered;
use crate::preflight::settings::FAILOVER_RISK;

/// The source of every error of `WAIT`.
#[derive(Debug)]
pub(crate) struct Unconfirmed;

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the write was not confirmed by the replicas")
    }
}

impl std::error::Error for Unconfirmed {}

impl Connection {
    /// Runs `script` on this connection. If its result `is_grant`, also waits until the replicas have confirmed it.
    ///
    /// The script must write whenever it grants. Otherwise `WAIT` can succeed although the grant is not replicated.
    pub(crate) async fn run_confirmed<T>(
        self: &Arc<Self>,
        script: impl Future<Output = Result<T>>,
        is_grant: impl FnOnce(&T) -> bool,
        stall_timeout: Duration,
    ) -> Result<T> {
        let turn = self.turns.read().await;
        if self.has_ended() {
            return Err(Error::from(Unanswered::Disconnected).without_effect().in_context(&self.config().endpoint));
        }
        let result = script.await?;
        if !is_grant(&result) {
            return Ok(result);
        }
        let confirmation = self.join_next_wait(stall_timeout);
        drop(turn);
        let stopped = |_| Error::new(ErrorKind::Unavailable, "the runtime has shut down");
        confirmation.await.map_err(stopped)?.map(|()| result)
    }

    fn join_next_wait(self: &Arc<Self>, stall_timeout: Duration) -> oneshot::Receiver<Result<()>> {
        let (sender, confirmation) = oneshot::channel();
        let mut unconfirmed = self.unconfirmed.lock().unwrap_or_else(PoisonError::into_inner);
        if unconfirmed.is_empty() {
            // In a task, since others depend on it even if this caller is cancelled.
            tokio::spawn(Arc::clone(self).confirm_batch(stall_timeout));
        }
        unconfirmed.push(sender);
        confirmation
    }

    async fn confirm_batch(self: Arc<Self>, stall_timeout: Duration) {
        let _turn = self.turns.write().await;
        let batch = mem::take(&mut *self.unconfirmed.lock().unwrap_or_else(PoisonError::into_inner));
        let result = self.wait(stall_timeout).await.map_err(|error| {
            // The scripts have run, whatever has happened to WAIT.
            error.with_possible_effect().with_source(Unconfirmed).in_context(&self.config().endpoint)
        });
        for sender in batch {
            let _ = sender.send(result.clone());
        }
    }

    async fn wait(self: &Arc<Self>, stall_timeout: Duration) -> Result<()> {
        let needed = self.config().replicas;
        // A request can also be queued behind the previous WAIT. A timeout of 0 would mean forever.
        let limit = self.config().replica_timeout.min(self.request_timeout() / 2).max(Duration::from_millis(1));
        let response = self.send(redis::cmd("WAIT").arg(needed).arg(limit.as_millis()), stall_timeout + limit).await;
        match response.map_err(|error| Error::from(error).in_context("WAIT"))? {
            Value::Int(confirmed) if confirmed >= needed.into() => Ok(()),
            Value::Int(confirmed) => Err(Error::new(
                ErrorKind::Unavailable,
                format!("only {confirmed} of {needed} required replicas confirmed the lock within {limit:?}"),
            )),
            other => Err(Error::new(ErrorKind::Unexpected, format!("unexpected response to WAIT: {other:?}"))),
        }
    }
}

/// Checks whether `required` confirmations cover every replica that can be promoted.
///
/// `WAIT` counts replicas without naming them, and also counts those with priority 0. Only a confirmation from all of
/// them is certain to include the one that is promoted.
pub(crate) fn coverage(required: u32, info: Option<&Info>) -> Finding {
    let connected = info.and_then(|info| info.get("connected_slaves")?.parse::<u32>().ok());
    match connected {
        _ if required == 0 => Finding::note("replicas", "grants are not confirmed by replicas", FAILOVER_RISK),
        None => Finding::note("replicas", "not checked: INFO does not report the replicas", FAILOVER_RISK),
        Some(connected) if required < connected => Finding::warning(
            "replicas",
            format!("replicas={required} does not cover all {connected} connected replicas"),
            "a failover may promote a replica that lacks a grant, or another replica may keep confirming the old \
             primary's extensions; either allows two concurrent holders",
            format!("set replicas={connected}, which makes locks unavailable while any server is down"),
        ),
        Some(_) => Finding::note(
            "replicas",
            format!("replicas={required} covers every connected replica"),
            "no lock can be acquired or extended while any of these servers is down",
        ),
    }
}
