//! Runs a backend's system calls from async code.
use std::sync::Arc;

use lock_core::{Error, ErrorKind, Result};
use tokio::sync::RwLock;
use tokio::task::spawn_blocking;

use crate::blocking_calls::Locks;
use crate::call_order::CallPermit;

#[derive(Clone, Debug)]
pub(crate) struct Executor {
    locks: Arc<Locks>,
    /// Each running call holds a read guard, even after its future was dropped.
    in_flight: Arc<RwLock<()>>,
}

impl Executor {
    pub(crate) fn new(locks: Locks) -> Self {
        Self { locks: Arc::new(locks), in_flight: Arc::default() }
    }

    /// Runs `calls` on a thread that may block. Once started, the calls continue even if this future is dropped, and
    /// hold `permit` until they finish.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        permit: Option<CallPermit>,
        calls: impl FnOnce(&Locks) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let locks = Arc::clone(&self.locks);
        let in_flight = Arc::clone(&self.in_flight).read_owned().await;
        let in_place = locks.config.calls_in_place();
        let guarded_calls = move || {
            let _until_done = (in_flight, permit);
            locks.run(calls)
        };
        if in_place {
            return guarded_calls();
        }
        let running = spawn_blocking(guarded_calls);
        running.await.unwrap_or_else(|join_error| {
            let (kind, reason) = if join_error.is_panic() {
                (ErrorKind::Unexpected, "the file operation panicked")
            } else {
                (ErrorKind::Unavailable, "the runtime shut down before the file operation completed")
            };
            Err(Error::new(kind, format!("{reason}; its outcome is unknown")).with_source(join_error))
        })
    }

    /// Waits until all calls that have started have finished.
    pub(crate) async fn drain(&self) {
        drop(self.in_flight.write().await);
    }
}
