//! The `Backend` implementation and its capabilities.
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, TtlPer, Watching, async_trait,
};
use tokio::time::timeout;

use crate::connection::CLOSE_TIMEOUT;
use crate::protocol::acquire::Acquirer;
use crate::protocol::extend_release::{extend, release};
use crate::protocol::queue::Queue;
use crate::protocol::znode_names::lock_path;
use crate::session::pool::SessionPool;
use crate::session::timeout_and_ttl::SessionTimeout;
use crate::{ZooKeeperConfig, inspect, preflight, watch, watermark};

/// A lock backend that stores locks as znodes in a ZooKeeper ensemble.
#[derive(Debug)]
pub struct ZooKeeperBackend {
    sessions: SessionPool,
    acquirer: Acquirer,
    /// The parent znode of all locks.
    root: String,
}

impl ZooKeeperBackend {
    /// Creates a backend from `config`. It connects on first use.
    pub fn new(config: ZooKeeperConfig) -> Self {
        Self { sessions: SessionPool::new(&config), acquirer: Acquirer::new(), root: config.root }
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
        // A session can outlast its timeout by two ticks. The leader expires sessions only once per tick, and it learns
        // that a session is alive with a delay of up to one more tick.
        capabilities.expiry_slack = Duration::from_secs(4);
        // The session timeout is 5/3 of the TTL, and a new leader restarts that timeout. So a session can last 2 * 5/3
        // of the TTL, which is 234 % more than the TTL.
        capabilities.expiry_slack_percent = 234;
        capabilities.ttl_per = TtlPer::Session;
        capabilities.ttl_min = Duration::from_secs(2);
        // By default, maxSessionTimeout is 20 ticks of 2 s.
        capabilities.default_ttl_limit = Some(SessionTimeout::ttl_for(Duration::from_secs(40)));
        capabilities.ttl_change = TtlChange::Fixed;
        capabilities.fencing = Fencing::Consensus;
        capabilities.order = Order::Fifo;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Everything;
        capabilities.is_failover_safe = true;
        capabilities.is_clock_jump_safe = true;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.acquirer.acquire(&self.sessions, &self.root, claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.acquirer.acquire(&self.sessions, &self.root, claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        extend(&self.sessions, &self.root, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let released = release(&self.sessions, &self.root, claim).await?;
        // The next check has to create its znode, as a new lock does. The root's ACL applies only to that.
        if claim.is_health_check()
            && let Some(session) = self.sessions.connected()
        {
            self.acquirer.containers.delete_trial(&session, &lock_path(&self.root, &claim.name)).await;
        }
        Ok(released)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let session = self.sessions.any().await?;
        let limit = 1;
        let mut holders = inspect::holders(&Queue::new(&session, &self.root, name), limit).await?;
        Ok(holders.pop())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let session = self.sessions.any().await?;
        inspect::holders(&Queue::new(&session, &self.root, name), usize::MAX).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        watch::watch(&self.sessions, &self.root, claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        watch::watch_holder(&self.sessions, &self.root, name, seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let session = self.sessions.any().await?;
        inspect::force_release(&Queue::new(&session, &self.root, name), only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let session = self.sessions.any().await?;
        session.retry_until_ended(|| inspect::list(&session, &self.root, prefix, after)).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        let session = self.sessions.any().await?;
        inspect::queued_claims(&Queue::new(&session, &self.root, name)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.sessions, &self.root, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.sessions, &self.root, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(&self.sessions, &self.root, after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        preflight::preflight(&self.sessions, &self.acquirer, &self.root, ttl).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        preflight::quick_preflight(&self.sessions, &self.acquirer, &self.root, ttl).await
    }

    async fn close(&self) {
        if let Some(session) = self.sessions.connected() {
            let _ = timeout(CLOSE_TIMEOUT, self.acquirer.containers.sweep(&session, usize::MAX)).await;
        }
        self.sessions.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.sessions.ensemble.timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.sessions.is_empty()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // A server handles the requests of a session in order.
        true
    }

    fn server_addresses(&self) -> Vec<String> {
        self.sessions.ensemble.servers.iter().map(ToString::to_string).collect()
    }
}
