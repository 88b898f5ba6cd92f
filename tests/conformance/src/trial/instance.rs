//! Wraps the backend under test, to skew its clocks and to track its calls.
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use lock_core::ErrorKind::Unsupported;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Clock, Extension, FencingToken, Finding, Holder, LockName, Page, Release,
    Result, Watching, async_trait,
};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::trial::monitor::Monitor;

/// One backend instance of any type. A contender or client uses it, and the trial closes it at the end.
#[derive(Clone, Debug)]
pub(crate) struct Instance {
    backend: Arc<dyn Backend>,
    /// How far the instance's clocks are ahead of the suite's.
    clock_offset: Duration,
    /// The number of acquire requests that got a grant or a refusal.
    acquire_responses: watch::Sender<usize>,
    late_grant: Arc<Notify>,
    /// The number of cancelled calls. Each one allows one later call to return `Unavailable`.
    cancellations: Arc<AtomicUsize>,
    monitor: Arc<Monitor>,
}

impl Instance {
    pub(crate) fn new(backend: impl Backend, clock_offset: Duration) -> Self {
        Self {
            backend: Arc::new(backend),
            clock_offset,
            acquire_responses: watch::Sender::new(0),
            late_grant: Arc::default(),
            cancellations: Arc::default(),
            monitor: Arc::new(Monitor::new(Clock::system(), drop)),
        }
    }

    /// Shows the instance's calls to `monitor`, instead of to one whose reports are dropped.
    pub(crate) fn with_monitor(self, monitor: &Arc<Monitor>) -> Self {
        Self { monitor: Arc::clone(monitor), ..self }
    }

    /// Runs `call` with the instance's clock offset, as if on another host.
    async fn with_skew<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        poll_fn(|context| Clock::ahead_by(self.clock_offset, || call.as_mut().poll(context))).await
    }

    async fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let sent = Instant::now();
        let result = self.monitor.acquire(claim, self.with_skew(claim.try_acquire_on(&*self.backend))).await;
        if matches!(&result, Ok(Attempt::Granted(grant)) if sent.elapsed() >= grant.ttl) {
            self.late_grant.notify_one();
        }
        if result.is_ok() {
            self.acquire_responses.send_modify(|count| *count += 1);
        }
        result
    }

    /// Records a cancelled call. Cancelling a call may break the connection, and the backend detects that only in its
    /// next call.
    pub(crate) fn record_cancellation(&self) {
        self.cancellations.fetch_add(1, Ordering::Relaxed);
    }

    /// Uses up one recorded cancellation, and returns `false` if none is left. Each cancellation excuses a single
    /// `Unavailable` error.
    pub(crate) fn take_cancellation(&self) -> bool {
        self.cancellations.try_update(Ordering::Relaxed, Ordering::Relaxed, |count| count.checked_sub(1)).is_ok()
    }

    /// Completes when the next acquire request gets a response. Only then is it certain that the service has seen the
    /// claim.
    pub(crate) fn next_acquire_response(&self) -> impl Future<Output = ()> + use<> {
        let mut acquire_responses = self.acquire_responses.subscribe();
        async move {
            // Ignore the error for a dropped sender, since the sender lives as long as the instance.
            let _ = acquire_responses.changed().await;
        }
    }

    /// Completes when a grant has arrived after its TTL.
    pub(crate) async fn late_grant(&self) {
        self.late_grant.notified().await;
    }
}

#[async_trait]
impl Backend for Instance {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&*self.backend)
    }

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
        self.monitor.extend(claim, self.with_skew(self.backend.extend(claim))).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.monitor.release(claim, self.with_skew(self.backend.release(claim))).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.monitor.other("inspect", &[], self.with_skew(self.backend.inspect(name))).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.monitor.other("holders", &[], self.with_skew(self.backend.holders(name))).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.with_skew(self.backend.watch(claim, what)).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.with_skew(self.backend.watch_holder(name, seen)).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.monitor.allow_losses();
        self.monitor
            .other("force_release", &[Unsupported], self.with_skew(self.backend.force_release(name, only)))
            .await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.monitor.other("list", &[Unsupported], self.with_skew(self.backend.list(prefix, after))).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.with_skew(self.backend.queued_claims(name)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.with_skew(self.backend.raise_watermark(name, to)).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.with_skew(self.backend.clear_watermark(name)).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.with_skew(self.backend.list_watermarks(after)).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.with_skew(self.backend.preflight(ttl)).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.with_skew(self.backend.quick_preflight(ttl)).await
    }

    async fn close(&self) {
        self.monitor.allow_losses();
        self.with_skew(self.backend.close()).await;
    }

    fn has_independent_watches(&self) -> bool {
        self.backend.has_independent_watches()
    }

    fn can_pipeline_hand_off(&self) -> bool {
        self.backend.can_pipeline_hand_off()
    }
}
