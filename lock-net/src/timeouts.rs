use std::cell::Cell;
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

    /// Returns how long the current task waits for a response. This is the request timeout, except that a task that is
    /// extending a lease may wait longer.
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
    /// Runs one step of connecting, until the deadline at the latest. `peer` names what the step waits for, such as
    /// "DNS", and appears in the timeout error.
    ///
    /// # Errors
    ///
    /// The step's error, or `Unavailable` at the deadline.
    pub async fn run<T>(self, peer: &str, step: impl Future<Output = Result<T>>) -> Result<T> {
        let limited = async { timeout_at(self.at, step).await.unwrap_or_else(|_| Err(self.timeout_error(peer))) };
        IS_IN_TLS_HANDSHAKE.scope(Cell::new(false), limited).await
    }

    fn timeout_error(self, peer: &str) -> Error {
        let mut message = format!("no response from {peer} within the connect_timeout of {:?}", self.timeout);
        if IS_IN_TLS_HANDSHAKE.with(Cell::get) {
            // A server without TLS may never respond to a handshake. Redis, for example, mistakes the handshake for an
            // incomplete command.
            message += ", during the TLS handshake; check that the port uses TLS";
        }
        Error::new(ErrorKind::Unavailable, message)
    }
}

tokio::task_local! {
    /// Whether the step that a [`Deadline`] runs has begun a TLS handshake, and completed none since.
    static IS_IN_TLS_HANDSHAKE: Cell<bool>;
}

/// Runs a TLS handshake and marks it as in progress, so that the timeout error of the enclosing [`Deadline`] can
/// mention the handshake.
#[cfg(feature = "_tls")]
pub(crate) async fn as_tls_handshake<T>(handshake: impl Future<Output = T>) -> T {
    let _ = IS_IN_TLS_HANDSHAKE.try_with(|flag| flag.set(true));
    let result = handshake.await;
    let _ = IS_IN_TLS_HANDSHAKE.try_with(|flag| flag.set(false));
    result
}
