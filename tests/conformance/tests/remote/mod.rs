//! The memory backend behind a simulated network, which provides the suite's fault hooks within this process.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Network, Service};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, FencingToken, Holder, LockName,
    MemoryBackend, Page, Release, Result, Scope, Watching, async_trait,
};
use tokio::sync::{OnceCell, oneshot, watch};
use tokio::time::{Instant, sleep};

/// Returns an in-memory service on tokio's clock, with every hook except child processes.
#[allow(dead_code, reason = "some test programs only use a wrapped backend")]
pub(crate) fn memory() -> Service {
    remote(|memory| memory)
}

/// Like [`memory`], but `wrap` wraps each backend instance, between the client and its network.
pub(crate) fn remote<B: Backend>(wrap: impl Fn(Remote) -> B + Clone + Send + Sync + 'static) -> Service {
    remote_with_relay(wrap, Some)
}

/// Like [`remote`], but `relay` maps each requested network state to the one that is applied. `None` changes nothing.
pub(crate) fn remote_with_relay<B: Backend>(
    wrap: impl Fn(Remote) -> B + Clone + Send + Sync + 'static,
    relay: fn(Network) -> Option<Network>,
) -> Service {
    remote_in(MemoryBackend::with_clock(Clock::tokio()), wrap, relay)
}

/// Like [`remote_with_relay`], but keeps the locks in `store`.
pub(crate) fn remote_in<B: Backend>(
    store: MemoryBackend,
    wrap: impl Fn(Remote) -> B + Clone + Send + Sync + 'static,
    relay: fn(Network) -> Option<Network>,
) -> Service {
    // A restart breaks the requests in flight of every client.
    let restarts = watch::Sender::new(0_u64);
    let connect = {
        let store = store.clone();
        let restarts = restarts.clone();
        move || Remote::new(store.clone(), &restarts)
    };
    let open = {
        let connect = connect.clone();
        let wrap = wrap.clone();
        move || wrap(connect())
    };
    let evicted = store.clone();
    let inspected = store;
    Service::new(open)
        .with_evict(move |name| {
            let store = evicted.clone();
            async move {
                store.force_release(&name, None).await.expect("the memory backend does not fail");
            }
        })
        .with_look(move |name| {
            let store = inspected.clone();
            async move {
                let holder = store.inspect(&name).await.expect("the memory backend does not fail");
                let Some(holder) = holder else { return Vec::new() };
                let remaining = holder.remaining.expect("the memory backend reports it");
                vec![Entry::new().with_remaining(remaining)]
            }
        })
        .with_link(move || {
            let remote = connect();
            let wire = Arc::clone(&remote.wire);
            (wrap(remote), move |requested| {
                if let Some(network) = relay(requested) {
                    wire.send_modify(|wire| wire.set(network));
                }
            })
        })
        .with_restart(move || {
            restarts.send_modify(|restarts| *restarts += 1);
            async {}
        })
}

/// One client's connection to the store. If the network allows it, a request arrives even after its call was cancelled.
#[derive(Clone)]
pub(crate) struct Remote {
    memory: MemoryBackend,
    wire: Arc<watch::Sender<Wire>>,
    restarts: watch::Receiver<u64>,
    reconnects: bool,
    connects_per_request: bool,
    connect_time: Duration,
    first_connection: Arc<OnceCell<()>>,
}

/// The state of one client's network and connection.
#[derive(Clone, Copy)]
struct Wire {
    network: Network,
    /// The number of the current connection.
    connection: u64,
    /// The network drops the packets of this connection and of all earlier ones.
    forgotten: u64,
}

impl Wire {
    fn set(&mut self, network: Network) {
        self.forgotten = if network == Network::Forgotten { self.connection } else { 0 };
        self.network = network;
    }

    /// Returns the network state that applies to `connection`.
    fn state_of(&self, connection: u64) -> Network {
        match self.network {
            Network::Forgotten if connection <= self.forgotten => Network::Silent,
            Network::Forgotten => Network::Healthy,
            network => network,
        }
    }
}

/// The time that a client needs to detect that its connection is unresponsive, while a new one would work.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

impl Remote {
    fn new(memory: MemoryBackend, restarts: &watch::Sender<u64>) -> Self {
        let wire = Wire { network: Network::Healthy, connection: 1, forgotten: 0 };
        Self {
            memory,
            wire: Arc::new(watch::Sender::new(wire)),
            restarts: restarts.subscribe(),
            reconnects: true,
            connects_per_request: false,
            connect_time: Duration::ZERO,
            first_connection: Arc::default(),
        }
    }

    /// Returns the same client, except that it never replaces its connection.
    #[allow(dead_code, reason = "only the mutants use it")]
    pub(crate) fn without_reconnects(&self) -> Self {
        Self { reconnects: false, ..self.clone() }
    }

    /// Returns the same client, except that it opens a new connection for each request. It supports one request at a
    /// time.
    #[allow(dead_code, reason = "only one test program uses it")]
    pub(crate) fn connecting_per_request(self) -> Self {
        Self { connects_per_request: true, ..self }
    }

    /// Returns the same client, except that it needs `connect_time` to open its first connection.
    #[allow(dead_code, reason = "only the mutants use it")]
    pub(crate) fn with_connect_time(self, connect_time: Duration) -> Self {
        Self { connect_time, ..self }
    }

    /// Sends a request to the store, and waits for the response.
    async fn send<T, F>(&self, request: impl FnOnce(MemoryBackend) -> F + Send + 'static) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        if !self.connect_time.is_zero() {
            self.first_connection.get_or_init(|| sleep(self.connect_time)).await;
        }
        if self.connects_per_request {
            self.wire.send_modify(|wire| wire.connection += 1);
        }
        let (response_sender, response_receiver) = oneshot::channel();
        let memory = self.memory.clone();
        let mut wire = self.wire.subscribe();
        let connection = self.wire.borrow().connection;
        let mut broken = std::pin::pin!(self.broken(connection));
        tokio::spawn(async move {
            if is_delivered(&mut wire, connection, Message::Request).await {
                let response = request(memory).await;
                if is_delivered(&mut wire, connection, Message::Response).await {
                    // The caller may have cancelled the call.
                    let _ = response_sender.send(response);
                }
            }
        });
        tokio::select! {
            biased;
            () = &mut broken => Err(Error::new(ErrorKind::Unavailable, "the connection is broken")),
            Ok(response) = response_receiver => response,
        }
    }

    /// Runs a watch of the service over the network.
    async fn subscribe(&self, watch: impl Future<Output = ()>) {
        let mut wire = self.wire.subscribe();
        let connection = self.wire.borrow().connection;
        if !is_delivered(&mut wire, connection, Message::Request).await {
            return std::future::pending().await;
        }
        let notified = async {
            watch.await;
            if !is_delivered(&mut wire, connection, Message::Response).await {
                std::future::pending().await
            }
        };
        tokio::select! {
            () = notified => {}
            // An established subscription broke, so the watch may have missed an event.
            () = self.broken(connection) => {}
        }
    }

    /// Completes when the connection breaks or is replaced. A connection that has lost responses cannot recover.
    async fn broken(&self, connection: u64) {
        let mut wire = self.wire.subscribe();
        let mut restarts = self.restarts.clone();
        restarts.mark_unchanged();
        let mut is_lossy = false;
        let disconnected = wire.wait_for(|wire| {
            let was_lossy = std::mem::replace(&mut is_lossy, wire.network == Network::RepliesLost);
            wire.network == Network::Refused || (was_lossy && !is_lossy) || wire.connection != connection
        });
        tokio::select! {
            disconnected = disconnected => drop(disconnected),
            _ = restarts.changed() => {}
            () = self.reconnect(connection), if self.reconnects => {}
        }
    }

    /// Replaces the connection once it is unresponsive while a new one would work, and then completes.
    async fn reconnect(&self, connection: u64) {
        let is_forgotten = |wire: &Wire| wire.network == Network::Forgotten && connection <= wire.forgotten;
        loop {
            // This cannot fail, since `self` owns the sender.
            let _ = self.wire.subscribe().wait_for(is_forgotten).await;
            sleep(RECONNECT_DELAY).await;
            if is_forgotten(&self.wire.borrow()) {
                self.wire.send_modify(|wire| wire.connection = wire.connection.max(connection + 1));
                return;
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Message {
    Request,
    Response,
}

/// Waits until the network delivers a request or a response. Returns `false` if it never will.
async fn is_delivered(wire: &mut watch::Receiver<Wire>, connection: u64, message: Message) -> bool {
    let is_blocked = wire.borrow().state_of(connection) == Network::Silent;
    let sent = Instant::now();
    let unblocked = wire.wait_for(|wire| wire.state_of(connection) != Network::Silent).await;
    let Ok(network) = unblocked.map(|wire| wire.state_of(connection)) else {
        return false;
    };
    if is_blocked {
        // Deliver the oldest message last, as can happen with several connections.
        sleep(sent.elapsed() / 10).await;
    }
    match network {
        Network::Refused => false,
        Network::RepliesLost => message == Message::Request,
        Network::Slow(delay) if message == Message::Response => {
            sleep(delay).await;
            true
        }
        _ => true,
    }
}

#[async_trait]
impl Backend for Remote {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&self.memory)
    }

    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.memory.capabilities();
        capabilities.scope = Scope::Network;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let claim = claim.clone();
        self.send(|memory| async move { memory.try_acquire(&claim).await }).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        let claim = claim.clone();
        self.send(|memory| async move { memory.try_acquire_shared(&claim).await }).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let claim = claim.clone();
        self.send(|memory| async move { memory.extend(&claim).await }).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let claim = claim.clone();
        self.send(|memory| async move { memory.release(&claim).await }).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let name = name.clone();
        self.send(|memory| async move { memory.inspect(&name).await }).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.send(|memory| async move { memory.holders(&name).await }).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.subscribe(self.memory.watch(claim, what)).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.subscribe(self.memory.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let name = name.clone();
        self.send(move |memory| async move { memory.force_release(&name, only).await }).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let prefix = prefix.to_owned();
        let after = after.cloned();
        self.send(|memory| async move { memory.list(&prefix, after.as_ref()).await }).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.send(|memory| async move { memory.queued_claims(&name).await }).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.send(move |memory| async move { memory.raise_watermark(&name, to).await }).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let name = name.clone();
        self.send(|memory| async move { memory.clear_watermark(&name).await }).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let after = after.cloned();
        self.send(|memory| async move { memory.list_watermarks(after.as_ref()).await }).await
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").finish_non_exhaustive()
    }
}
