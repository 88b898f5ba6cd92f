//! Decides whether to send a script's hash or its code.
use std::sync::{PoisonError, RwLock};

use redis::{ServerErrorKind, Value};

use crate::error::RequestError;
use crate::script::Script;

/// The hashes of the eager scripts that have run on one connection.
#[derive(Default)]
pub(super) struct ScriptCache(RwLock<Vec<String>>);

impl ScriptCache {
    /// Runs `script` with `send`, whose argument is whether to send the code.
    pub(super) async fn evaluate<F>(&self, script: &Script, send: impl Fn(bool) -> F) -> F::Output
    where
        F: Future<Output = Result<Value, RequestError>>,
    {
        let must_load =
            || script.is_eager && !self.0.read().unwrap_or_else(PoisonError::into_inner).contains(&script.hash);
        let response = match send(must_load()).await {
            // The server has restarted, or its cache was flushed. Boxed to keep the future of every request small.
            Err(RequestError::Redis(error)) if error.kind() == ServerErrorKind::NoScript.into() => {
                Box::pin(send(true)).await
            }
            response => response,
        };
        if response.is_ok() && must_load() {
            self.0.write().unwrap_or_else(PoisonError::into_inner).push(script.hash.clone());
        }
        response
    }
}
