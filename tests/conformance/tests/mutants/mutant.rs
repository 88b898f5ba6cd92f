//! Backends with one flaw each, and how the suite runs on them.
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_conformance::{Case, Outcome, Service, Suite, cases};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Holder, LockName, Page, Release, Result, Watching,
    async_trait,
};

use crate::remote::{Remote, memory, remote};

/// A time to connect that outlasts the suite's short leases and waits.
pub(crate) const SLOW_CONNECT: Duration = Duration::from_secs(1);

/// A defect of a backend. By default, each method forwards to `remote`, which is correct.
///
/// A clone is the same flaw on the same service. State that is private to one backend instance starts in
/// [`new_instance`](Self::new_instance).
#[async_trait]
pub(crate) trait Flaw: Send + Sync + 'static {
    /// Returns the flaw for another backend instance.
    fn new_instance(&self) -> Self
    where
        Self: Clone,
    {
        self.clone()
    }

    /// Changes the service's hooks.
    fn configure_service(&self, service: Service) -> Service {
        service
    }

    /// Returns the capabilities that the backend declares, given the correct ones.
    fn capabilities(&self, capabilities: Capabilities) -> Capabilities {
        capabilities
    }

    /// Returns the name that the backend uses in place of `name`.
    fn map_name(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.try_acquire(claim).await
    }

    /// The memory backend reads the mode from the claim, so by default a flaw of `try_acquire` affects readers too.
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        remote.extend(claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.release(claim).await
    }

    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        remote.inspect(name).await
    }

    async fn holders(&self, remote: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        remote.holders(name).await
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        remote.watch(claim, what).await;
    }

    async fn watch_holder(&self, remote: &Remote, name: &LockName, seen: Option<&Holder>) {
        remote.watch_holder(name, seen).await;
    }

    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        remote.force_release(name, only).await
    }

    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        remote.list(prefix, after).await
    }

    async fn queued_claims(&self, remote: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        remote.queued_claims(name).await
    }

    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        remote.raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, remote: &Remote, name: &LockName) -> Result<()> {
        remote.clear_watermark(name).await
    }

    async fn list_watermarks(&self, remote: &Remote, after: Option<&LockName>) -> Result<Page<LockName>> {
        remote.list_watermarks(after).await
    }

    async fn close(&self, remote: &Remote) {
        remote.close().await;
    }
}

/// State that the clones of a flaw share.
#[derive(Clone, Default)]
pub(crate) struct SharedState<T>(Arc<Mutex<T>>);

impl<T> SharedState<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A backend with one flaw.
pub(crate) struct Mutant {
    /// The name of the flaw's type.
    pub(crate) flaw: &'static str,
    /// The case that must catch it.
    pub(crate) case: &'static str,
    /// Starts its service, given the time that a backend instance needs to connect.
    pub(crate) start: fn(Duration) -> Service,
}

/// Starts the service to which a backend's instances connect. Each case has its own.
pub(crate) type Start = fn() -> Service;

impl Mutant {
    /// Runs the mutant's own case and the `others`, and returns their outcomes.
    ///
    /// Only a case's first attempt has the flaw. A case that retries after it has seen the flaw therefore passes, and
    /// fails to catch the mutant.
    pub(crate) fn outcomes(&self, others: &BTreeSet<String>) -> Vec<(String, Outcome)> {
        let has_flaw = Arc::new(AtomicBool::new(true));
        let suite = suite(self.flaw, {
            let has_flaw = Arc::clone(&has_flaw);
            let start = self.start;
            move || if has_flaw.swap(false, Ordering::Relaxed) { start(Duration::ZERO) } else { memory() }
        });
        // The suite starts one service only to read its capabilities.
        suite.capabilities().expect("the service starts");
        let outcome = |case| {
            has_flaw.store(true, Ordering::Relaxed);
            suite.outcome(case)
        };
        cases()
            .filter(|case| case.name() == self.case || others.contains(&case.name()))
            .map(|case| (case.name(), outcome(case)))
            .collect()
    }

    /// Runs the mutant's own case with the flaw in every attempt.
    pub(crate) fn outcome_in(&self, configure: impl FnOnce(Suite) -> Suite) -> Outcome {
        configure(self.suite(Duration::ZERO)).outcome(self.own_case())
    }

    /// Runs the mutant's own case, with backend instances that are slow to connect.
    pub(crate) fn outcome_with_slow_connect(&self) -> Outcome {
        self.suite(SLOW_CONNECT).outcome(self.own_case())
    }

    fn suite(&self, connect_time: Duration) -> Suite {
        let start = self.start;
        suite(self.flaw, move || start(connect_time))
    }

    fn own_case(&self) -> &'static Case {
        cases().find(|case| case.name() == self.case).expect("the case exists")
    }
}

/// Returns whether the case runs many clients with a random workload. Such cases are slow, and find the same flaws as
/// the others.
pub(crate) fn is_stress_case(case: &str) -> bool {
    case.starts_with("client_crowd::") || case.starts_with("stress::")
}

/// Runs the selected cases on paused time, and returns their outcomes.
pub(crate) fn outcomes(backend: &str, start: Start, is_selected: impl Fn(&str) -> bool) -> Vec<(String, Outcome)> {
    let suite = suite(backend, start);
    cases().filter(|case| is_selected(&case.name())).map(|case| (case.name(), suite.outcome(case))).collect()
}

fn suite(backend: &str, start: impl Fn() -> Service + Send + Sync + 'static) -> Suite {
    Suite::starting(backend, move || Ok::<_, String>(start())).with_paused_time().with_version(Suite::VERSION)
}

/// Returns an in-memory service whose backend has the flaw `F`.
pub(crate) fn with_flaw<F: Flaw + Clone + Default>() -> Service {
    with_flaw_and_connect_time::<F>(Duration::ZERO)
}

/// Like [`with_flaw`], and each backend instance needs `connect_time` to connect.
pub(crate) fn with_flaw_and_connect_time<F: Flaw + Clone + Default>(connect_time: Duration) -> Service {
    let flaw = F::default();
    let prototype = flaw.clone();
    flaw.configure_service(flawed(Arc::new(move || Box::new(prototype.new_instance())), connect_time))
}

/// This is not generic, so that the backend and its service are compiled once instead of for each flaw.
fn flawed(open: Arc<dyn Fn() -> Box<dyn Flaw> + Send + Sync>, connect_time: Duration) -> Service {
    remote(move |remote| Flawed { flaw: open(), remote: remote.with_connect_time(connect_time) })
}

/// Lists the flaws of a file, each with the case that must catch it.
macro_rules! mutants {
    ($($flaw:ident: $case:literal),+ $(,)?) => {
        pub(super) const MUTANTS: &[$crate::mutant::Mutant] = &[$(
            $crate::mutant::Mutant {
                flaw: stringify!($flaw),
                case: $case,
                start: $crate::mutant::with_flaw_and_connect_time::<$flaw>,
            }
        ),+];
    };
}
pub(crate) use mutants;

struct Flawed {
    flaw: Box<dyn Flaw>,
    remote: Remote,
}

impl Flawed {
    fn mapped_name(&self, name: &LockName) -> LockName {
        LockName::new(self.flaw.map_name(name.as_str())).expect("a flaw maps a name to a valid name")
    }

    fn mapped_claim(&self, claim: &Claim) -> Claim {
        let mut claim = claim.clone();
        claim.name = self.mapped_name(&claim.name);
        claim
    }
}

#[async_trait]
impl Backend for Flawed {
    fn wrapped_backend(&self) -> Option<&dyn Backend> {
        Some(&self.remote)
    }

    fn capabilities(&self) -> Capabilities {
        self.flaw.capabilities(self.remote.capabilities())
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.flaw.try_acquire(&self.remote, &self.mapped_claim(claim)).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.flaw.try_acquire_shared(&self.remote, &self.mapped_claim(claim)).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.flaw.extend(&self.remote, &self.mapped_claim(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.flaw.release(&self.remote, &self.mapped_claim(claim)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.flaw.inspect(&self.remote, &self.mapped_name(name)).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.flaw.holders(&self.remote, &self.mapped_name(name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.flaw.watch(&self.remote, &self.mapped_claim(claim), what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.flaw.watch_holder(&self.remote, &self.mapped_name(name), seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.flaw.force_release(&self.remote, &self.mapped_name(name), only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.flaw.list(&self.remote, prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.flaw.queued_claims(&self.remote, &self.mapped_name(name)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.flaw.raise_watermark(&self.remote, &self.mapped_name(name), to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.flaw.clear_watermark(&self.remote, &self.mapped_name(name)).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.flaw.list_watermarks(&self.remote, after).await
    }

    async fn close(&self) {
        self.flaw.close(&self.remote).await;
    }
}

impl fmt::Debug for Flawed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flawed").field("remote", &self.remote).finish_non_exhaustive()
    }
}
