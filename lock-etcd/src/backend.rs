use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching, async_trait,
};
use tokio::sync::Mutex;
use tokio_util::task::TaskTracker;

use crate::cluster::Cluster;
use crate::connection::handshake::Dialer;
use crate::keys::Keys;
use crate::lease::pool::{Lease, LeasePool};
use crate::protocol::concurrency_limit::ConcurrencyLimit;
use crate::{EtcdConfig, force_release, inspect, lease, preflight, protocol, watch, watermark};

/// A lock backend that stores locks in an etcd cluster.
#[derive(Debug)]
pub struct EtcdBackend {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) keys: Keys,
    pub(crate) leases: LeasePool,
    /// The lease under which the marks of released claims are kept.
    pub(crate) lease_of_marks: Mutex<Option<Lease>>,
    pub(crate) concurrency_limit: ConcurrencyLimit,
    /// Requests that nobody waits for.
    pub(crate) background: TaskTracker,
}

// tokio's locks and channels hide this auto trait. Calls can be dropped at any await point, so a panic in a
// caller cannot leave the backend in an inconsistent state.
impl std::panic::UnwindSafe for EtcdBackend {}

impl EtcdBackend {
    /// Creates a backend from `config`. It connects on first use.
    pub fn new(config: EtcdConfig) -> Self {
        let keys = Keys::new(&config.prefix);
        let cluster = Arc::new(Cluster::new(&config.servers, Dialer::new(config.access, keys.probe())));
        Self {
            cluster,
            keys,
            leases: LeasePool::new(),
            lease_of_marks: Mutex::new(None),
            concurrency_limit: ConcurrencyLimit::new(),
            background: TaskTracker::new(),
        }
    }
}

#[async_trait]
impl Backend for EtcdBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(
            Scope::Network,
            "the cluster keeps its data (no restore from an older backup), its leader's clock runs no faster than \
             the client's, and no leader resumes from a pause after another one was elected",
        );
        capabilities.expiry_clock = ExpiryClock::ServerMonotonic;
        // The leader checks for ended leases twice a second, and the other servers have to agree.
        capabilities.expiry_slack = Duration::from_secs(2);
        // A new leader gives each lease its whole ttl again.
        capabilities.expiry_slack_percent = 100;
        capabilities.ttl_min = Duration::from_secs(2);
        capabilities.ttl_change = TtlChange::Any;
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
        watch::watch_holder(self, name, seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        force_release::force_release(self, name, only).await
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

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::preflight(self).await
    }

    async fn close(&self) {
        lease::close(self).await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.cluster.dialer.timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.cluster.needs_connection()
    }
}
