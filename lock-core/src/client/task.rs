//! Runs tasks, timers and backend calls on the client's runtime.
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::gone;
use crate::backend::{CallScope, Progress};
use crate::keeper::ClientContext;
use crate::{Backend, LockClient, Result};

/// Runs `task` on the runtime of a client that has already run a task. It is cancelled if the returned future is
/// dropped. Unlike [`LockClient::in_background`], this works after the client was dropped.
pub(super) async fn on_client_runtime<T: Send + 'static>(
    context: &ClientContext,
    task: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let Some(runtime) = context.runtime.get() else { return Err(gone()) };
    let mut tasks = JoinSet::new();
    tasks.spawn_on(task, runtime);
    match tasks.join_next().await {
        Some(Ok(result)) => result,
        Some(Err(_)) | None => Err(gone()),
    }
}

impl LockClient {
    /// Runs `task` on the client's runtime, which has timers even if the caller has none. The task is cancelled if the
    /// returned future is dropped, or the client is closed.
    pub(crate) async fn in_background<T: Send + 'static>(
        &self,
        task: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.context().check_open()?;
        let (mut sender, result) = oneshot::channel();
        let client = self.clone();
        let task = Box::pin(task);
        self.inner.background.spawn(Box::pin(async move {
            let result = tokio::select! {
                biased;
                () = sender.closed() => return,
                () = client.inner.background.closed() => return,
                result = task => result,
            };
            let _ = sender.send(result);
        }))?;
        match result.await {
            Ok(result) => result,
            Err(_) => {
                self.context().check_open()?;
                Err(gone())
            }
        }
    }

    /// Sleeps on the client's runtime. The sleep fails if the client is closed before or during it.
    pub(crate) async fn sleep(&self, duration: Duration) -> Result<()> {
        let sleep = async move {
            tokio::time::sleep(duration).await;
            Ok(())
        };
        self.in_background(sleep).await
    }

    /// Runs a call of the backend in the background. The call times out if it goes too long without either completing
    /// or reporting progress.
    pub(crate) async fn call_backend<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<dyn Backend>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.call_backend_while(ClientContext::check_open, call).await
    }

    /// Like [`call_backend`](Self::call_backend), but `check` decides whether the call may start and continue.
    pub(super) async fn call_backend_while<T: Send + 'static, F>(
        &self,
        check: fn(&ClientContext) -> Result<()>,
        call: impl FnOnce(Arc<dyn Backend>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        check(self.context())?;
        let (reply, response) = oneshot::channel();
        let call = call(Arc::clone(&self.context().service.backend));
        let client = self.clone();
        self.inner.background.spawn(Box::pin(async move {
            let context = client.context();
            let progress = Progress::new(&context.clock, context.clock.now());
            let mut call = pin!(CallScope::of(&progress).run(call));
            let result = loop {
                tokio::select! {
                    biased;
                    result = context.service.admin_call(&mut call) => break result,
                    // Progress restarts the timeout, unless the check fails or the caller has gone.
                    () = progress.reported.notified() => match check(context) {
                        Err(error) => break Err(error),
                        Ok(()) if reply.is_closed() => return,
                        Ok(()) => {}
                    },
                }
            };
            // The caller may have been cancelled.
            let _ = reply.send(result);
        }))?;
        response.await.unwrap_or_else(|_| Err(gone()))
    }
}
