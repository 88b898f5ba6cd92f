//! What an application uses: the client of a service, a lock, the guard of a held lock, and its lease.

mod guard;
mod lease;
mod lock;
mod loss;
mod options;

use std::fmt;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};

use crate::backend::OffsetTokens;
use crate::internal::PROGRESS;
use crate::keeper::{Background, Shared, Timer, check_may_block};
use crate::{Backend, Capabilities, Clock, Error, ErrorKind, Finding, Holder, LockName, Result, Timeouts};

pub use self::guard::LockGuard;
pub(crate) use self::lease::{End, deadline};
pub use self::lease::{Lease, LeaseState};
pub use self::lock::Lock;
pub use self::loss::{LossReason, Lost};
pub(crate) use self::options::{HoldOptions, LockOptions};

/// A client of one lock service. Cloning it is cheap, and all clones are the same client.
///
/// Guards keep working after their client was dropped. Whatever is still under way by then is given back in the
/// background. If your program exits right after that, only [`close`](Self::close) guarantees that it happens.
#[derive(Clone)]
pub struct LockClient {
    background: Arc<Background>,
}

/// The settings of a [`LockClient`] that is to be made.
#[derive(Debug)]
pub struct LockClientBuilder {
    backend: Arc<dyn Backend>,
    clock: Clock,
    op_timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    runtime: Option<Handle>,
    options: LockOptions,
}

impl LockClient {
    /// A client with the default settings.
    pub fn new(backend: impl Backend) -> Self {
        Self::builder(backend).build()
    }

    /// A client with other settings.
    pub fn builder(backend: impl Backend) -> LockClientBuilder {
        LockClientBuilder {
            backend: Arc::new(backend),
            clock: Clock::system(),
            op_timeout: None,
            connect_timeout: None,
            runtime: None,
            options: LockOptions::default(),
        }
    }

    /// The lock of this name, to be configured and acquired. This opens and asks nothing yet. If the name is invalid,
    /// the first call fails.
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        Lock::new(self.clone(), LockName::new(name))
    }

    /// What the backend promises.
    pub fn capabilities(&self) -> &Capabilities {
        &self.shared().capabilities
    }

    /// Who holds the locks whose names begin with `prefix`, in the order of their names.
    ///
    /// This is not a snapshot: locks may change while the list is made. The
    /// [`op_timeout`](LockClientBuilder::op_timeout) applies to each step, not to the whole list.
    ///
    /// # Errors
    ///
    /// Unsupported when the backend can't list; Unavailable when the service gives no answer; Denied when it refuses; Closed;
    /// Unexpected.
    ///
    /// # Cancel safety
    ///
    /// Dropping it has no effect.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Holder>> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let (prefix, from) = (prefix.to_owned(), after.clone());
            let page = self.ask(async move |backend| backend.list(&prefix, from.as_ref()).await).await?;
            found.extend(page.items);
            match page.next {
                Some(next) if after.as_ref().is_some_and(|after| next <= *after) => {
                    let message = format!("the listing of locks does not go on after {next:?}");
                    return Err(Error::new(ErrorKind::Unexpected, message));
                }
                Some(next) => after = Some(next),
                None => return Ok(found),
            }
        }
    }

    /// Checks whether the service is fit for locks with the client's [ttl](LockClientBuilder::ttl), or at least whether
    /// it answers.
    ///
    /// # Errors
    ///
    /// Unavailable when the service gives no answer; Closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping it has no effect.
    pub async fn preflight(&self) -> Result<Vec<Finding>> {
        self.run_preflight(false).await
    }

    /// Like [`preflight`](Self::preflight), with [`Backend::quick_preflight`].
    #[doc(hidden)]
    pub async fn quick_preflight(&self) -> Result<Vec<Finding>> {
        self.run_preflight(true).await
    }

    async fn run_preflight(&self, is_quick: bool) -> Result<Vec<Finding>> {
        let ttl = self.shared().options.ttl();
        self.ask(async move |backend| {
            let findings = if is_quick { backend.quick_preflight(ttl).await } else { backend.preflight(ttl).await };
            if findings.is_empty() {
                // This backend has no checks of its own. Any request shows whether the service is there.
                let silent = backend.inspect(&LockName::new("preflight")?).await.err();
                if let Some(error) = silent.filter(|error| error.kind() == ErrorKind::Unavailable) {
                    return Err(error);
                }
            }
            Ok(findings)
        })
        .await
    }

    /// Ends the client. New work is refused, waiting ends, and held locks are lost and given back, even if a
    /// [`min_hold`](Lock::min_hold) would keep them. Returns the names of the locks that could not be given back within
    /// `deadline`; these end by their ttl.
    ///
    /// It may be called again, to wait for the rest. In a fork it does nothing.
    ///
    /// # Cancel safety
    ///
    /// The client closes even if the future is dropped after its first poll.
    pub async fn close(&self, deadline: Duration) -> Vec<LockName> {
        if let Some(ended) = self.begin_close(deadline) {
            // Without an answer the runtime has ended, and everything with it.
            let _ = ended.await;
        }
        self.left()
    }

    /// [`close`](Self::close) for threads without a runtime.
    ///
    /// # Errors
    ///
    /// Unsupported inside a runtime, where blocking would stop other tasks. Nothing has been closed then.
    pub fn close_blocking(&self, deadline: Duration) -> Result<Vec<LockName>> {
        check_may_block()?;
        if let Some(ended) = self.begin_close(deadline) {
            let _ = ended.blocking_recv();
        }
        Ok(self.left())
    }

    fn begin_close(&self, deadline: Duration) -> Option<oneshot::Receiver<()>> {
        if !self.shared().is_here() {
            return None;
        }
        self.shared().close();
        self.background.leave(deadline)
    }

    /// What has not been given back.
    fn left(&self) -> Vec<LockName> {
        if !self.shared().is_here() {
            return Vec::new();
        }
        self.shared().left()
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.background.shared
    }

    /// Runs a call of the backend in the background. It times out unless it ends or reports progress in time.
    pub(crate) async fn ask<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<dyn Backend>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.shared().check_open()?;
        let (reply, answer) = oneshot::channel();
        let call = call(Arc::clone(&self.shared().backend));
        let client = self.clone();
        self.background.spawn(async move {
            let shared = client.shared();
            let progress = Arc::new(Notify::new());
            let mut call = pin!(PROGRESS.scope(Arc::clone(&progress), call));
            let result = loop {
                let mut timer = Timer::new(&shared.clock);
                tokio::select! {
                    result = shared.call(&mut timer, shared.call_timeout(), &mut call) => break result,
                    () = progress.notified() => match shared.check_open() {
                        Err(error) => break Err(error),
                        Ok(()) if reply.is_closed() => return,
                        Ok(()) => {}
                    },
                }
            };
            // The caller may have been cancelled.
            let _ = reply.send(result);
        })?;
        answer.await.unwrap_or_else(|_| Err(gone()))
    }
}

/// The error of a call whose task in the background has ended without an answer.
pub(crate) fn gone() -> Error {
    Error::new(ErrorKind::Closed, "the client's runtime was shut down, or its backend panicked")
}

impl LockClientBuilder {
    /// How long one call of the service may take. By default 5 s: longer than an election of etcd or ZooKeeper takes, and
    /// short enough for several tries within the default ttl.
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

    /// The [`Lock::ttl`] of locks that are given none. By default it is 30 s.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl = Some(ttl);
        self
    }

    /// The [`Lock::wait`] of locks that are given none. By default they wait without limit.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.options.wait = Some(wait);
        self
    }

    /// The [`Lock::label`] of locks that are given none. By default there is none.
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

    /// Checks whether the backend allows the ttl and the label. Otherwise the first lock will find out.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`], naming what is wrong and what is allowed.
    pub fn check(&self) -> Result<()> {
        self.options.check(&self.capabilities())
    }

    /// The backend as the client would use it, with the [`token_offset`](Self::token_offset), for tests of a backend.
    pub fn into_backend(self) -> Arc<dyn Backend> {
        self.backend.set_timeouts(Timeouts::new(self.op_timeout, self.connect_timeout));
        self.backend
    }

    /// Makes the client. Nothing is opened yet.
    pub fn build(self) -> LockClient {
        let timeouts = Timeouts::new(self.op_timeout, self.connect_timeout);
        self.backend.set_timeouts(timeouts);
        let shared = Shared::new(self.backend, self.clock, timeouts, self.options);
        LockClient { background: Arc::new(Background::new(Arc::new(shared), self.runtime)) }
    }
}

impl fmt::Debug for LockClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockClient").field("backend", &self.shared().backend).finish_non_exhaustive()
    }
}
