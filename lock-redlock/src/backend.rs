//! The `Backend` implementation and its capabilities.
use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Mode, Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching, async_trait,
};
use lock_redis::parts::watch_for_release;

use crate::broadcast::Servers;
use crate::config::{DEFAULT_DRIFT, RedlockConfig};
use crate::instance::Instance;
use crate::protocol::acquire::{Acquirer, Outcome};
use crate::protocol::restore::Restores;
use crate::protocol::token_generator::TokenGenerator;
use crate::protocol::writer_intent::{delete_intent, has_intent, update_intent};
use crate::protocol::{extend, queue, release};
use crate::redis::Redis;
use crate::{inspect, preflight, watch, watermark};

/// A backend that stores each lock on a quorum (a majority) of independent Redis or Valkey servers.
///
/// See `docs/backends/redlock.md` for its guarantees and limits.
pub struct RedlockBackend<I = Redis> {
    servers: Arc<Servers<I>>,
    acquirer: Acquirer<I>,
    restores: Arc<Restores>,
    tokens: Arc<TokenGenerator>,
}

impl RedlockBackend {
    /// Creates a backend from `config`. It does not connect until the first operation.
    pub fn new(config: RedlockConfig) -> Self {
        let RedlockConfig { mut servers, drift } = config;
        // `with_tls` makes the configuration of a server at a Unix socket invalid. If only a minority of the servers
        // failed for that reason, locks would still reach a quorum and the mistake would go unnoticed. So every
        // instance gets the invalid configuration, and reports the error without connecting.
        if let Some(invalid) = servers.iter().find(|server| server.redlock_conflict().is_some()).cloned() {
            servers.fill(invalid);
        }
        Self::with_drift(Redis::distinct(servers), drift, RedlockConfig::LONGEST_LEASE)
    }
}

impl<I: Instance> RedlockBackend<I> {
    /// Creates a backend from an odd number of [`Instance`]s. Intended for tests that use in-memory servers, or that
    /// cannot wait 60 s for a restarted server to vote.
    ///
    /// `longest_lease` replaces [`RedlockConfig::LONGEST_LEASE`]. All clients must use the same value, or mutual
    /// exclusion can fail. Below 20 s, a restart can also make fencing tokens go backwards.
    pub fn over(servers: impl IntoIterator<Item = I>, longest_lease: Duration) -> Self {
        Self::with_drift(servers, DEFAULT_DRIFT, longest_lease)
    }

    fn with_drift(instances: impl IntoIterator<Item = I>, drift: f64, max_ttl: Duration) -> Self {
        let servers = Arc::new(Servers::new(instances.into_iter().map(Arc::new).collect(), drift, max_ttl));
        let tokens = Arc::default();
        let restores = Arc::new(Restores::new(Arc::clone(&tokens)));
        let acquirer = Acquirer::new(Arc::clone(&servers), Arc::clone(&restores), Arc::clone(&tokens));
        Self { servers, acquirer, restores, tokens }
    }
}

impl<I: fmt::Debug> fmt::Debug for RedlockBackend<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedlockBackend").field("servers", &self.servers.instances).finish_non_exhaustive()
    }
}

#[async_trait]
impl<I: Instance> Backend for RedlockBackend<I> {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(
            Scope::Network,
            "no majority of the servers restarts empty within one lease, none is flushed while it runs, and no clock \
             is set forward",
        );
        capabilities.ttl_max = self.servers.max_ttl;
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        // The margin for clock drift shortens a lease only for its holder. The servers keep the grant for the whole
        // TTL, so it outlasts the lease by this percentage.
        capabilities.expiry_slack_percent = (self.servers.drift / (1.0 - self.servers.drift) * 100.0).ceil() as u32;
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::Quorum;
        capabilities.order = Order::None;
        capabilities.has_best_effort_order = true;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Tokens;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = self.servers.can_share();
        capabilities.has_watermarks = self.servers.instances.iter().all(|server| server.has_watermarks());
        capabilities.can_detach = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        if !claim.may_queue {
            return Ok(self.acquirer.acquire(claim).await?.attempt);
        }
        let Outcome { mut attempt, has_readers } = queue::acquire_in_turn(&self.servers, &self.acquirer, claim).await?;
        let is_blocked_by_readers = has_readers && matches!(attempt, Attempt::Contended(_));
        if is_blocked_by_readers || has_intent(claim) {
            Box::pin(update_intent(&self.servers, claim, &mut attempt)).await;
        }
        Ok(attempt)
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        Ok(self.acquirer.acquire(claim).await?.attempt)
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        extend::extend(&self.servers, &self.restores, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let release_grant = || release::release(&self.servers, &self.restores, &self.tokens, claim);
        // A request without a response may have created a queue entry or an intent that the claim does not show.
        let may_be_waiting = claim.unsure && claim.may_queue && claim.mode == Mode::Exclusive;
        if claim.place.is_none() && !may_be_waiting {
            return release_grant().await;
        }

        let clear_intent = async {
            if may_be_waiting || has_intent(claim) {
                Box::pin(delete_intent(&self.servers, claim)).await;
            }
        };
        let (result, (), ()) =
            tokio::join!(release_grant(), self.servers.queue_server().leave_queue(claim), clear_intent);
        result
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        inspect::inspect(&self.servers, name).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        inspect::holders(&self.servers, name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        watch::watch(&self.servers, &self.acquirer, claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        // The servers publish releases but not grants, so there is no event to wait for while the lock is free.
        let Some(holder) = seen else { return pending().await };
        let (claim, what) = watch_for_release(name, holder);
        self.watch(&claim, what).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        release::force_release(&self.servers, name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let found = inspect::list(&self.servers, prefix).await?.into_iter();
        Ok(Page::last(found.filter(|holder| after.is_none_or(|after| holder.name > *after)).collect()))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.servers.queue_server().queued_claims(name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        watermark::raise(&self.servers, name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        watermark::clear(&self.servers, name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        watermark::list(&self.servers, after).await
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::preflight(&self.servers).await
    }

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::quick_preflight(&self.servers).await
    }

    async fn close(&self) {
        self.restores.stop_all();
        self.servers.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.servers.timeouts.set(timeouts);
        self.servers.instances.iter().for_each(|server| server.set_timeouts(timeouts));
    }

    fn needs_connection(&self) -> bool {
        self.servers.needs_connection()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // Both calls use the same connection to each server.
        true
    }

    fn server_addresses(&self) -> Vec<String> {
        self.servers.instances.iter().map(ToString::to_string).collect()
    }
}
