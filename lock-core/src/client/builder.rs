use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::time::Duration;

use tokio::runtime::Handle;

use super::{Inner, LockOptions};
use crate::backend::{Namespaced, OffsetTokens};
use crate::keeper::{Background, ClientContext};
use crate::takeover::{self, successor::Listener};
use crate::{Backend, Capabilities, Clock, Error, ErrorKind, LockClient, Result, Timeouts};

/// A builder for a [`LockClient`], created by [`LockClient::builder`].
#[derive(Debug)]
pub struct LockClientBuilder {
    backend: Arc<dyn Backend>,
    clock: Clock,
    op_timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    runtime: Option<Handle>,
    options: LockOptions,
    has_name_labels: bool,
    pub(crate) has_stop_margin: bool,
    takeover_delay: Option<Duration>,
    pub(crate) takeover_listener: Listener,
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
            has_stop_margin: false,
            takeover_delay: None,
            takeover_listener: |_, _| (),
        }
    }

    /// Combines two builders into one, whose backend is the result of `join` on their two backends. Each timeout is the
    /// longer of those that are set, and all other settings come from `self`.
    pub(crate) fn combine(
        self,
        other: Self,
        join: impl FnOnce(Arc<dyn Backend>, Arc<dyn Backend>) -> Arc<dyn Backend>,
    ) -> Self {
        Self {
            backend: join(self.backend, other.backend),
            op_timeout: self.op_timeout.max(other.op_timeout),
            connect_timeout: self.connect_timeout.max(other.connect_timeout),
            ..self
        }
    }

    /// Removes the takeover delay. The operator's client copies takeover marks when it switches a migration, so it must
    /// not write marks of its own.
    pub(crate) fn without_takeover_delay(self) -> Self {
        Self { takeover_delay: None, ..self }
    }

    /// Sets how long a call waits for each response of the service. An extension does not use this timeout: it waits
    /// for as long as its lease lasts.
    ///
    /// The default is 5 s: long enough to outlast an etcd or ZooKeeper leader election after a crash, and short enough
    /// for several attempts within the default TTL.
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

    /// Sets the default [`ttl`](crate::Lock::ttl) for this client's locks. If it is not set, the TTL is 30 s, or the
    /// backend's [maximum](Capabilities::ttl_max) if that is lower.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }

    /// Sets the default [`wait`](crate::Lock::wait) for this client's locks. If it is not set, the wait is unlimited.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.options.wait = Some(wait);
        self
    }

    /// Sets the default [`label`](crate::Lock::label) for this client's locks. If it is not set, locks have no label.
    #[must_use]
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.options.label = Some(label.into());
        self
    }

    /// Keeps this client's locks and job records apart from those of other namespaces on the same service.
    ///
    /// It works on every backend, by prefixing each stored name with `@ns:NAMESPACE/`. That prefix counts towards
    /// [`LockName::MAX_BYTES`](crate::LockName::MAX_BYTES). Clients have mutual exclusion only within one namespace.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] unless `namespace` has 1 to 64 ASCII letters, digits, `-`, `_` or `.`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use lock_core::{LockClient, MemoryBackend};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// let service = MemoryBackend::new();
    /// let staging = LockClient::builder(service.clone()).namespace("staging")?.build();
    /// let production = LockClient::builder(service).namespace("production")?.build();
    /// let _guard = staging.lock("report").await?;
    /// assert!(production.lock("report").try_acquire().await?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn namespace(mut self, namespace: &str) -> Result<Self> {
        self.backend = Arc::new(Namespaced::new(self.backend, namespace)?);
        Ok(self)
    }

    /// Sets an offset that is added to every fencing token from the service. The default is 0.
    ///
    /// Use it to keep tokens increasing when you migrate from a service that issued higher tokens. See
    /// `docs/guide/migration.md`.
    ///
    /// All clients of the service must use the same offset, or their tokens are not comparable.
    #[must_use]
    pub fn token_offset(mut self, token_offset: u64) -> Self {
        if token_offset > 0 {
            self.backend = Arc::new(OffsetTokens::new(self.backend, token_offset));
        }
        self
    }

    /// Keeps mutual exclusion if the service ends a grant early, as after a clock jump or a force-release.
    ///
    /// If the previous holder of a lock did not release it, the next holder waits for the previous holder's `delay`,
    /// measured on the next holder's monotonic clock. **This time does not count towards the
    /// [`wait`](crate::Lock::wait)**, and even [`try_acquire`](crate::Lock::try_acquire) waits for it. If the time did
    /// count, a program that times out and exits would start the delay anew on each run, and could never acquire the
    /// lock again. If the future is dropped, the client completes the delay in the background, unless it is closed or
    /// the process exits.
    ///
    /// `min_hold`, `max_hold` and `auto_extend(false)` apply from the end of the delay.
    ///
    /// All clients of a lock need a delay, though not the same one. A client's delay is also its maximum TTL. With a
    /// delay, each acquisition sends more requests, each lock name leaves a watermark, and shared locks are not
    /// supported. See `docs/reference/takeover-delay.md`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] if the backend has no watermarks, or `delay` is below the backend's minimum TTL or
    /// above 24 hours.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # use lock_core::{LockClient, MemoryBackend};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// let locks = LockClient::builder(MemoryBackend::new()).takeover_delay(Duration::from_secs(10))?.build();
    /// let guard = locks.lock("leader").await?;
    /// assert_eq!(guard.ttl(), Duration::from_secs(10));
    /// # Ok(())
    /// # }
    /// ```
    pub fn takeover_delay(mut self, delay: Duration) -> Result<Self> {
        takeover::check(delay, &self.backend.capabilities())?;
        self.takeover_delay = Some(delay);
        Ok(self)
    }

    /// Sets whether metrics have the lock's name as the label `lock`. By default they do not.
    ///
    /// Each name adds about 25 series and the buckets of five histograms, so enable it only for a small, fixed set of
    /// names. Each [`LockClient::lock`] call registers the series of its name, with the current recorder.
    ///
    /// A permit has the name of its semaphore, and a set the lowest of its names.
    #[cfg(feature = "metrics")]
    #[must_use]
    pub fn lock_name_labels(mut self, enabled: bool) -> Self {
        self.has_name_labels = enabled;
        self
    }

    /// Replaces the system clock, for tests.
    #[must_use]
    pub fn clock(mut self, clock: Clock) -> Self {
        self.clock = clock;
        self
    }

    /// Runs the client's background tasks on `runtime` instead of a dedicated thread.
    ///
    /// The runtime must have timers enabled, and for most backends also I/O (`enable_all`).
    ///
    /// This saves two thread switches per call. However, anything that blocks the runtime also delays extensions, wait
    /// timeouts and loss notifications. That includes a stalled log, since the client then calls the `tracing`
    /// subscriber directly. If the runtime shuts down, held locks are lost and expire after their TTL.
    #[must_use]
    pub fn on_runtime(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Returns the backend's guarantees and limits, adjusted for the [`takeover_delay`](Self::takeover_delay) if one is
    /// set.
    pub fn capabilities(&self) -> Capabilities {
        let backend = self.backend.capabilities().normalized();
        match self.takeover_delay {
            Some(delay) => takeover::capabilities(delay, backend),
            None => backend,
        }
    }

    /// Checks the TTL, the label and the timeouts. Without this check, an invalid setting fails the first acquisition.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`], with the invalid setting and its allowed values.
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

    /// Returns the backend with the timeouts and the [`token_offset`](Self::token_offset) applied, as the client would
    /// use it. This is intended for testing backends.
    pub fn into_backend(self) -> Arc<dyn Backend> {
        self.backend.set_timeouts(Timeouts::new(self.op_timeout, self.connect_timeout));
        self.backend
    }

    /// Builds the client, without connecting.
    ///
    /// With the `metrics` feature, the client records to the recorder that is installed when this method is called. The
    /// exception is a client with `lock_name_labels`, which uses the recorder that is installed when each lock is
    /// created.
    pub fn build(mut self) -> LockClient {
        let timeouts = Timeouts::new(self.op_timeout, self.connect_timeout);
        self.backend.set_timeouts(timeouts);
        let capabilities = self.capabilities();
        let mut context = ClientContext::new(self.backend, capabilities, self.clock, timeouts, self.has_name_labels);
        self.options.limit_default_ttl(&context.settings.capabilities);
        context.is_on_external_runtime = self.runtime.is_some();
        context.settings.has_stop_margin = self.has_stop_margin;
        let background = Background::new(Arc::new(context), self.runtime);
        let inner = Inner {
            background,
            defaults: self.options,
            takeover_listener: self.takeover_listener,
            trial_number: AtomicU8::new(0),
        };
        LockClient { inner: Arc::new(inner) }
    }
}
