//! The memory backend as a service with faults: every hook of the suite, in this process.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_conformance::{Entry, Network, Service};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Error, ErrorKind, Extension, FencingToken, Finding, Holder, LockName,
    MemoryBackend, Page, Release, Result, Scope, Timeouts, Watching, async_trait,
};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

/// Locks in memory with all hooks but other processes. Their time is tokio's.
#[allow(dead_code, reason = "not every test program wants them as they are")]
pub(crate) fn memory() -> Service {
    remote(|memory| memory)
}

/// The same, with each backend instance wrapped by `over`, between the client and its network.
pub(crate) fn remote<B: Backend>(over: impl Fn(Remote) -> B + Clone + Send + Sync + 'static) -> Service {
    remote_with_relay(over, Some)
}

/// The same, with a relay that applies the state that `relay` returns instead of the requested one, or changes nothing.
pub(crate) fn remote_with_relay<B: Backend>(
    over: impl Fn(Remote) -> B + Clone + Send + Sync + 'static,
    relay: fn(Network) -> Option<Network>,
) -> Service {
    remote_in(MemoryBackend::with_clock(Clock::tokio()), over, relay)
}

/// The same, with the locks in `store`.
pub(crate) fn remote_in<B: Backend>(
    store: MemoryBackend,
    over: impl Fn(Remote) -> B + Clone + Send + Sync + 'static,
    relay: fn(Network) -> Option<Network>,
) -> Service {
    // What a restart breaks is under way everywhere.
    let restarts = watch::Sender::new(0_u64);
    let connect = {
        let (store, restarts) = (store.clone(), restarts.clone());
        move || Remote::new(store.clone(), &restarts)
    };
    let (opens, links) = ((connect.clone(), over.clone()), (connect, over));
    let (evicted, looked) = (store.clone(), store);
    Service::new(move || opens.1(opens.0()))
        .with_evict(move |name| {
            let store = evicted.clone();
            async move {
                store.force_release(&name, None).await.expect("memory answers");
            }
        })
        .with_look(move |name| {
            let store = looked.clone();
            async move {
                let holder = store.inspect(&name).await.expect("memory answers");
                holder
                    .map(|holder| Entry::new().with_remaining(holder.remaining.expect("memory tells")))
                    .into_iter()
                    .collect()
            }
        })
        .with_link(move || {
            let remote = links.0();
            let wire = Arc::clone(&remote.wire);
            (links.1(remote), move |requested| {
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

/// One client's way to the locks. What it sends arrives even if the caller has given up, as far as the network lets it.
#[derive(Clone)]
pub(crate) struct Remote {
    memory: MemoryBackend,
    wire: Arc<watch::Sender<Wire>>,
    restarts: watch::Receiver<u64>,
    redials: bool,
    connects_per_request: bool,
}

/// The network of one client, and its connection.
#[derive(Clone, Copy)]
struct Wire {
    network: Network,
    /// The number of the connection that is used now.
    connection: u64,
    /// The last connection that the network has forgotten, with all before it.
    forgotten: u64,
}

impl Wire {
    fn set(&mut self, network: Network) {
        self.forgotten = if network == Network::Forgotten { self.connection } else { 0 };
        self.network = network;
    }

    /// What the network does with what is sent over a connection.
    fn over(&self, connection: u64) -> Network {
        match self.network {
            Network::Forgotten if connection <= self.forgotten => Network::Silent,
            Network::Forgotten => Network::Healthy,
            network => network,
        }
    }
}

/// How long a client takes to find out that its connection is silent and another one would not be.
const REDIALS_AFTER: Duration = Duration::from_millis(100);

impl Remote {
    fn new(memory: MemoryBackend, restarts: &watch::Sender<u64>) -> Self {
        let wire = Wire { network: Network::Healthy, connection: 1, forgotten: 0 };
        Self {
            memory,
            wire: Arc::new(watch::Sender::new(wire)),
            restarts: restarts.subscribe(),
            redials: true,
            connects_per_request: false,
        }
    }

    /// The same client, which never changes its connection.
    #[allow(dead_code, reason = "only the flaws want it")]
    pub(crate) fn without_redialling(&self) -> Self {
        Self { redials: false, ..self.clone() }
    }

    /// The same client, which opens a new connection for each request. It supports one request at a time.
    #[allow(dead_code, reason = "only one test program uses it")]
    pub(crate) fn connecting_per_request(self) -> Self {
        Self { connects_per_request: true, ..self }
    }

    /// Sends a request, lets the service answer it, and waits for the answer.
    async fn ask<T, F>(&self, request: impl FnOnce(MemoryBackend) -> F + Send + 'static) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        if self.connects_per_request {
            self.wire.send_modify(|wire| wire.connection += 1);
        }
        let (answer, answered) = oneshot::channel();
        let (memory, mut wire, connection) =
            (self.memory.clone(), self.wire.subscribe(), self.wire.borrow().connection);
        let mut broken = std::pin::pin!(self.broken(connection));
        tokio::spawn(async move {
            if passes(&mut wire, connection, false).await {
                let answered = request(memory).await;
                if passes(&mut wire, connection, true).await {
                    // The caller may have given up.
                    let _ = answer.send(answered);
                }
            }
        });
        tokio::select! {
            biased;
            () = &mut broken => Err(Error::new(ErrorKind::Unavailable, "the connection is broken")),
            Ok(answer) = answered => answer,
        }
    }

    /// Runs a watch of the service over the network.
    async fn subscribe(&self, watch: impl Future<Output = ()>) {
        let (mut wire, connection) = (self.wire.subscribe(), self.wire.borrow().connection);
        if !passes(&mut wire, connection, false).await {
            return std::future::pending().await;
        }
        let called = async {
            watch.await;
            if !passes(&mut wire, connection, true).await {
                std::future::pending().await
            }
        };
        tokio::select! {
            () = called => {}
            // It was armed, and then broke, so it might have missed something.
            () = self.broken(connection) => {}
        }
    }

    /// Ends when the connection breaks, or was given up. One whose answers were swallowed can never go on.
    async fn broken(&self, connection: u64) {
        let (mut wire, mut restarts) = (self.wire.subscribe(), self.restarts.clone());
        restarts.mark_unchanged();
        let mut swallowed = false;
        let cut = wire.wait_for(|wire| {
            let was_swallowing = std::mem::replace(&mut swallowed, wire.network == Network::RepliesLost);
            wire.network == Network::Refused || (was_swallowing && !swallowed) || wire.connection != connection
        });
        tokio::select! {
            cut = cut => drop(cut),
            _ = restarts.changed() => {}
            () = self.gives_up(connection), if self.redials => {}
        }
    }

    /// Ends when the client has made another connection, since this one was silent and that one is not.
    async fn gives_up(&self, connection: u64) {
        let is_forgotten = |wire: &Wire| wire.network == Network::Forgotten && connection <= wire.forgotten;
        loop {
            // The sender lives in `self`: neither can fail.
            let _ = self.wire.subscribe().wait_for(is_forgotten).await;
            sleep(REDIALS_AFTER).await;
            if is_forgotten(&self.wire.borrow()) {
                self.wire.send_modify(|wire| wire.connection = wire.connection.max(connection + 1));
                return;
            }
        }
    }
}

/// Waits until the network passes what is on its way: a request or an answer. False if it never will.
async fn passes(wire: &mut watch::Receiver<Wire>, connection: u64, is_answer: bool) -> bool {
    let silence = (wire.borrow().over(connection) == Network::Silent).then(Instant::now);
    let heard = wire.wait_for(|wire| wire.over(connection) != Network::Silent).await;
    let Ok(now) = heard.map(|wire| wire.over(connection)) else {
        return false;
    };
    if let Some(sent) = silence {
        // What was sent first comes last, as it may over several connections.
        sleep(sent.elapsed() / 10).await;
    }
    match now {
        Network::Refused => false,
        Network::RepliesLost => !is_answer,
        Network::Slow(by) if is_answer => {
            sleep(by).await;
            true
        }
        _ => true,
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would stand in for what it forwards to")]
impl Backend for Remote {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.memory.capabilities();
        capabilities.scope = Scope::Network;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let claim = claim.clone();
        self.ask(|memory| async move { memory.try_acquire(&claim).await }).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        let claim = claim.clone();
        self.ask(|memory| async move { memory.try_acquire_shared(&claim).await }).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let claim = claim.clone();
        self.ask(|memory| async move { memory.extend(&claim).await }).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let claim = claim.clone();
        self.ask(|memory| async move { memory.release(&claim).await }).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let name = name.clone();
        self.ask(|memory| async move { memory.inspect(&name).await }).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.ask(|memory| async move { memory.holders(&name).await }).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.subscribe(self.memory.watch(claim, what)).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.subscribe(self.memory.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let name = name.clone();
        self.ask(move |memory| async move { memory.force_release(&name, only).await }).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let (prefix, after) = (prefix.to_owned(), after.cloned());
        self.ask(|memory| async move { memory.list(&prefix, after.as_ref()).await }).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.ask(|memory| async move { memory.queued_claims(&name).await }).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.ask(move |memory| async move { memory.raise_watermark(&name, to).await }).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let name = name.clone();
        self.ask(|memory| async move { memory.clear_watermark(&name).await }).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let after = after.cloned();
        self.ask(|memory| async move { memory.list_watermarks(after.as_ref()).await }).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.memory.preflight(ttl).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.memory.quick_preflight(ttl).await
    }

    async fn close(&self) {
        self.memory.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.memory.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.memory.needs_connection()
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        None
    }
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Remote").finish_non_exhaustive()
    }
}
