//! Wrappers that forward every trait method of this release, and none that was added later.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Finding, Holder, LockName, Page, Release, Result,
    Watching, async_trait,
};
use lock_redis::parts::StoredGrant;
use lock_redlock::instance::{Instance, Request, Vote};

#[derive(Debug)]
pub(crate) struct Wrapper(pub(crate) Arc<dyn Backend>);

#[async_trait]
impl Backend for Wrapper {
    fn capabilities(&self) -> Capabilities {
        self.0.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.0.extend(claim).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.0.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.0.inspect(name).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.0.watch(claim, what).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.0.force_release(name, only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.0.list(prefix, after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.0.preflight(ttl).await
    }

    async fn close(&self) {
        self.0.close().await;
    }
}

#[derive(Debug)]
#[expect(dead_code, reason = "it only has to compile")]
struct InstanceWrapper<I>(Arc<I>);

impl<I: Instance> Instance for InstanceWrapper<I> {
    async fn ask(self: Arc<Self>, request: Arc<Request>) -> Result<Vote> {
        Arc::clone(&self.0).ask(request).await
    }

    async fn inspect(self: Arc<Self>, name: LockName) -> Result<Option<StoredGrant>> {
        Arc::clone(&self.0).inspect(name).await
    }

    async fn list(self: Arc<Self>, prefix: String) -> Result<Vec<(LockName, StoredGrant)>> {
        Arc::clone(&self.0).list(prefix).await
    }

    async fn watch(self: Arc<Self>, claim: Arc<Claim>, what: Watching) {
        Arc::clone(&self.0).watch(claim, what).await;
    }

    async fn preflight(self: Arc<Self>) -> Vec<Finding> {
        Arc::clone(&self.0).preflight().await
    }

    fn close(&self) {
        self.0.close();
    }
}

impl<I: Instance> fmt::Display for InstanceWrapper<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
