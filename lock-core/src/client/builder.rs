use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

use super::LockOptions;
use crate::backend::OffsetTokens;
use crate::keeper::{Background, Shared};
use crate::{Backend, Capabilities, Clock, Error, ErrorKind, LockClient, Result, Timeouts};

/// The settings of a [`LockClient`] that is to be made.
#[derive(Debug)]
pub struct LockClientBuilder {
    backend: Arc<dyn Backend>,
    clock: Clock,
    op_timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    runtime: Option<Handle>,
    options: LockOptions,
    has_name_labels: bool,
}

impl LockClientBuilder {
    pub(super) fn new(backend: Arc<dyn Backend>) -> Self {
        Self {
            backend,
            clock: Clock::system(),
            op_timeout: None,
            connect_timeout: None,
            runtime: None,
            options: LockOptions::default(),
            has_name_labels: false,
        }
    }

    /// How long one call of the service may take. By default 5 s: longer than an election of etcd or ZooKeeper takes,
    /// and short enough for several tries within the default ttl.
    #[must_use]
    pub fn op_timeout(mut self, op_timeout: Duration) -> Self {
        self.op_timeout = Some(op_timeout);
        self
    }

    /// Sets how long opening a connection may take, including DNS, TLS and authentication. A call that has to connect
    /// first gets this time in addition to [`op_timeout`](Self::op_timeout).
    ///
    /// The default is `op_timeout` if that is set, and 10 s otherwise.
    #[must_use]
    pub fn connect_timeout(mut self, connect_timeout: Duration) -> Self {
        self.connect_timeout = Some(connect_timeout);
        self
    }

    /// The [`ttl`](crate::Lock::ttl) of locks that are given none. By default it is 30 s.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }

    /// The [`wait`](crate::Lock::wait) of locks that are given none. By default they wait without limit.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.options.wait = Some(wait);
        self
    }

    /// The [`label`](crate::Lock::label) of locks that are given none. By default there is none.
    #[must_use]
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.options.label = Some(label.into());
        self
    }

    /// Adds this number to every fencing token of the service. With it, tokens go on rising when locks move here from a
    /// service whose tokens were higher. By default nothing is added.
    ///
    /// All clients of the service need the same offset. Otherwise their tokens can't be compared.
    #[must_use]
    pub fn token_offset(mut self, token_offset: u64) -> Self {
        if token_offset > 0 {
            self.backend = Arc::new(OffsetTokens::new(self.backend, token_offset));
        }
        self
    }

    /// Sets whether metrics have the lock's name as the label `lock`. By default they do not.
    ///
    /// Each name adds about 25 series and the buckets of five histograms, so enable it only for a small, fixed set of
    /// names. Each [`LockClient::lock`] call registers the series of its name, with the current recorder.
    #[cfg(feature = "metrics")]
    #[must_use]
    pub fn lock_name_labels(mut self, enabled: bool) -> Self {
        self.has_name_labels = enabled;
        self
    }

    /// Uses another clock than the machine's, for tests.
    #[must_use]
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Runs on `runtime` instead of a thread of its own.
    ///
    /// The runtime needs tokio's timers, and for most backends its I/O too (`enable_all`).
    ///
    /// This saves two changes of thread per call. The price: whatever blocks the runtime also holds up extensions, the
    /// ends of waits and the news of a loss. When the runtime is shut down, held locks are lost, and end by their ttl.
    #[must_use]
    pub fn on_runtime(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// What the backend promises.
    pub fn capabilities(&self) -> Capabilities {
        self.backend.capabilities().normalized()
    }

    /// Checks the TTL, the label and the timeouts. Without this check, an invalid one fails the first acquisition.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`], naming what is wrong and what is allowed.
    pub fn check(&self) -> Result<()> {
        for (name, timeout) in [("op_timeout", self.op_timeout), ("connect_timeout", self.connect_timeout)] {
            if timeout == Some(Duration::ZERO) {
                return Err(Error::new(
                    ErrorKind::InvalidConfig,
                    format!("invalid {name} 0s: expected more than zero"),
                ));
            }
        }
        self.options.check(&self.capabilities())
    }

    /// The backend as the client would use it, with the [`token_offset`](Self::token_offset), for tests of a backend.
    pub fn into_backend(self) -> Arc<dyn Backend> {
        self.backend.set_timeouts(Timeouts::new(self.op_timeout, self.connect_timeout));
        self.backend
    }

    /// Builds the client, without connecting. With the `metrics` feature, it records to the recorder that is installed
    /// now, unless it has lock names as labels.
    pub fn build(self) -> LockClient {
        let timeouts = Timeouts::new(self.op_timeout, self.connect_timeout);
        self.backend.set_timeouts(timeouts);
        let mut shared = Shared::new(self.backend, self.clock, timeouts, self.options, self.has_name_labels);
        shared.is_on_given_runtime = self.runtime.is_some();
        LockClient { background: Arc::new(Background::new(Arc::new(shared), self.runtime)) }
    }
}
