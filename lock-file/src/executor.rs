//! Runs a backend's system calls from async code.
use std::sync::Arc;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::RwLock;
use tokio::task::spawn_blocking;

use crate::blocking_calls::Locks;
use crate::call_order::Turn;

#[derive(Clone, Debug)]
pub(crate) struct Executor {
    locks: Arc<Locks>,
    /// Read by each call that is under way, even if its future was dropped.
    under_way: Arc<RwLock<()>>,
}

impl Executor {
    pub(crate) fn new(locks: Locks) -> Self {
        Self { locks: Arc::new(locks), under_way: Arc::default() }
    }

    /// Runs system calls where they may block. Once begun they go on even if this future is dropped, and the claim's
    /// next call waits for them.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        turn: Option<Turn>,
        calls: impl FnOnce(&Locks) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let locks = Arc::clone(&self.locks);
        let under_way = Arc::clone(&self.under_way).read_owned().await;
        let in_place = locks.config.calls_in_place();
        let calls = move || {
            let _until_done = (under_way, turn);
            locks.run(calls)
        };
        if in_place {
            return calls();
        }
        let running = spawn_blocking(calls);
        running.await.unwrap_or_else(|stopped| {
            let (kind, why) = if stopped.is_panic() {
                (ErrorKind::Unexpected, "the file operation panicked")
            } else {
                (ErrorKind::Unavailable, "the runtime shut down before the file operation completed")
            };
            Err(Error::new(kind, format!("{why}; its outcome is unknown")).with_source(stopped))
        })
    }

    /// Waits for the calls that have started.
    pub(crate) async fn drain(&self) {
        drop(self.under_way.write().await);
    }
}
