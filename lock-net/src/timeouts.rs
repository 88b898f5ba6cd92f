use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use lock_core::internal::CallScope;
use lock_core::{Error, ErrorKind, Result, Timeouts};
use tokio::time::{Instant, timeout_at};

/// The client's timeouts, shared by the parts of a backend. They are set after the backend is constructed.
#[derive(Clone, Debug, Default)]
pub struct SharedTimeouts(Arc<RwLock<Timeouts>>);

impl SharedTimeouts {
    /// Returns the current timeouts.
    pub fn get(&self) -> Timeouts {
        *self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the timeouts in all clones.
    pub fn set(&self, timeouts: Timeouts) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = timeouts;
    }

    /// Returns the timeout for one request.
    pub fn request(&self) -> Duration {
        self.get().request_timeout()
    }

    /// Returns how long this task waits for a response. Within an extension, that can exceed the timeout of a request.
    pub fn response(&self) -> Duration {
        self.request().max(CallScope::min_timeout())
    }

    /// Returns the deadline for opening a connection, starting now.
    pub fn connect_deadline(&self) -> Deadline {
        let timeout = self.get().connect_timeout;
        Deadline { at: Instant::now() + timeout, timeout }
    }
}

/// The `connect_timeout` deadline, shared by all steps of one connection attempt.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    at: Instant,
    pub(crate) timeout: Duration,
}

impl Deadline {
    /// Runs one step. `peer` names what it waits for, such as "DNS".
    ///
    /// # Errors
    ///
    /// The step's error, or `Unavailable` at the deadline.
    pub async fn run<T>(self, peer: &str, step: impl Future<Output = Result<T>>) -> Result<T> {
        timeout_at(self.at, step).await.unwrap_or_else(|_| {
            let message = format!("no response from {peer} within the connect_timeout of {:?}", self.timeout);
            Err(Error::new(ErrorKind::Unavailable, message))
        })
    }
}
