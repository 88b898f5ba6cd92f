//! Runs tasks and timers on the client's runtime.
use std::time::Duration;

use tokio::sync::oneshot;

use super::gone;
use crate::{LockClient, Result};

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
}
