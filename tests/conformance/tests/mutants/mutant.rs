use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_conformance::{Outcome, Service, Suite, cases};
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Finding, Holder, LockName, Page, Release, Result,
    Timeouts, Watching, async_trait,
};

use crate::remote::{Remote, memory, remote};

/// What is wrong with a backend. Apart from this it does what the sound one does.
///
/// A clone is the same flaw at the same service. [`opened`](Self::opened) begins with the private state of a new
/// instance.
#[async_trait]
pub(crate) trait Flaw: Send + Sync + 'static {
    /// The flaw in one more instance.
    fn opened(&self) -> Self
    where
        Self: Clone,
    {
        self.clone()
    }

    /// What is changed behind the instances.
    fn behind(&self, service: Service) -> Service {
        service
    }

    /// What the backend says of itself.
    fn promises(&self, sound: Capabilities) -> Capabilities {
        sound
    }

    /// The name that it uses instead of the given one.
    fn reads(&self, name: &str) -> String {
        name.to_owned()
    }

    async fn try_acquire(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        sound.try_acquire(claim).await
    }

    /// The memory backend reads the mode from the claim, so by default a flaw of `try_acquire` affects readers too.
    async fn try_acquire_shared(&self, sound: &Remote, claim: &Claim) -> Result<Attempt> {
        self.try_acquire(sound, claim).await
    }

    async fn extend(&self, sound: &Remote, claim: &Claim) -> Result<Extension> {
        sound.extend(claim).await
    }

    async fn release(&self, sound: &Remote, claim: &Claim) -> Result<Release> {
        sound.release(claim).await
    }

    async fn inspect(&self, sound: &Remote, name: &LockName) -> Result<Option<Holder>> {
        sound.inspect(name).await
    }

    async fn holders(&self, sound: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        sound.holders(name).await
    }

    async fn watch(&self, sound: &Remote, claim: &Claim, what: Watching) {
        sound.watch(claim, what).await;
    }

    async fn watch_holder(&self, sound: &Remote, name: &LockName, seen: Option<&Holder>) {
        sound.watch_holder(name, seen).await;
    }

    async fn force_release(&self, sound: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        sound.force_release(name, only).await
    }

    async fn list(&self, sound: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        sound.list(prefix, after).await
    }

    async fn queued_claims(&self, sound: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        sound.queued_claims(name).await
    }

    async fn raise_watermark(&self, sound: &Remote, name: &LockName, to: u64) -> Result<u64> {
        sound.raise_watermark(name, to).await
    }

    async fn clear_watermark(&self, sound: &Remote, name: &LockName) -> Result<()> {
        sound.clear_watermark(name).await
    }

    async fn list_watermarks(&self, sound: &Remote, after: Option<&LockName>) -> Result<Page<LockName>> {
        sound.list_watermarks(after).await
    }
}

/// What the clones of a flaw share.
#[derive(Clone, Default)]
pub(crate) struct Notes<T>(Arc<Mutex<T>>);

impl<T> Notes<T> {
    pub(crate) fn now(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A backend with one flaw.
pub(crate) struct Mutant {
    /// The flaw in one word.
    pub(crate) flaw: &'static str,
    /// The case that names it.
    pub(crate) case: &'static str,
    pub(crate) start: Start,
}

/// Starts the service behind a backend's instances: each case has one of its own.
pub(crate) type Start = fn() -> Service;

impl Mutant {
    /// Runs the mutant's own case and the `others`, and returns their outcomes.
    ///
    /// Only a case's first attempt has the flaw. A case that retries after it has seen the flaw therefore passes, and
    /// fails to catch the mutant.
    pub(crate) fn outcomes(&self, others: &BTreeSet<String>) -> Vec<(String, Outcome)> {
        let has_flaw = Arc::new(AtomicBool::new(true));
        let suite = suite(self.flaw, {
            let (has_flaw, start) = (Arc::clone(&has_flaw), self.start);
            move || if has_flaw.swap(false, Ordering::Relaxed) { start() } else { memory() }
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
}

/// Whether it is a crowd that does random things. That takes long, and finds what the other cases find.
pub(crate) fn is_crowd(case: &str) -> bool {
    case.starts_with("client_crowd::") || case.starts_with("stress::")
}

/// How the `tried` cases of the suite end, in paused time.
pub(crate) fn outcomes(backend: &str, start: Start, tried: impl Fn(&str) -> bool) -> Vec<(String, Outcome)> {
    let suite = suite(backend, start);
    cases().filter(|case| tried(&case.name())).map(|case| (case.name(), suite.outcome(case))).collect()
}

fn suite(backend: &str, start: impl Fn() -> Service + Send + Sync + 'static) -> Suite {
    Suite::starting(backend, move || Ok::<_, String>(start())).with_paused_time().with_version(Suite::VERSION)
}

/// Locks in memory, behind a backend with this flaw.
pub(crate) fn with_flaw<F: Flaw + Clone + Default>() -> Service {
    let flaw = F::default();
    let each = flaw.clone();
    flaw.behind(flawed(Arc::new(move || Box::new(each.opened()))))
}

/// This is not generic, so that the backend and its service are compiled once instead of for each flaw.
fn flawed(open: Arc<dyn Fn() -> Box<dyn Flaw> + Send + Sync>) -> Service {
    remote(move |sound| Flawed { flaw: open(), sound })
}

/// The flaws of a file, each with the case that names it.
macro_rules! mutants {
    ($($flaw:ident: $case:literal),+ $(,)?) => {
        pub(super) const MUTANTS: &[$crate::mutant::Mutant] = &[$(
            $crate::mutant::Mutant {
                flaw: stringify!($flaw),
                case: $case,
                start: $crate::mutant::with_flaw::<$flaw>,
            }
        ),+];
    };
}
pub(crate) use mutants;

struct Flawed {
    flaw: Box<dyn Flaw>,
    sound: Remote,
}

impl Flawed {
    fn misread(&self, name: &LockName) -> LockName {
        LockName::new(self.flaw.reads(name.as_str())).expect("a flaw takes a name for another name")
    }

    fn misread_of(&self, claim: &Claim) -> Claim {
        let mut claim = claim.clone();
        claim.name = self.misread(&claim.name);
        claim
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods, reason = "a default would stand in for what it forwards to")]
impl Backend for Flawed {
    fn capabilities(&self) -> Capabilities {
        self.flaw.promises(self.sound.capabilities())
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        self.flaw.try_acquire(&self.sound, &self.misread_of(claim)).await
    }

    async fn try_acquire_shared(&self, claim: &Claim) -> Result<Attempt> {
        self.flaw.try_acquire_shared(&self.sound, &self.misread_of(claim)).await
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.flaw.extend(&self.sound, &self.misread_of(claim)).await
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        self.flaw.release(&self.sound, &self.misread_of(claim)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        self.flaw.inspect(&self.sound, &self.misread(name)).await
    }

    async fn holders(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.flaw.holders(&self.sound, &self.misread(name)).await
    }

    async fn watch(&self, claim: &Claim, what: Watching) {
        self.flaw.watch(&self.sound, &self.misread_of(claim), what).await;
    }

    async fn watch_holder(&self, name: &LockName, seen: Option<&Holder>) {
        self.flaw.watch_holder(&self.sound, &self.misread(name), seen).await;
    }

    async fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.flaw.force_release(&self.sound, &self.misread(name), only).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        self.flaw.list(&self.sound, prefix, after).await
    }

    async fn queued_claims(&self, name: &LockName) -> Result<Vec<Holder>> {
        self.flaw.queued_claims(&self.sound, &self.misread(name)).await
    }

    async fn raise_watermark(&self, name: &LockName, to: u64) -> Result<u64> {
        self.flaw.raise_watermark(&self.sound, &self.misread(name), to).await
    }

    async fn clear_watermark(&self, name: &LockName) -> Result<()> {
        self.flaw.clear_watermark(&self.sound, &self.misread(name)).await
    }

    async fn list_watermarks(&self, after: Option<&LockName>) -> Result<Page<LockName>> {
        self.flaw.list_watermarks(&self.sound, after).await
    }

    async fn preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.sound.preflight(ttl).await
    }

    async fn quick_preflight(&self, ttl: Duration) -> Vec<Finding> {
        self.sound.quick_preflight(ttl).await
    }

    async fn close(&self) {
        self.sound.close().await;
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.sound.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.sound.needs_connection()
    }

    fn unresponsive_service(&self) -> Option<&'static str> {
        None
    }
}

impl fmt::Debug for Flawed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flawed").field("sound", &self.sound).finish_non_exhaustive()
    }
}
