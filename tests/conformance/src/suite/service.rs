use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Backend, Clock, LockName};

use crate::trial::instance::Instance;

/// A running service: how to open another backend instance on it, and what else can be done to it.
///
/// The suite needs only a way to open instances. Each hook enables more cases, which need something that only this
/// service's own tools can do. Without the hook, these cases are shown as ignored, with the reason. Whatever the hooks
/// own (a server, a directory) lives until the last case has ended.
///
/// A hook that can't do its work should panic, which fails the case.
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
///         operator.force_release(&name, None).await.expect("memory answers");
///     }
/// });
/// Suite::new("memory", service)
/// # }
/// ```
pub struct Service {
    /// On a machine whose clocks are ahead by this much.
    pub(crate) open: Box<dyn Fn(Duration) -> Instance + Send + Sync>,
    pub(crate) evict: Option<Hook<LockName, ()>>,
    pub(crate) look: Option<Hook<LockName, Vec<Entry>>>,
    pub(crate) link: Option<OpenOverLink>,
    pub(crate) restart: Option<Hook<(), ()>>,
    pub(crate) address: Option<String>,
}

/// Something that can be done to a service, from within the case's runtime.
pub(crate) type Hook<Q, A> = Box<dyn Fn(Q) -> Pin<Box<dyn Future<Output = A> + Send>> + Send + Sync>;

type OpenOverLink = Box<dyn Fn(Duration) -> (Instance, Link) + Send + Sync>;

/// The network between one backend instance and its service, which a case can hurt.
#[derive(Clone)]
pub(crate) struct Link(Arc<dyn Fn(Network) + Send + Sync>);

/// What the network between a backend instance and its service does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Network {
    /// It passes everything, even over connections that were made before it was hurt, if they still stand.
    Healthy,
    /// It passes everything, but each answer comes this much later.
    Slow(Duration),
    /// It delivers what the client sends, and swallows the answers. Nobody is told. When the network changes again,
    /// connections that have lost something break, since TCP never loses data in the middle of a stream.
    RepliesLost,
    /// It passes nothing. Nobody is told: connections stay open, and what was sent may arrive when the network is healthy again.
    Silent,
    /// It passes nothing over existing connections, and everything over new ones, as after a restart of a router.
    /// Nobody is told, and what was sent may arrive when the network is healthy again.
    ///
    /// The change from [`Silent`](Self::Silent) must be atomic: traffic that was held back stays held back.
    Forgotten,
    /// It breaks existing connections, and refuses new ones.
    Refused,
}

/// Something that the service keeps for a name and that can exclude others: a grant, or a place in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// How long it lives if nobody extends it, if the service tells.
    pub remaining: Option<Duration>,
}

impl Service {
    /// A service on which `open` makes another backend instance, as another client would. All instances must see the
    /// same locks.
    pub fn new<B: Backend>(open: impl Fn() -> B + Send + Sync + 'static) -> Self {
        let open = Box::new(move |ahead| Instance::new(Clock::ahead_by(ahead, &open), ahead));
        Self { open, evict: None, look: None, link: None, restart: None, address: None }
    }

    /// How to make the service forget who holds a name, as an operator would with the service's own tools: by deleting
    /// the key or the node. This must not tell the holder.
    #[must_use]
    pub fn with_evict<F>(mut self, evict: impl Fn(LockName) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.evict = Some(Box::new(move |name| Box::pin(evict(name))));
        self
    }

    /// How to see what the service keeps for a name, with the service's own tools and not through the backend.
    #[must_use]
    pub fn with_look<F>(mut self, look: impl Fn(LockName) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Vec<Entry>> + Send + 'static,
    {
        self.look = Some(Box::new(move |name| Box::pin(look(name))));
        self
    }

    /// How to open a backend instance that reaches the service through a network of its own, such as a relay, and how
    /// to disturb that network. It is healthy at first. Each change also affects requests that are under way.
    #[must_use]
    pub fn with_link<B, L>(mut self, open: impl Fn() -> (B, L) + Send + Sync + 'static) -> Self
    where
        B: Backend,
        L: Fn(Network) + Send + Sync + 'static,
    {
        self.link = Some(Box::new(move |ahead| {
            let (backend, set) = Clock::ahead_by(ahead, &open);
            (Instance::new(backend, ahead), Link(Arc::new(set)))
        }));
        self
    }

    /// How to restart the service as after a crash: without a clean shutdown, and with what it has on disk. It has to
    /// be back when this has ended.
    #[must_use]
    pub fn with_restart<F>(mut self, restart: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.restart = Some(Box::new(move |()| Box::pin(restart())));
        self
    }

    /// What another process needs to reach the service, such as a URL or a path. To be used with
    /// [`Suite::with_processes`](crate::Suite::with_processes).
    #[must_use]
    pub fn with_address(mut self, address: impl Into<String>) -> Self {
        self.address = Some(address.into());
        self
    }
}

/// A service without hooks.
impl<F, B> From<F> for Service
where
    F: Fn() -> B + Send + Sync + 'static,
    B: Backend,
{
    fn from(open: F) -> Self {
        Self::new(open)
    }
}

impl Link {
    /// Makes the network this from now on.
    pub(crate) fn set(&self, network: Network) {
        (self.0)(network);
    }
}

impl Entry {
    /// An entry without a known lifetime.
    pub const fn new() -> Self {
        Self { remaining: None }
    }

    /// An entry that lives for this long if nobody extends it.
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

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").finish_non_exhaustive()
    }
}
