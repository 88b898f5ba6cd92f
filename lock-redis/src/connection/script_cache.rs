//! Decides whether to send a script's hash or its code.
use std::sync::{PoisonError, RwLock};

use redis::{ServerErrorKind, Value};

use crate::error::RequestError;
use crate::script::{Script, ScriptForm};

#[derive(Default)]
pub(super) struct ScriptCache {
    /// The hashes of the eager scripts that have run on this connection.
    loaded: RwLock<Vec<String>>,
}

impl ScriptCache {
    /// Runs `script` with `send`, and sends it again as code if the server does not know its hash.
    pub(super) async fn evaluate<F>(&self, script: &Script, send: impl Fn(ScriptForm) -> F) -> F::Output
    where
        F: Future<Output = Result<Value, RequestError>>,
    {
        let form = if self.must_load(script) { ScriptForm::Code } else { ScriptForm::Hash };
        let response = match send(form).await {
            // The server has restarted, or its script cache was flushed. The retry is boxed to keep the future of every
            // request small.
            Err(RequestError::Redis(error)) if error.kind() == ServerErrorKind::NoScript.into() => {
                Box::pin(send(ScriptForm::Code)).await
            }
            response => response,
        };
        if response.is_ok() && self.must_load(script) {
            self.loaded.write().unwrap_or_else(PoisonError::into_inner).push(script.hash.clone());
        }
        response
    }

    fn must_load(&self, script: &Script) -> bool {
        script.is_eager && !self.loaded.read().unwrap_or_else(PoisonError::into_inner).contains(&script.hash)
    }
}
