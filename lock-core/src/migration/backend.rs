//! The composite backend of a migrating client.
use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join, select};

use super::capabilities::weaker;
use super::claim_state::State;
use super::pair::Pair;
use super::preflight;
use super::services::Services;
use crate::backend::Depth;
use crate::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Finding, Holder, LockName, Page, Release,
    ResolvedOptions, Result, Timeouts, Watching,
};

#[derive(Debug)]
pub(super) struct MigrationBackend {
    pub(super) services: Services,
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would hide the services' own methods")]
impl Backend for MigrationBackend {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        None
    }

    fn capabilities(&self) -> Capabilities {
        let [old, new] = self.services.both().map(|service| service.backend.capabilities().normalized());
        weaker(&old, &new)
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.services.acquire(claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.services.acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.services.extend(claim, State::of(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.services.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        Ok(self.services.holders(|backend| backend.inspect(name)).await?.into_iter().next())
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.services.holders(|backend| backend.holders(name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        let state = State::of(claim);
        let claims = state.claims(claim, &self.services.id);
        let watch_old = |what| self.services.old.backend.watch(&claims.old, what);
        let watch_new = || self.services.new.backend.watch(&claims.new, what);
        if what == Watching::Grant || state.new.is_some() {
            // The claim holds the old service's lock, and either holds or waits for the new one's.
            select(watch_old(Watching::Grant), watch_new()).await;
        } else if state.old.is_some() {
            // The claim waits for the old service's lock.
            watch_old(what).await;
        } else {
            // The claim has sent no request: a semaphore uses it to wait for a slot to be free on both services.
            join(watch_old(what), watch_new()).await;
        }
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        let Ok(record) = self.services.read_record().await else { return pending().await };
        let active = self.services.get(record.active());
        let other = self.services.get(record.active().other());
        if let Some(seen) = seen
            && seen.only_on == Some(other.role)
        {
            // The holder is only on the inactive service, so watch it there. If it has already gone, return
            // immediately.
            let Ok(stored) = other.backend.inspect(name).await else { return pending().await };
            if stored.as_ref().is_some_and(|stored| stored.owner == seen.owner) {
                other.backend.watch_holder(name, stored.as_ref()).await;
            }
            return;
        }
        // The active service knows the holder by its token without the offset.
        let on_active = |seen: &Holder| {
            let token = FencingToken::new(seen.token?.as_u64().checked_sub(record.offset)?).ok();
            Some(Holder { token, ..seen.clone() })
        };
        active.backend.watch_holder(name, seen.and_then(on_active).as_ref()).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.services.force_release(name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.services.list(prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.services.queued_claims(name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.services.raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.services.on_both(|backend| backend.clear_watermark(name)).await.map(drop)
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.services.list_watermarks(after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        preflight::run(&self.services, ttl, Depth::Full).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        preflight::run(&self.services, ttl, Depth::Quick).await
    }

    async fn close(&self) {
        join(self.services.old.backend.close(), self.services.new.backend.close()).await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        for service in self.services.both() {
            service.backend.set_timeouts(timeouts);
        }
    }

    fn needs_connection(&self) -> bool {
        self.services.both().iter().any(|service| service.backend.needs_connection())
    }

    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        self.services.both().map(|service| service.backend.resolved_options().pop().unwrap_or_default()).into()
    }

    fn server_addresses(&self) -> Vec<String> {
        // Return the addresses of the unresponsive service if there is one, and otherwise those of both services.
        let unresponsive = self.services.unresponsive();
        let services =
            self.services.both().into_iter().filter(|service| unresponsive.is_none_or(|role| role == service.role));
        services.flat_map(|service| service.backend.server_addresses()).collect()
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        self.services.unresponsive()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        // A release and an acquire each take several requests.
        false
    }

    fn has_independent_watches(&self) -> bool {
        self.services.both().iter().all(|service| service.backend.has_independent_watches())
    }

    fn shard(&self, name: &LockName) -> Option<usize> {
        self.services.both().iter().find_map(|service| service.backend.shard(name))
    }

    async fn shard_suffixes(&self) -> Result<Vec<String>> {
        let Pair { old, new } = self.services.on_both(|backend| backend.shard_suffixes()).await?;
        Ok(Vec::from_iter(BTreeSet::from_iter([old, new].concat())))
    }
}
