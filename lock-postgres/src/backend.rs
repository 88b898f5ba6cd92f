//! The `Backend` implementation and its capabilities.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Depth;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Notice, Order, Page, Release, ResolvedOptions, Restart, Result, Scope, Timeouts, Watching, async_trait,
};
use tokio::time::timeout;

use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::listener::Listener;
use crate::parking::{Parked, Parking};
use crate::{PostgresConfig, inspect, preflight, protocol, watch, watermark};

/// How long `close` waits for the connections to end. Locks are not affected if a connection takes longer.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A lock backend that stores locks in a PostgreSQL database.
pub struct PostgresBackend {
    dialer: Arc<Dialer>,
    dispatcher: Arc<Dispatcher>,
    listener: Arc<Listener>,
    parking: Parking,
}

// The compiler does not derive these auto traits, because the backend contains tokio's locks and channels. The backend
// is unwind safe nevertheless: its calls can be dropped at any await point, so a panic in a caller cannot leave it in
// an inconsistent state.
impl std::panic::UnwindSafe for PostgresBackend {}
impl std::panic::RefUnwindSafe for PostgresBackend {}

impl PostgresBackend {
    /// Creates a backend from `config`. It connects on first use.
    pub fn new(config: PostgresConfig) -> Self {
        let dialer = Arc::new(Dialer::new(config));
        let dispatcher = Arc::new(Dispatcher::new(Arc::clone(&dialer)));
        let listener = Arc::new(Listener::new(Arc::clone(&dialer), Arc::clone(&dispatcher)));
        let parking = Parking::new(Arc::clone(&dialer), Arc::clone(&dispatcher), Arc::clone(&listener));
        let backend = Self { dialer, dispatcher, listener, parking };
        backend.set_timeouts(Timeouts::default());
        backend
    }
}

#[async_trait]
impl Backend for PostgresBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(
            Scope::Network,
            "one primary keeps its committed data (no promotion of a lagging standby, and no restore), its wall \
             clock does not jump forward, and no promoted standby's clock is ahead of the old primary's",
        );
        let notice = if self.dialer.config.listens { Notice::Push } else { Notice::Poll };
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        capabilities.fencing = Fencing::DurableClockAssisted;
        capabilities.order = Order::Fifo;
        capabilities.wakeup = notice;
        capabilities.loss = notice;
        capabilities.restart = Restart::Everything;
        capabilities.is_failover_safe = true;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities.can_detach = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        protocol::acquire(&self.dispatcher, &self.parking, claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        protocol::acquire(&self.dispatcher, &self.parking, claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        protocol::extend(&self.dispatcher, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        protocol::release(&self.dispatcher, &self.parking, claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let limit = Some(1);
        let mut holders = inspect::holders(&self.dispatcher, &self.dialer.config.schema, name, limit).await?;
        Ok(holders.pop())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::holders(&self.dispatcher, &self.dialer.config.schema, name, None).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        let is_queued = what == Watching::Turn && claim.may_queue;
        if is_queued && self.parking.park(claim).await == Parked::Ready {
            return;
        }
        watch::watch(&self.dispatcher, &self.listener, claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        watch::watch_holder(&self.dispatcher, &self.listener, name, seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        inspect::force_release(&self.dispatcher, name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        inspect::list(&self.dispatcher, &self.dialer.config.schema, prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::waiters(&self.dispatcher, &self.dialer.config.schema, name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.dispatcher, &self.dialer, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.dispatcher, &self.dialer, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(&self.dispatcher, &self.dialer, after).await
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::all_checks(self, &self.dialer, &self.dispatcher, &self.listener).await
    }

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::essential_checks(self, &self.dialer, &self.dispatcher, Depth::Quick).await
    }

    async fn close(&self) {
        self.listener.close();
        self.dispatcher.close();
        self.dialer.tasks.close();
        let _ = timeout(CLOSE_TIMEOUT, self.dialer.tasks.wait()).await;
    }

    fn set_timeouts(&self, mut timeouts: Timeouts) {
        timeouts.connect_timeout = self.dialer.config.connect_timeout.unwrap_or(timeouts.connect_timeout);
        self.dialer.timeouts.set(timeouts);
    }

    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        vec![self.dialer.environment.resolved_options(&self.dialer.config.tls)]
    }

    fn needs_connection(&self) -> bool {
        self.dispatcher.server().is_none()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // A batch keeps the order of the operations on one lock.
        true
    }

    fn server_addresses(&self) -> Vec<String> {
        self.dialer.config.endpoints.iter().map(ToString::to_string).collect()
    }
}

impl Drop for PostgresBackend {
    fn drop(&mut self) {
        self.listener.close();
    }
}

impl fmt::Debug for PostgresBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresBackend").field("config", &self.dialer.config).finish_non_exhaustive()
    }
}
