use std::fmt;
use std::future::pending;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, ExpiryClock, Extension, Fencing, FencingToken, Finding, Grant,
    Holder, LockName, Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching, async_trait,
};

use crate::RedisConfig;
use crate::router::Router;

/// A backend that stores locks on a Redis or Valkey primary, which Sentinel may manage.
///
/// See `docs/redis.md` for its guarantees and limits.
pub struct RedisBackend {
    router: Router,
}

impl RedisBackend {
    /// Creates a backend from `config`. It does not connect until the first operation.
    pub fn new(config: RedisConfig) -> Self {
        Self { router: Router::new(config) }
    }

    async fn check_primary(&self, is_quick: bool) -> Vec<Finding> {
        let try_out = async |claim: &Claim| claim.try_out(self).await;
        let findings = self.router.on_primary(async |server| Ok(server.run_preflight(is_quick, try_out).await)).await;
        findings.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")])
    }
}

impl fmt::Debug for RedisBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisBackend").field("server", self.router.config()).finish()
    }
}

#[async_trait]
impl Backend for RedisBackend {
    fn capabilities(&self) -> Capabilities {
        let has_replicas = self.router.config().replicas > 0;
        let assumption = if has_replicas {
            "a failover promotes a replica that has confirmed the grant, the servers keep their data (no restart, \
             flush or eviction), and no server's clock is set forward or is ahead of the primary's"
        } else {
            "the server keeps its data (no restart, failover, flush or eviction), and its clock is not set forward"
        };
        let mut capabilities = Capabilities::new(Scope::Network, assumption);
        capabilities.extension_may_block = has_replicas;
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::ClockAssisted;
        capabilities.order = Order::None;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Tokens;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let stored = self.router.on_server_of(&claim.name, async |server| server.acquire(claim).await).await?;
        if let Some(left) = stored.left
            && stored.belongs_to(claim.owner)
            && let Some(token) = stored.token()
        {
            return Ok(Attempt::Granted(Grant::new(token, left)));
        }
        let mut contention = Contention::new();
        (contention.retry_after, contention.token) = (stored.left, stored.token());
        Ok(Attempt::Contended(contention))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let stored = self.router.on_server_of(&claim.name, async |server| server.extend(claim).await).await?;
        let own = stored.filter(|stored| stored.belongs_to(claim.owner));
        Ok(own.and_then(|stored| stored.left).map_or(Extension::Lost, Extension::extended))
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.router.on_server_of(&claim.name, async |server| server.release(claim).await).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let stored = self.router.on_server_of(name, async |server| server.inspect(name).await).await?;
        Ok(stored.map(|stored| stored.holder(name.clone())))
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        let watched = self.router.on_server_of(&claim.name, async |server| {
            server.watch(claim, what).await;
            Ok(())
        });
        // An error without effect means that no server was found. Any other is a failover, which ends the watch.
        if watched.await.is_err_and(|error| error.had_no_effect()) {
            pending().await
        }
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.router.on_server_of(name, async |server| server.force_release(name, only).await).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let found = self.router.on_primary(async |server| server.list(prefix).await).await?.into_iter();
        let found = found.filter(|(name, _)| after.is_none_or(|after| name > after));
        Ok(Page::last(found.map(|(name, stored)| stored.holder(name)).collect()))
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        let (topology, primary) = tokio::join!(self.router.check_topology(ttl), self.check_primary(false));
        [topology, primary].concat()
    }

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        self.check_primary(true).await
    }

    async fn close(&self) {
        self.router.close();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.router.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.router.needs_connection()
    }
}
