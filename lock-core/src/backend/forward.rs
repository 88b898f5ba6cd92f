use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Finding, Holder, LockName, Page, Release,
    ResolvedOptions, Result, Timeouts, Watching,
};

/// Forwards every call, so that an `Arc<dyn Backend>` chosen at run time can be used as a backend. This cannot
/// rely on `wrapped_backend`, since an unsized `B` does not convert to `dyn Backend`.
#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would hide the backend's own method")]
impl<B: Backend + ?Sized> Backend for Arc<B> {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        (**self).wrapped_backend()
    }

    fn capabilities(&self) -> Capabilities {
        (**self).capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        (**self).try_acquire(claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        (**self).try_acquire_shared(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        (**self).extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        (**self).release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        (**self).inspect(name).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        (**self).holders(name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        (**self).watch(claim, what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        (**self).watch_holder(name, seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        (**self).force_release(name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        (**self).list(prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        (**self).queued_claims(name).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        (**self).raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        (**self).clear_watermark(name).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        (**self).list_watermarks(after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        (**self).preflight(ttl).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        (**self).quick_preflight(ttl).await
    }

    async fn close(&self) {
        (**self).close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        (**self).set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        (**self).needs_connection()
    }

    fn resolved_options(&self) -> Vec<ResolvedOptions> {
        (**self).resolved_options()
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        (**self).unresponsive_service()
    }

    fn server_addresses(&self) -> Vec<String> {
        (**self).server_addresses()
    }

    fn has_independent_watches(&self) -> bool {
        (**self).has_independent_watches()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        (**self).can_pipeline_hand_off()
    }

    fn shard(&self, name: &LockName) -> Option<usize> {
        (**self).shard(name)
    }

    async fn shard_suffixes(&self) -> Result<Vec<String>> {
        (**self).shard_suffixes().await
    }
}
