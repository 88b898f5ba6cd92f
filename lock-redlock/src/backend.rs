use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Mode, Notice, Order, Page, Release, Restart, Result, Scope, Timeouts, TtlChange, Watching, async_trait,
};
use lock_net::SharedTimeouts;
use lock_redis::parts::watch_for_release;
use tokio_util::task::TaskTracker;

use crate::broadcast::release_retry::Member;
use crate::config::DRIFT;
use crate::instance::Instance;
use crate::protocol::restore::Restores;
use crate::protocol::token_generator::Tokens;
use crate::protocol::writer_intent::has_intent;
use crate::redis::Redis;
use crate::redis::distinct_servers::DistinctServers;
use crate::{RedlockConfig, inspect, preflight, protocol, watch, watermark};

/// A backend that stores each lock on a quorum (a majority) of independent Redis or Valkey servers.
///
/// See `docs/redlock.md` for its guarantees and limits.
#[derive(Debug)]
pub struct RedlockBackend<I = Redis> {
    pub(crate) members: Vec<Arc<Member<I>>>,
    /// The index of the member that has the queues: the first by name, whatever order a client lists them in.
    pub(crate) queue_member: usize,
    /// How much faster than ours the servers' clocks may run, as a share of the time.
    pub(crate) drift: f64,
    /// The longest lease of any client.
    pub(crate) longest_lease: Duration,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) restores: Restores,
    /// Whether too few servers had a vote when a lock was last asked for.
    pub(crate) lacks_servers: AtomicBool,
    pub(crate) background: TaskTracker,
    pub(crate) timeouts: SharedTimeouts,
}

impl RedlockBackend {
    /// Creates a backend from `config`. It does not connect until the first operation.
    pub fn new(config: RedlockConfig) -> Self {
        let addresses = config.servers.iter().map(|server| server.address().to_string()).collect();
        let distinct = Arc::new(DistinctServers::new(addresses));
        let servers = config.servers.into_iter().enumerate();
        let servers = servers.map(|(number, server)| Redis::among(&distinct, number, server));
        Self::with(servers, config.drift, RedlockConfig::LONGEST_LEASE)
    }
}

impl<I: Instance> RedlockBackend<I> {
    /// Creates a backend from an odd number of [`Instance`]s. Intended for tests that use in-memory servers, or that
    /// cannot wait 60 s for a restarted server to vote.
    ///
    /// `longest_lease` replaces [`RedlockConfig::LONGEST_LEASE`]. All clients must use the same value, or mutual
    /// exclusion can fail.
    pub fn over(servers: impl IntoIterator<Item = I>, longest_lease: Duration) -> Self {
        Self::with(servers, DRIFT, longest_lease)
    }

    fn with(instances: impl IntoIterator<Item = I>, drift: f64, longest_lease: Duration) -> Self {
        let members: Vec<Arc<Member<I>>> = instances.into_iter().map(Member::new).collect();
        Self {
            queue_member: (0..members.len()).min_by_key(|index| members[*index].instance.to_string()).unwrap_or(0),
            members,
            drift,
            longest_lease,
            tokens: Arc::default(),
            restores: Restores::default(),
            lacks_servers: AtomicBool::new(false),
            background: TaskTracker::new(),
            timeouts: SharedTimeouts::default(),
        }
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
        capabilities.ttl_max = self.longest_lease;
        capabilities.expiry_clock = ExpiryClock::ServerWall;
        // The margin for clock drift makes a lease shorter for its holder, but not at the servers.
        capabilities.expiry_slack_percent = (self.drift / (1.0 - self.drift) * 100.0).ceil() as u32;
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::Quorum;
        capabilities.order = Order::None;
        capabilities.wakeup = Notice::Push;
        capabilities.loss = Notice::Push;
        capabilities.restart = Restart::Tokens;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = self.can_share();
        capabilities.has_watermarks = self.members().all(|member| member.instance.has_watermarks());
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let mut has_readers = false;
        if !claim.may_queue {
            return self.acquire(claim, &mut has_readers).await;
        }
        let mut attempt = self.acquire_in_turn(claim, &mut has_readers).await?;
        if has_intent(claim.place.as_ref()) || (has_readers && matches!(attempt, Attempt::Contended(_))) {
            Box::pin(self.update_intent(claim, &mut attempt)).await;
        }
        Ok(attempt)
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim, &mut false).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        protocol::extend(self, claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let may_wait = claim.unsure && claim.may_queue && claim.mode == Mode::Exclusive;
        if claim.place.is_none() && !may_wait {
            return protocol::release(self, claim).await;
        }
        let delete_intent = async {
            if may_wait || has_intent(claim.place.as_ref()) {
                Box::pin(self.send_intent(claim, false)).await;
            }
        };
        tokio::join!(protocol::release(self, claim), self.queue_server().leave_queue(claim), delete_intent).0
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
        // Only releases are published.
        let Some((claim, what)) = seen.map(|seen| watch_for_release(name, seen)) else { return pending().await };
        self.watch(&claim, what).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        protocol::force_release(self, name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let found = inspect::list(self, prefix).await?.into_iter();
        Ok(Page::last(found.filter(|holder| after.is_none_or(|after| holder.name > *after)).collect()))
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.queue_server().queued_claims(name).await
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

    async fn quick_preflight(&self, _: Duration) -> Vec<Finding> {
        preflight::quick_preflight(self).await
    }

    async fn close(&self) {
        protocol::close(self).await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.timeouts.set(timeouts);
        self.members().for_each(|member| member.instance.set_timeouts(timeouts));
    }

    fn needs_connection(&self) -> bool {
        self.lacks_connections()
    }
}
