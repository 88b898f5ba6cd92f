use std::future::pending;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::names_after;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, ExpiryClock, Extension, Fencing, FencingToken, Finding, Holder, LockName,
    Order, Page, Release, Restart, Result, Scope, TtlChange, Watching, async_trait, report_progress,
};
use tokio::task::yield_now;

use crate::blocking_calls::Locks;
use crate::call_order::{self, CallPermit};
use crate::config::FileConfig;
use crate::executor::Executor;
use crate::inspect::Listing;
use crate::liveness::life_file;
use crate::platform::ASSUMPTION;
use crate::preflight::preflight;
use crate::storage::watermarks;
use crate::waiting::{Queues, Watcher};

/// A backend that stores locks in a local directory, for mutual exclusion between the processes of one host.
///
/// See `docs/backends/file.md` for its guarantees and limits.
#[derive(Debug)]
pub struct FileBackend {
    executor: Executor,
    queues: Arc<Queues>,
    watcher: Watcher,
}

impl FileBackend {
    /// Creates a backend from `config`. The directory is not opened until the first operation.
    pub fn new(config: FileConfig) -> Self {
        let executor = Executor::new(Locks::new(config));
        let queues = Arc::default();
        Self { watcher: Watcher::new(executor.clone(), &queues), queues, executor }
    }
}

#[async_trait]
impl Backend for FileBackend {
    fn capabilities(&self) -> Capabilities {
        let mut capabilities = Capabilities::new(Scope::Host, ASSUMPTION);
        capabilities.expiry_clock = ExpiryClock::ServerMonotonic;
        capabilities.ttl_change = TtlChange::Any;
        capabilities.fencing = Fencing::Durable;
        capabilities.order = Order::None;
        capabilities.has_best_effort_order = Queues::KEEPS_ORDER;
        capabilities.wakeup = Watcher::NOTICE;
        capabilities.loss = Watcher::NOTICE;
        capabilities.restart = Restart::TokensNoHolders;
        capabilities.is_failover_safe = true;
        capabilities.is_clock_jump_safe = true;
        capabilities.can_list = true;
        capabilities.can_force_release = true;
        capabilities.can_share = true;
        capabilities.has_watermarks = true;
        capabilities
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let permit = CallPermit::acquire(claim.owner).await;
        let claim = claim.clone();
        let queues = Arc::clone(&self.queues);
        self.executor.run(Some(permit), move |locks| queues.acquire(locks, &claim)).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let permit = CallPermit::acquire(claim.owner).await;
        let claim = claim.clone();
        self.executor.run(Some(permit), move |locks| locks.extend(&claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        if claim.unsure || call_order::is_busy(claim.owner) {
            // An earlier call of this claim may still be running. Mark the claim as released before waiting for that
            // call. The call then undoes its own effects, even if this future is dropped.
            call_order::mark_released(claim.owner);
        }
        let permit = CallPermit::acquire(claim.owner).await;
        self.queues.leave(claim.owner);
        let claim = claim.clone();
        self.executor.run(Some(permit), move |locks| locks.release(&claim)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let name = name.clone();
        self.executor.run(None, move |locks| locks.inspect(&name)).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        let name = name.clone();
        self.executor.run(None, move |locks| locks.holders(&name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        if self.watcher.wait(claim, what).await.is_err() {
            // Never return after an error, because the caller would retry in a busy loop. The caller's next request
            // reports the error.
            pending().await
        }
    }

    async fn watch_holder(&self, name: &LockName, last_holder: Option<&Holder>) {
        if self.watcher.wait_for_other_holder(name, last_holder).await.is_err() {
            // As in `watch`, returning after an error would cause a busy loop.
            pending().await
        }
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let name = name.clone();
        self.executor.run(None, move |locks| locks.force_release(&name, only)).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut listing = Listing::new(prefix, after);
        loop {
            listing = match self.executor.run(None, move |locks| listing.step(&locks.config)).await? {
                ControlFlow::Continue(listing) => listing,
                ControlFlow::Break(holders) => return Ok(Page::last(holders)),
            };
            report_progress();
            // A step may have run on this thread, which also extends leases.
            yield_now().await;
        }
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        let name = name.clone();
        self.executor.run(None, move |locks| watermarks::raise(&locks.config, &name, to)).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        let name = name.clone();
        self.executor.run(None, move |locks| watermarks::clear(&locks.config, &name)).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        let names = self.executor.run(None, |locks| watermarks::list(&locks.config)).await?;
        Ok(names_after(names, after))
    }

    async fn preflight(&self, _: Duration) -> Vec<Finding> {
        let findings = self.executor.run(None, |locks| Ok(preflight(&locks.config))).await;
        findings.unwrap_or_else(|error| vec![Finding::refused("directory", error, "")])
    }

    async fn close(&self) {
        self.executor.drain().await;
        self.watcher.close();
        life_file::remove_unused();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use lock_core::ErrorKind;

    use super::*;

    #[tokio::test]
    async fn close_waits_for_calls_whose_futures_were_dropped() {
        let backend = FileBackend::new(FileConfig::new("/none"));
        let (resume, stopped) = mpsc::channel::<()>();
        {
            let call = std::pin::pin!(backend.executor.run(None, move |_| Ok(stopped.recv())));
            tokio::select! { biased; _ = call => panic!("it is stopped"), () = std::future::ready(()) => {} }
        }
        let mut close = std::pin::pin!(backend.close());
        tokio::select! { biased; () = &mut close => panic!("a call is under way"), () = std::future::ready(()) => {} }
        resume.send(()).unwrap();
        close.await;
    }

    #[tokio::test]
    async fn a_panic_of_a_call_is_an_error_of_that_call() {
        let backend = FileBackend::new(FileConfig::new("/none"));
        let error = backend.executor.run(None, |_| -> Result<()> { panic!("as asked for") }).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unexpected);
        backend.close().await;
    }
}
