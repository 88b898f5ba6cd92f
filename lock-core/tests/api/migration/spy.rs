//! A service that records what the migration's backend passes to it.
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::unstable::migration::Migration;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, Finding, Holder, LockClient, LockName, Page, Place, Release,
    Result, TestLocks, Timeouts, TtlPer, async_trait,
};
use tokio::time::sleep;

use crate::scripted::locked;

/// Unlike `TestLocks`, it returns the place "granted" with each grant, and "extended" with each extension.
#[derive(Debug, Default)]
pub(crate) struct Spy {
    pub(crate) locks: TestLocks,
    pub(crate) address: &'static str,
    pub(crate) findings: Vec<Finding>,
    pub(crate) has_sessions: bool,
    /// Whether a page of a listing has only one lock.
    pub(crate) has_small_pages: bool,
    /// How long an `inspect` or a `list` takes to reach the service.
    pub(crate) read_delay: Duration,
    pub(crate) needs_connection: bool,
    pub(crate) has_independent_watches: bool,
    /// The claim of each acquire, extension and release.
    pub(crate) claims: Mutex<Vec<Claim>>,
    pub(crate) watched_holder: Mutex<Option<Holder>>,
    pub(crate) timeouts: Mutex<Timeouts>,
    pub(crate) is_closed: AtomicBool,
}

/// Returns the migration's backend for the old and the new service.
pub(crate) fn migrate(services: [Spy; 2]) -> (Arc<dyn Backend>, [Arc<Spy>; 2]) {
    let services = services.map(Arc::new);
    let builders = services.clone().map(LockClient::builder);
    (Migration::builder(builders, "memory", 0).unwrap().into_backend(), services)
}

#[async_trait]
impl Backend for Spy {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.locks.capabilities();
        if self.has_sessions {
            capabilities.ttl_per = TtlPer::Session;
        }
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        locked(&self.claims).push(claim.clone());
        Ok(match self.locks.try_acquire(claim).await? {
            Attempt::Granted(grant) => Attempt::Granted(grant.with_place(Place::new("granted"))),
            contended => contended,
        })
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        locked(&self.claims).push(claim.clone());
        Ok(match self.locks.extend(claim).await? {
            Extension::Extended { ttl, .. } => Extension::extended_at(ttl, Place::new("extended")),
            lost => lost,
        })
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        locked(&self.claims).push(claim.clone());
        self.locks.release(claim).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        sleep(self.read_delay).await;
        self.locks.inspect(name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        sleep(self.read_delay).await;
        let page = self.locks.list(prefix, after).await?;
        Ok(match page.items.first() {
            Some(first) if self.has_small_pages => Page::and_more(vec![first.clone()], first.name.clone()),
            _ => page,
        })
    }

    async fn watch_holder(&self, _: &LockName, seen: Option<&Holder>) {
        *locked(&self.watched_holder) = seen.cloned();
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.locks.raise_watermark(name, to).await
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        self.findings.clone()
    }

    async fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        *locked(&self.timeouts) = timeouts;
    }

    fn needs_connection(&self) -> bool {
        self.needs_connection
    }

    fn server_addresses(&self) -> Vec<String> {
        vec![self.address.to_owned()]
    }

    fn has_independent_watches(&self) -> bool {
        self.has_independent_watches
    }
}
