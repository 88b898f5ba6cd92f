//! The service under test, and the hooks with which cases inspect it and inject faults.
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use lock_core::{Backend, Clock, LockName};

use crate::store::hooks::StoreHooks;
use crate::suite::network::{Link, Network};
use crate::trial::instance::Instance;

/// A running lock service: a function that creates backend instances, and optional hooks.
///
/// Only the function is required. Each hook enables additional cases, which inspect the service or inject faults with
/// service-specific tools. Cases whose hook is missing are reported as ignored, with the reason. Anything that the
/// hooks own, such as a server or a directory, lives until the last case finishes.
///
/// A hook should panic if it cannot do its job. The panic fails the case.
///
/// ```
/// # use lock_conformance::{Service, Suite};
/// # use lock_core::{Backend, MemoryBackend};
/// # fn suite() -> Suite {
/// let store = MemoryBackend::new();
/// let operator = store.clone();
/// let service = Service::new(move || store.clone()).with_evict(move |name| {
///     let operator = operator.clone();
///     async move {
///         operator.force_release(&name, None).await.expect("force_release failed");
///     }
/// });
/// Suite::new("memory", service).with_version(Suite::VERSION)
/// # }
/// ```
pub struct Service {
    /// Opens a backend instance whose clocks are ahead by the given offset.
    pub(crate) open: Box<dyn Fn(Duration) -> Instance + Send + Sync>,
    pub(crate) evict: Option<Hook<LockName, ()>>,
    pub(crate) look: Option<Hook<LockName, Vec<Entry>>>,
    pub(crate) link: Option<OpenOverLink>,
    pub(crate) restart: Option<Hook<(), ()>>,
    pub(crate) address: Option<String>,
    pub(crate) store: Option<StoreHooks>,
}

/// An operation on the service. It runs on the case's runtime.
pub(crate) type Hook<In, Out> = Box<dyn Fn(In) -> Pin<Box<dyn Future<Output = Out> + Send>> + Send + Sync>;

type OpenOverLink = Box<dyn Fn(Duration) -> (Instance, Link) + Send + Sync>;

/// A record that the service stores for a lock and that can block other clients: a grant or a queue position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The time until the entry expires unless it is extended, if the service reports it.
    pub remaining: Option<Duration>,
}

impl Service {
    /// Creates a service without hooks.
    ///
    /// `open` creates a new backend instance on each call, as a separate client would. All instances must share the
    /// same locks.
    pub fn new<B: Backend>(open: impl Fn() -> B + Send + Sync + 'static) -> Self {
        let open = Box::new(move |clock_offset| Instance::new(Clock::ahead_by(clock_offset, &open), clock_offset));
        Self { open, evict: None, look: None, link: None, restart: None, address: None, store: None }
    }

    /// Sets the hook that deletes a held lock, as an operator would by removing its key or node with the service's own
    /// tools. The hook must not notify the holder.
    ///
    /// On a slow machine, the lock can expire before the hook runs. The hook is allowed to panic if that happens, and
    /// the case is then retried with longer TTLs and timeouts.
    #[must_use]
    pub fn with_evict<F>(mut self, evict: impl Fn(LockName) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.evict = Some(Box::new(move |name| Box::pin(evict(name))));
        self
    }

    /// Sets the hook that returns the entries stored for a lock. The hook must read them with the service's own tools,
    /// not through the backend.
    #[must_use]
    pub fn with_look<F>(mut self, look: impl Fn(LockName) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Vec<Entry>> + Send + 'static,
    {
        self.look = Some(Box::new(move |name| Box::pin(look(name))));
        self
    }

    /// Sets the hook that injects network faults.
    ///
    /// `open` returns a backend instance that reaches the service over a dedicated link, and a function that sets
    /// the [`Network`] state of that link. The link must start out healthy, and each state change must also apply to
    /// requests in flight. [`link()`](crate::relay::link) creates such a link to a TCP server.
    #[must_use]
    pub fn with_link<B, L>(mut self, open: impl Fn() -> (B, L) + Send + Sync + 'static) -> Self
    where
        B: Backend,
        L: Fn(Network) + Send + Sync + 'static,
    {
        self.link = Some(Box::new(move |clock_offset| {
            let (backend, set_network) = Clock::ahead_by(clock_offset, &open);
            (Instance::new(backend, clock_offset), Link::new(set_network))
        }));
        self
    }

    /// Sets the hook that simulates a crash: it kills the service without a clean shutdown and restarts it with its
    /// on-disk data. The service must be available again when the returned future completes.
    #[must_use]
    pub fn with_restart<F>(mut self, restart: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.restart = Some(Box::new(move |()| Box::pin(restart())));
        self
    }

    /// Sets the address that child processes use to reach the service, such as a URL or a path. Must be used together
    /// with [`Suite::with_processes`](crate::Suite::with_processes).
    #[must_use]
    pub fn with_address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }
}

/// Creates a service without hooks, like [`Service::new`].
impl<F, B> From<F> for Service
where
    F: Fn() -> B + Send + Sync + 'static,
    B: Backend,
{
    fn from(open: F) -> Self {
        Self::new(open)
    }
}

impl Entry {
    /// Creates an entry whose remaining lifetime is unknown.
    pub const fn new() -> Self {
        Self { remaining: None }
    }

    /// Sets the time until the entry expires unless it is extended.
    #[must_use]
    pub const fn with_remaining(mut self, remaining: Duration) -> Self {
        self.remaining = Some(remaining);
        self
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").field("address", &self.address).finish_non_exhaustive()
    }
}
