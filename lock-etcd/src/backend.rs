//! The `Backend` implementation and its capabilities.
use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::wait_for_permit;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching, async_trait,
};
use tokio::sync::Semaphore;

use crate::cluster::Cluster;
use crate::connection::handshake::Dialer;
use crate::keys::Keys;
use crate::lease::Leases;
use crate::protocol::extension_batch::ExtensionBatches;
use crate::protocol::{acquire, dry_run, extend, release};
use crate::store::Store;
use crate::watermark::LastValues;
use crate::{EtcdConfig, inspect, list, preflight, watch, watermark};

/// etcd revokes only 1,000 expired leases per second, so a client keeps few unused leases. With many more concurrent
/// acquires, it would keep granting and revoking leases, which costs a third of a busy cluster's throughput.
const CONCURRENT_ACQUIRES: usize = 160;

/// A lock backend that stores locks in an etcd cluster.
pub struct EtcdBackend {
    store: Store,
    leases: Arc<Leases>,
    extensions: ExtensionBatches,
    acquire_permits: Semaphore,
    last_watermarks: LastValues,
}

// The compiler does not implement this auto trait, because the backend contains tokio's locks and channels. The
// implementation is correct nevertheless: calls can be dropped at any await point, so a panic in a caller cannot leave
// the backend in an inconsistent state.
impl std::panic::UnwindSafe for EtcdBackend {}

impl EtcdBackend {
    /// Creates a backend from `config`. It connects on first use.
    pub fn new(config: EtcdConfig) -> Self {
        let keys = Keys::new(&config.prefix);
        let cluster = Arc::new(Cluster::new(&config.servers, Dialer::new(config.access, keys.probe())));
        let leases = Arc::new(Leases::new(Arc::clone(&cluster)));
        Self {
            store: Store { cluster, keys },
            extensions: ExtensionBatches::new(Arc::clone(&leases)),
            leases,
            acquire_permits: Semaphore::new(CONCURRENT_ACQUIRES),
            last_watermarks: LastValues::default(),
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
        // The leader checks for expired leases twice a second, and then has to replicate their revocation.
        capabilities.expiry_slack = Duration::from_secs(2);
        // A new leader restarts the TTL of every lease.
        capabilities.expiry_slack_percent = 100;
        capabilities.ttl_min = Duration::from_secs(2);
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::Consensus;
        capabilities.order = Order::Fifo;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Everything;
        capabilities.is_failover_safe = true;
        capabilities.has_paused_leader_risk = true;
        capabilities.is_clock_jump_safe = true;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities.can_detach = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let timeouts = self.store.cluster.dialer.timeouts.get();
        let _permit = wait_for_permit(&self.acquire_permits, timeouts, self.needs_connection()).await?;
        if claim.is_health_check() {
            return dry_run::acquire(&self.store, claim).await;
        }
        acquire::acquire(&self.store, &self.leases, claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        if claim.is_health_check() {
            return Ok(Extension::extended(claim.ttl));
        }
        extend::extend(&self.store, &self.leases, &self.extensions, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        if claim.is_health_check() {
            return Ok(Release::Released);
        }
        release::release(&self.store, &self.leases, claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        inspect::inspect(&self.store, name).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::holders(&self.store, name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        if claim.is_health_check() {
            return pending().await;
        }
        watch::watch(&self.store, &self.leases, claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        watch::watch_holder(&self.store, name, seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        inspect::force_release(&self.store, name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        list::list(&self.store, prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::queued_claims(&self.store, name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.store, &self.last_watermarks, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.store, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(&self.store, after).await
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::preflight(self, &self.store).await
    }

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::essential_checks(&self.store).await
    }

    async fn close(&self) {
        self.leases.close().await;
        self.store.cluster.members.iter().for_each(|member| member.close());
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.store.cluster.dialer.timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.store.cluster.needs_connection()
    }

    fn server_addresses(&self) -> Vec<String> {
        self.store.cluster.members.iter().map(|member| member.address.to_string()).collect()
    }
}

impl fmt::Debug for EtcdBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.server_addresses();
        let prefix = &self.store.keys.prefix;
        f.debug_struct("EtcdBackend").field("members", &members).field("prefix", prefix).finish_non_exhaustive()
    }
}
