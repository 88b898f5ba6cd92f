use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, FencingToken, Finding, Holder, LockName, Page, Release,
    Result, Timeouts, Watching, async_trait,
};
use tokio::sync::watch;

/// One backend instance of any type. A contender or client uses it, and the trial closes it at the end.
#[derive(Clone, Debug)]
pub(crate) struct Instance {
    backend: Arc<dyn Backend>,
    /// By how much the clocks of its machine are ahead of the suite's.
    ahead: Duration,
    /// How many asks for a lock were answered, errors aside.
    answered: watch::Sender<usize>,
    /// How many calls were given up halfway. Each one excuses one later call without an answer.
    given_up: Arc<AtomicUsize>,
}

impl Instance {
    pub(crate) fn new(backend: impl Backend, ahead: Duration) -> Self {
        Self { backend: Arc::new(backend), ahead, answered: watch::Sender::new(0), given_up: Arc::default() }
    }

    /// Lets a call of the instance run on its own machine, as far as clocks are concerned.
    async fn there<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        poll_fn(|context| Clock::ahead_by(self.ahead, || call.as_mut().poll(context))).await
    }

    async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let answer = self.there(claim.try_acquire_on(&*self.backend)).await;
        if answer.is_ok() {
            self.answered.send_modify(|answered| *answered += 1);
        }
        answer
    }

    /// A call was given up. That may break the connection under it, and the next call is the one that finds out.
    pub(crate) fn note_given_up(&self) {
        self.given_up.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a call may be without an answer because an earlier one was given up: once for each.
    #[allow(deprecated, reason = "`try_update` requires Rust 1.95")]
    pub(crate) fn has_an_excuse(&self) -> bool {
        self.given_up.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |given_up| given_up.checked_sub(1)).is_ok()
    }

    /// Ends when the next ask for a lock has been answered: only then is its claim known to the service.
    pub(crate) fn next_acquire_response(&self) -> impl Future<Output = ()> + use<> {
        let mut answered = self.answered.subscribe();
        async move {
            // The sender lives as long as the backend that is asked.
            let _ = answered.changed().await;
        }
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would stand in for what it forwards to")]
impl Backend for Instance {
    fn capabilities(&self) -> Capabilities {
        self.backend.capabilities()
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.acquire(claim).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.there(self.backend.extend(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.there(self.backend.release(claim)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.there(self.backend.inspect(name)).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.there(self.backend.holders(name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.there(self.backend.watch(claim, what)).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.there(self.backend.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.there(self.backend.force_release(name, only)).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.there(self.backend.list(prefix, after)).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.there(self.backend.queued_claims(name)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.there(self.backend.raise_watermark(name, to)).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.there(self.backend.clear_watermark(name)).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.there(self.backend.list_watermarks(after)).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.there(self.backend.preflight(ttl)).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.there(self.backend.quick_preflight(ttl)).await
    }

    async fn close(&self) {
        self.there(self.backend.close()).await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.backend.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.backend.needs_connection()
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        self.backend.unresponsive_service()
    }
}
