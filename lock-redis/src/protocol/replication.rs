//! Confirms grants and extensions with `WAIT`.
//!
//! `WAIT` covers only the writes of its own connection, and blocks that connection. So the scripts that grant and
//! extend locks are sent on a dedicated connection, [`Connection::for_grants()`].
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Error, ErrorKind, Result};
use redis::Value;

use crate::connection::Connection;
use crate::error::RequestError;

/// The source of every error of `WAIT`.
#[derive(Debug, thiserror::Error)]
#[error("the write was not confirmed by the replicas")]
pub(crate) struct Unconfirmed;

/// Runs `script`. With the option `replicas`, a result that satisfies `is_grant` is returned only once the replicas
/// have confirmed it, and `script` must send its request on `main.for_grants()`.
///
/// The script must write whenever it grants. Otherwise `WAIT` can succeed although the grant is not replicated.
pub(crate) async fn run_confirmed<T>(
    main: &Connection,
    stall_timeout: Duration,
    script: impl Future<Output = Result<T>>,
    is_grant: impl FnOnce(&T) -> bool,
) -> Result<T> {
    let Some(connection) = &main.for_grants else { return script.await };
    // Boxed to keep the future small for a request that needs no confirmation.
    Box::pin(async move {
        let endpoint = &connection.config().endpoint;
        let script = async {
            if connection.has_ended() {
                return Err(Error::from(RequestError::Disconnected).without_effect().in_context(endpoint));
            }
            script.await
        };
        connection.wait_batch.run(script, is_grant, wait(Arc::clone(connection), stall_timeout)).await
    })
    .await
}

async fn wait(connection: Arc<Connection>, stall_timeout: Duration) -> Result<()> {
    let config = connection.config();
    let needed = config.replicas;
    // WAIT gets at most half of the request timeout, because a request might first have to wait for the previous WAIT.
    // It gets at least 1 ms, because a timeout of 0 would make it block forever.
    let limit = config.replica_timeout.min(connection.request_timeout() / 2).max(Duration::from_millis(1));
    let response = connection.send(redis::cmd("WAIT").arg(needed).arg(limit.as_millis()), stall_timeout + limit).await;
    let error = match response {
        Ok(Value::Int(confirmed)) if confirmed >= needed.into() => return Ok(()),
        Ok(Value::Int(confirmed)) => Error::new(
            ErrorKind::Unavailable,
            format!("only {confirmed} of {needed} required replicas confirmed the lock within {limit:?}"),
        ),
        Ok(other) => Error::new(ErrorKind::Unexpected, format!("unexpected response to WAIT: {other:?}")),
        Err(error) => Error::from(error).in_context("WAIT"),
    };
    // The scripts have already run, no matter how WAIT has failed. So the request may have had an effect.
    Err(error.with_possible_effect().with_source(Unconfirmed).in_context(&config.endpoint))
}
