//! The [`Backend`] implementation and its capabilities.
use std::collections::BTreeMap;
use std::fmt;
use std::future::pending;
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::internal::{Depth, names_after};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, ExpiryClock, Extension, Fencing, FencingToken, Finding,
    Holder, Level, LockName, Mode, Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching,
    async_trait, report_progress,
};

use crate::config::{Endpoint, LOCK_DELAYS, RedisConfig};
use crate::preflight::check_shared;
use crate::protocol::GrantFilter;
use crate::stored_grant::{SHARED, StoredGrant};
use crate::topology::Router;
use crate::watch::watch_for_release;

/// How many shared locks a listing reads concurrently.
const CONCURRENT_READS: usize = 256;

/// A backend that stores locks on Redis or Valkey: one server, Sentinel, Redis Cluster or a proxy.
///
/// See `docs/backends/redis.md` for its guarantees and limits.
pub struct RedisBackend {
    router: Router,
}

impl RedisBackend {
    /// Creates a backend from `config`. It does not connect until the first operation.
    pub fn new(config: RedisConfig) -> Self {
        Self { router: Router::new(config) }
    }

    /// Returns the holders of a lock whose key contains `stored`. Only a shared lock needs another request.
    async fn holders_of(&self, name: &LockName, stored: &StoredGrant) -> Result<Vec<Holder>> {
        if stored.value != SHARED {
            return Ok(vec![stored.holder(name.clone())]);
        }
        match self.router.on_server_of(name, async |server| server.with_resend(|_| server.holders(name)).await).await {
            // The user may be allowed to read only exclusive locks. One shared lock must not fail that user's whole
            // listing, so the lock is reported without its readers.
            Err(error) if error.kind() == ErrorKind::Denied => {
                Ok(vec![stored.holder(name.clone()).with_mode(Mode::Shared)])
            }
            holders => holders,
        }
    }
}

impl fmt::Debug for RedisBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisBackend").field("server", &self.router.dialer().config).finish()
    }
}

#[async_trait]
impl Backend for RedisBackend {
    fn capabilities(&self) -> Capabilities {
        let config = &self.router.dialer().config;
        let notice = if config.is_proxied { Notice::Poll } else { Notice::Push };
        let mut capabilities = Capabilities::new(Scope::Network, assumption(config));
        capabilities.extension_may_block = config.replicas > 0;
        capabilities.is_sharded = config.is_proxied || matches!(config.endpoint, Endpoint::Cluster { .. });
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::ClockAssisted;
        capabilities.order = Order::None;
        capabilities.has_best_effort_order = !config.is_proxied;
        capabilities.wakeup = notice;
        capabilities.loss = notice;
        capabilities.restart = Restart::Tokens;
        // A lock delay alone does not make a failover safe: it does not stop an old primary that keeps serving.
        capabilities.is_failover_safe = config.replicas > 0;
        capabilities.allows_eviction = config.is_eviction_allowed;
        capabilities.can_list = !config.is_proxied;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities.can_detach = true;
        // An invalid delay does not limit the TTL. Otherwise a request would fail with an error about its TTL, instead
        // of the error about the delay.
        if let Some(delay) = config.lock_delay.filter(|delay| LOCK_DELAYS.contains(delay)) {
            capabilities.has_lock_delay = true;
            capabilities.ttl_max = delay;
        }
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.router.on_server_of(&claim.name, async |server| server.acquire(claim).await).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.router.on_server_of(&claim.name, async |server| server.extend(claim).await).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.router.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.holders(name).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        match self.router.on_server_of(name, async |server| server.with_resend(|_| server.inspect(name)).await).await? {
            Some(stored) => self.holders_of(name, &stored).await,
            None => Ok(Vec::new()),
        }
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        if self.router.dialer().config.is_proxied {
            return pending().await;
        }
        self.router.watch(claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        // The server publishes releases but not grants, so a free lock has no event to wait for.
        let Some(holder) = seen else { return pending().await };
        let (claim, what) = watch_for_release(name, holder);
        self.watch(&claim, what).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let release = self.router.force_release(name, only.map_or(GrantFilter::Any, GrantFilter::With)).await?;
        if release == Release::Released || only.is_none() {
            return Ok(release);
        }

        // No exclusive grant has the token, but a reader's grant might.
        let is_selected = |holder: &Holder| holder.mode == Mode::Shared && holder.token == only;
        let read_readers = self.router.on_server_of(name, async |server| match server.inspect(name).await? {
            Some(stored) if stored.value == SHARED => server.holders(name).await,
            _ => Ok(Vec::new()),
        });
        match read_readers.await?.into_iter().find(is_selected) {
            Some(reader) => self.router.force_release(name, GrantFilter::OfReader(reader.owner.parse()?)).await,
            None => Ok(Release::NotHeld),
        }
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        if self.router.dialer().config.is_proxied {
            let message = "listing locks is not supported with proxy=true; list them on each server behind the proxy";
            return Err(Error::new(ErrorKind::Unsupported, message).without_effect());
        }
        let scanned =
            self.router.on_primaries(async |server| server.with_resend(|_| server.list(prefix)).await).await?;
        // The map sorts the locks, and removes duplicates.
        let by_name = BTreeMap::from_iter(scanned);
        let found: Vec<_> = by_name.into_iter().filter(|(name, _)| after.is_none_or(|after| name > after)).collect();

        let mut items = Vec::new();
        for batch in found.chunks(CONCURRENT_READS) {
            let holders = try_join_all(batch.iter().map(|(name, stored)| self.holders_of(name, stored))).await?;
            items.extend(holders.into_iter().filter_map(|holders| holders.into_iter().next()));
            report_progress();
        }
        Ok(Page::last(items))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.router.on_server_of(name, async |server| server.with_resend(|_| server.queued_claims(name)).await).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.router
            .on_server_of(name, async |server| server.with_resend(|_| server.raise_watermark(name, to)).await)
            .await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        // This is never resent: after a success, a late copy could delete a watermark that was raised again.
        self.router.on_server_of(name, async |server| server.clear_watermark(name).await).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        if self.router.dialer().config.is_proxied {
            return Err(Error::new(ErrorKind::Unsupported, "listing watermarks is not supported with proxy=true"));
        }
        let names = self.router.on_primaries(async |server| server.with_resend(|_| server.list_watermarks()).await);
        Ok(names_after(names.await?, after))
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        let mut findings = self.router.preflight(ttl, Depth::Full, async |claim| claim.try_out(self).await).await;
        if findings.iter().all(|finding| finding.level != Level::Refused) {
            report_progress();
            findings.push(check_shared(async |claim| claim.try_out(self).await).await);
        }
        findings
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.router.preflight(ttl, Depth::Quick, async |claim| claim.try_out(self).await).await
    }

    async fn close(&self) {
        self.router.close();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.router.dialer().timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.router.needs_connection()
    }

    fn server_addresses(&self) -> Vec<String> {
        vec![self.router.dialer().config.endpoint.to_string()]
    }

    fn has_independent_watches(&self) -> bool {
        true
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // With `replicas`, grants have their own connection. A proxy may use several connections to one server.
        let config = &self.router.dialer().config;
        config.replicas == 0 && !config.is_proxied
    }

    fn shard(&self, name: &LockName) -> Option<usize> {
        self.router.shard(name)
    }

    async fn shard_suffixes(&self) -> Result<Vec<String>> {
        self.router.shard_suffixes().await
    }
}

/// Returns the assumption under which this configuration guarantees mutual exclusion.
fn assumption(config: &RedisConfig) -> &'static str {
    match config.endpoint {
        _ if config.is_proxied => {
            "every proxy always sends a key to the same server, the servers keep their data (no restart, failover, \
             flush or eviction), and no server's clock is set forward"
        }
        Endpoint::Cluster { .. } if config.lock_delay.is_some() => {
            "every client has the same lock_delay, no replaced primary keeps granting or extending locks, no client \
             requests a lock on a spare before it takes over, a running primary loses keys only in a flush (no \
             eviction or deletion), no server fails within lock_delay of a migration of the locks' slot, no server's \
             clock is set forward or is ahead of another's, and most of the seeds that respond are in the cluster"
        }
        Endpoint::Sentinel(_) if config.lock_delay.is_some() => {
            "every client has the same lock_delay, no replaced primary keeps granting or extending locks, no client \
             requests a lock on a spare before it takes over, a running primary loses keys only in a flush (no \
             eviction or deletion), and no server's clock is set forward. With Sentinel, most of the sentinels that \
             respond must also monitor these servers"
        }
        _ if config.lock_delay.is_some() => {
            "every client has the same lock_delay, no replaced primary keeps granting or extending locks, no client \
             requests a lock on a spare before it takes over, a running primary loses keys only in a flush (no \
             eviction or deletion), and no server's clock is set forward"
        }
        Endpoint::Cluster { .. } if config.replicas == 0 => {
            "the primaries keep their data (no restart, failover, flush or eviction), no server's clock is set \
             forward or is ahead of another's, and most of the seeds that respond are in the cluster"
        }
        Endpoint::Cluster { .. } => {
            "the replica that a failover promotes has confirmed every grant and extension of the old primary, no \
             shard fails over while slots migrate to or from it, the servers keep their data (no restart, flush or \
             eviction), no server's clock is set forward or is ahead of another's, and most of the seeds that respond \
             are in the cluster"
        }
        Endpoint::Sentinel(_) if config.replicas == 0 => {
            "the server keeps its data (no restart, failover, flush or eviction), its clock is not set forward, and \
             most of the sentinels that respond monitor it"
        }
        Endpoint::Sentinel(_) => {
            "the replica that a failover promotes has confirmed every grant and extension of the old primary, the \
             servers keep their data (no restart, flush or eviction), and no server's clock is set forward or is \
             ahead of the primary's. With Sentinel, most of the sentinels that respond must also monitor these servers"
        }
        _ if config.replicas == 0 => {
            "the server keeps its data (no restart, failover, flush or eviction), and its clock is not set forward"
        }
        _ => {
            "the replica that a failover promotes has confirmed every grant and extension of the old primary, the \
             servers keep their data (no restart, flush or eviction), and no server's clock is set forward or is \
             ahead of the primary's"
        }
    }
}
