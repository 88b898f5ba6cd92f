//! What an application uses: the client of a service, a lock, and the guard of a held lock.

mod acquire;
mod block_on;
mod blocking;
mod builder;
mod guard;
mod health;
mod lock;
mod options;
mod run;
mod shutdown;
mod spans;
mod spawn;
mod takeover;
mod task;
mod tickets;
mod watermarks;

use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;

use crate::backend::{Depth, Listed, read_pages};
use crate::keeper::{Background, ClientContext};
use crate::takeover::successor::Listener;
use crate::{Backend, Capabilities, Error, ErrorKind, Finding, Holder, LockName, Page, Result};

pub(crate) use self::acquire::Attempts;
pub use self::block_on::block_on;
pub(crate) use self::blocking::blocking_forms;
pub use self::builder::LockClientBuilder;
pub use self::guard::LockGuard;
pub use self::lock::Lock;
pub(crate) use self::options::{LABEL_MAX, LockOptions, check_ttl};
pub(crate) use self::run::{run_under, run_without_span};
pub(crate) use self::spans::AcquireSpan;
pub use self::spawn::Finished;
pub(crate) use self::spawn::spawn_under;
pub(crate) use self::takeover::{take_over, with_takeover};

/// A client for one lock service. It is cheap to clone, and clones share the same state.
///
/// Guards keep working after their client is dropped. Call [`drain`](Self::drain) before the program exits, to wait for
/// the work under its locks and to learn which of them are not released.
///
/// # Examples
///
/// ```
/// # use lock_core::{LockClient, MemoryBackend};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> lock_core::Result<()> {
/// let locks = LockClient::new(MemoryBackend::new());
/// let guard = locks.lock("orders/4711").await?;
/// let done = guard.spawn(async |lease| lease.token()).await?;
/// println!("the work ran with fencing token {}", done.value);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct LockClient {
    inner: Arc<Inner>,
}

struct Inner {
    background: Background,
    /// The options that a new lock starts with.
    defaults: LockOptions,
    takeover_listener: Listener,
    /// The number in the name of the next health check's trial lock.
    trial_number: AtomicU8,
}

impl LockClient {
    /// Creates a client with the default settings.
    pub fn new(backend: impl Backend) -> Self {
        Self::builder(backend).build()
    }

    /// Returns a builder for a client with custom settings.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # use lock_core::{LockClient, MemoryBackend};
    /// let locks = LockClient::builder(MemoryBackend::new()).ttl(Duration::from_secs(10)).build();
    /// let guard = locks.lock("report").await?;
    /// assert_eq!(guard.ttl(), Duration::from_secs(10));
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(backend: impl Backend) -> LockClientBuilder {
        LockClientBuilder::new(Arc::new(backend))
    }

    /// Returns the lock with this name, to be configured and acquired. This sends no request. An invalid name fails the
    /// first call on the lock.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let lock = locks.lock("report").wait(Duration::from_secs(5));
    /// for _ in 0..3 {
    ///     lock.acquire().await?.finish().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn lock(&self, name: impl Into<String>) -> Lock {
        self.inner.background.flush_at_exit();
        Lock::new(self.clone(), name.into())
    }

    /// Returns the backend's guarantees and limits.
    pub fn capabilities(&self) -> &Capabilities {
        &self.context().settings.capabilities
    }

    /// Returns the holders of all locks whose names start with `prefix`, sorted by name. A shared lock appears
    /// once, as in [`Lock::inspect`].
    ///
    /// The result is not a snapshot: locks may change during the listing. The
    /// [`op_timeout`](LockClientBuilder::op_timeout) applies to each step of the listing, such as reading one page, and
    /// not to the whole listing.
    ///
    /// # Errors
    ///
    /// - [`Unsupported`](ErrorKind::Unsupported) if the backend cannot list locks.
    /// - [`Unavailable`](ErrorKind::Unavailable) if the service is unavailable.
    /// - [`Denied`](ErrorKind::Denied) if the service rejects the request, or the listing exceeds 256 MiB.
    /// - [`Closed`](ErrorKind::Closed) or [`Unexpected`](ErrorKind::Unexpected).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let _guard = locks.lock("orders/4711").await?;
    /// let holders = locks.list("orders/").await?;
    /// assert_eq!(holders[0].name.as_str(), "orders/4711");
    /// # Ok(())
    /// # }
    /// ```
    pub fn list(&self, prefix: &str) -> impl Future<Output = Result<Vec<Holder>>> + Send + use<> {
        let client = self.clone();
        let prefix = Arc::<str>::from(prefix);
        let read_page = move |backend: Arc<dyn Backend>, after: Option<LockName>| {
            let prefix = Arc::clone(&prefix);
            async move { backend.list(&prefix, after.as_ref()).await }
        };
        async move { client.collect_pages(read_page).await }
    }

    /// Reads all pages of a listing. `read_page` receives the cursor from the previous page, or `None` for the first
    /// page.
    pub(crate) async fn collect_pages<
        T: Listed + Send + 'static,
        F: Future<Output = Result<Page<T>>> + Send + 'static,
    >(
        &self,
        read_page: impl Fn(Arc<dyn Backend>, Option<LockName>) -> F,
    ) -> Result<Vec<T>> {
        let read_page = &read_page;
        read_pages(None, |after| self.call_backend(move |backend| read_page(backend, after))).await
    }

    /// Checks whether the service is suitable for locks with the client's [TTL](LockClientBuilder::ttl). If the backend
    /// has no preflight checks, this only checks that the service responds.
    ///
    /// A check that fails is a finding, and not an error. For a probe, use [`check_health`](Self::check_health).
    ///
    /// # Errors
    ///
    /// - [`Unavailable`](ErrorKind::Unavailable) if the service does not respond.
    /// - [`Closed`](ErrorKind::Closed) if the client was closed.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub fn preflight(&self) -> impl Future<Output = Result<Vec<Finding>>> + Send + use<> {
        self.clone().run_preflight(Depth::Full)
    }

    pub(crate) async fn run_preflight(self, depth: Depth) -> Result<Vec<Finding>> {
        let ttl = self.inner.defaults.ttl();
        self.call_backend(async move |backend| {
            let findings = match depth {
                Depth::Quick => backend.quick_preflight(ttl).await,
                Depth::Full => backend.preflight(ttl).await,
            };
            if findings.is_empty() {
                // This backend has no checks of its own. Any request shows whether the service is reachable.
                let probe = backend.inspect(&LockName::new("preflight")?).await;
                if let Err(error) = probe
                    && error.kind() == ErrorKind::Unavailable
                {
                    return Err(error);
                }
            }
            Ok(findings)
        })
        .await
    }

    /// Returns the name and size of each counter, queue and registry that is not empty. An idle client has none. Tests
    /// use this to detect leaks.
    #[cfg(feature = "test-util")]
    #[doc(hidden)]
    pub fn leftovers(&self) -> Vec<(&'static str, usize)> {
        self.context().usage().into_iter().filter(|(_, size)| *size > 0).collect()
    }

    /// Does what the exit of the process does for a client on its own thread, without the time limit on releases. The
    /// simulation uses this.
    #[cfg(feature = "test-util")]
    #[doc(hidden)]
    pub fn prepare_exit(&self) -> impl Future<Output = ()> + Send + use<> {
        let context = Arc::clone(self.context());
        async move {
            context.takeovers.end().await;
            crate::keeper::flush(context).await;
        }
    }

    pub(crate) fn context(&self) -> &Arc<ClientContext> {
        &self.inner.background.context
    }

    /// Returns whether `other` is this client or a clone of it.
    pub(crate) fn is_same_client(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }
}

/// Returns the error for a call whose background task has ended without a response.
pub(crate) fn gone() -> Error {
    Error::new(ErrorKind::Closed, "the client's runtime was shut down, or its backend panicked")
}

impl fmt::Debug for LockClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockClient").field("backend", &self.context().service.backend).finish_non_exhaustive()
    }
}
