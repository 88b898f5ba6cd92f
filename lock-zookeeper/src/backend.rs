use std::future::pending;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, TtlPer, Watching, async_trait,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::connection::CLOSE_TIMEOUT;
use crate::protocol::empty_znodes::Containers;
use crate::session::pool::Sessions;
use crate::{ZooKeeperConfig, inspect, preflight, protocol, watch, watermark};

/// How many claims of one client ask for their locks at once. The requests of a session are answered one after the
/// other, and extensions must not have to wait for a crowd.
const AT_ONCE: usize = 64;

/// A lock backend that stores locks as znodes in a ZooKeeper ensemble.
#[derive(Debug)]
pub struct ZooKeeperBackend {
    pub(crate) sessions: Sessions,
    pub(crate) containers: Containers,
    /// The node under which the locks are.
    pub(crate) root: String,
    /// Whose turn it is to ask for a lock.
    pub(crate) concurrency_limit: Semaphore,
}

impl ZooKeeperBackend {
    /// Creates a backend from `config`. It connects on first use.
    pub fn new(config: ZooKeeperConfig) -> Self {
        Self {
            sessions: Sessions::new(&config),
            containers: Containers::default(),
            root: config.root,
            concurrency_limit: Semaphore::new(AT_ONCE),
        }
    }
}

#[async_trait]
impl Backend for ZooKeeperBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(
            Scope::Network,
            "the ensemble keeps its data (no restore from an older backup), its leader's clock runs no faster than \
             the client's, and servers behind one address have the same maxSessionTimeout",
        );
        capabilities.expiry_clock = ExpiryClock::ServerMonotonic;
        // The leader ends sessions once per tick, and hears just as late which ones are alive.
        capabilities.expiry_slack = Duration::from_secs(4);
        // A session lasts two thirds longer than the ttl, and a new leader starts its time again.
        capabilities.expiry_slack_percent = 234;
        capabilities.ttl_per = TtlPer::Session;
        capabilities.ttl_min = Duration::from_secs(2);
        capabilities.ttl_change = TtlChange::Fixed;
        capabilities.fencing = Fencing::Consensus;
        capabilities.order = Order::Fifo;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Everything;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        protocol::acquire(self, claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        protocol::acquire(self, claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        protocol::extend(self, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        protocol::release(self, claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        inspect::inspect(self, name).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::holders(self, name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        watch::watch(self, claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        if watch::watch_holder(self, name, seen).await.is_err() {
            pending().await
        }
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        inspect::force_release(self, name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        inspect::list(self, prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::queued_claims(self, name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(self, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(self, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(self, after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        preflight::preflight(self, ttl).await
    }

    async fn close(&self) {
        if let Some(session) = self.sessions.connected() {
            let _ = timeout(CLOSE_TIMEOUT, self.containers.sweep(&session, usize::MAX)).await;
        }
        self.sessions.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.sessions.ensemble.timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.sessions.is_empty()
    }
}
