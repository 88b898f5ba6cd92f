//! What a case is written in: one run of it, the clients that take part, and their verbs.

pub(crate) mod call_log;
pub(crate) mod cancellation;
mod cleanup;
pub(crate) mod client_checks;
pub(crate) mod contender;
mod dead_connections;
pub(crate) mod hooks;
pub(crate) mod instance;
pub(crate) mod no_response;
mod timing;
pub(crate) mod watch;
pub(crate) mod watermarks;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::Location;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use lock_core::{
    Backend, BootTime, Capabilities, Claim, Clock, ErrorKind, ExpiryClock, FencingToken, Holder, Lock, LockClient,
    LockClientBuilder, LockName, Release, Result, Scope,
};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::suite::failure::{AttemptFailure, Evidence, fail, too_slow};
use crate::trial::call_log::Story;
use crate::trial::cleanup::{Cleanup, force_release_all};
use crate::trial::client_checks::LockChecks;
use crate::trial::instance::Instance;
use crate::{Contender, Pace, Service};

/// From one machine to the next. A few seconds are nothing unusual, and a backend may refuse a client that is much farther off.
const CLOCKS_DIFFER: Duration = Duration::from_secs(4);

/// One run of one case: it opens the case's backends, names its locks, and knows how long things may take.
///
/// Every contender has a backend instance of its own, as every client has; all of them see the same locks.
#[derive(Clone)]
pub(crate) struct Trial {
    service: Arc<Service>,
    paused_time: bool,
    version: u32,
    capabilities: Capabilities,
    pace: Pace,
    name: LockName,
    clock: Clock,
    story: Story,
    contenders: Arc<AtomicUsize>,
    machines: Arc<AtomicU32>,
    visitor: Arc<OnceLock<Instance>>,
    cleanup: Arc<Cleanup>,
    /// Until when each lock was promised to a contender.
    promised: Arc<Mutex<BTreeMap<LockName, BootTime>>>,
}

impl Trial {
    /// To be called within the case's runtime, whose time may be paused.
    pub(crate) fn new(service: Arc<Service>, pace: Pace, paused_time: bool, version: u32) -> Self {
        let clock = if paused_time { Clock::tokio() } else { Clock::system() };
        let capabilities = (service.open)(Duration::ZERO).capabilities();
        let (story, name) = (Story::beginning_now(&clock), random_name());
        let (contenders, machines, visitor, cleanup, promised) = Default::default();
        Self {
            service,
            paused_time,
            version,
            capabilities,
            pace,
            name,
            clock,
            story,
            contenders,
            machines,
            visitor,
            cleanup,
            promised,
        }
    }

    /// The suite version that the run requested.
    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// The case's own lock, which nobody outside of it uses.
    pub(crate) fn name(&self) -> &LockName {
        &self.name
    }

    /// A name like [`name`](Self::name), that begins with it.
    pub(crate) fn name_with(&self, end: impl fmt::Display) -> LockName {
        LockName::new(format!("{}{end}", self.name)).expect("a short name with a printable end is allowed")
    }

    pub(crate) fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) fn story(&self) -> &Story {
        &self.story
    }

    /// A client that can ask for the case's lock, with a ttl that outlives the case.
    pub(crate) fn contender(&self) -> Contender {
        self.contender_for(self.name())
    }

    /// A client that can ask for the lock `name`, with a ttl that outlives the case.
    pub(crate) fn contender_for(&self, name: &LockName) -> Contender {
        Contender::new(self, self.next_contender(), self.open(), name.clone())
    }

    /// One more backend instance, closed when the case ends.
    pub(crate) fn open(&self) -> Instance {
        let backend = self.open_unmanaged();
        self.cleanup.add_backend(&backend);
        backend
    }

    /// One more backend instance, which is the case's own to drop.
    pub(crate) fn open_unmanaged(&self) -> Instance {
        (self.service.open)(self.next_machine())
    }

    /// By how much the clocks of the next instance's machine are ahead of the suite's. Between hosts they differ, and whoever
    /// lets a client's clock end a lock is found out by that, unless the capabilities say so.
    pub(crate) fn next_machine(&self) -> Duration {
        let number = self.machines.fetch_add(1, Ordering::Relaxed) % 3;
        let differ = self.capabilities.scope == Scope::Network && self.capabilities.expiry_clock != ExpiryClock::Client;
        if differ { CLOCKS_DIFFER * number } else { Duration::ZERO }
    }

    /// A client on one more backend instance, closed when the case ends.
    pub(crate) fn client(&self) -> LockClient {
        let client = self.unmanaged_client();
        self.close_client_at_end(&client);
        client
    }

    pub(crate) fn close_client_at_end(&self, client: &LockClient) {
        self.cleanup.add_client(client);
    }

    /// A client on one more backend instance, which is the case's own to close or drop.
    pub(crate) fn unmanaged_client(&self) -> LockClient {
        self.builder(self.open_unmanaged()).build()
    }

    /// Returns a new clock, which can jump without affecting the case's.
    pub(crate) fn new_clock(&self) -> Clock {
        if self.paused_time { Clock::tokio() } else { Clock::system() }
    }

    /// A client of its own thread, or where time is paused, on the case's runtime. It waits for an answer for a third of what a
    /// case has patience for, and at least as long as any other client.
    pub(crate) fn builder(&self, backend: Instance) -> LockClientBuilder {
        let builder = LockClient::builder(backend).clock(self.clock.clone()).op_timeout(self.wait_limit() / 3);
        if self.paused_time { builder.on_runtime(Handle::current()) } else { builder }
    }

    pub(crate) fn service(&self) -> &Service {
        &self.service
    }

    /// The case's lock, from a client of its own. Its lease outlives the case, and its wait ends in a failure.
    pub(crate) fn lock(&self) -> Lock {
        self.lock_of(&self.client())
    }

    /// Like [`lock`](Self::lock) for a lock that is held, from a client that has already connected. Connecting can take
    /// longer than a short wait, which then ends in `Unavailable`.
    pub(crate) async fn contended_lock(&self) -> Lock {
        let lock = self.lock();
        lock.is_refused().await;
        lock
    }

    /// The case's lock, from this client.
    pub(crate) fn lock_of(&self, client: &LockClient) -> Lock {
        client.lock(self.name().as_str()).ttl(self.long_ttl()).wait(self.wait_limit())
    }

    /// What the next contender is called in the story.
    pub(crate) fn next_contender(&self) -> String {
        format!("contender {}", self.contenders.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Waits for `event`, which has to come, and fails when it does not.
    #[track_caller]
    pub(crate) fn wait_for<T>(&self, event: impl Future<Output = T>, what: &str) -> impl Future<Output = T> {
        let (at, patience) = (Location::caller(), self.wait_limit());
        async move {
            match timeout(patience, event).await {
                Ok(value) => value,
                Err(_) => fail(at, Evidence::Silence, format!("timed out after {patience:?} waiting for {what}")),
            }
        }
    }

    /// Waits for `call`, which has to be back `within` that time, but for what a busy machine needs.
    #[track_caller]
    pub(crate) fn returns_within<T>(
        &self,
        within: Duration,
        what: &str,
        call: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        let (at, limit) = (Location::caller(), within + self.wait_limit() / 2);
        async move {
            match timeout(limit, call).await {
                Ok(value) => value,
                Err(_) => fail(
                    at,
                    Evidence::Silence,
                    format!("{what} should return within {within:?}, but was still pending after {limit:?}"),
                ),
            }
        }
    }

    /// Repeats `call` until it is answered: after an outage the first calls may still find that their connection is broken.
    #[track_caller]
    pub(crate) fn retry_while_unavailable<T: fmt::Debug, F>(
        &self,
        mut call: impl FnMut() -> F,
    ) -> impl Future<Output = T>
    where
        F: Future<Output = Result<T>>,
    {
        let (pause, until_answered) = (self.ttl() / 10, self.clock.now() + self.wait_limit());
        let (at, clock) = (Location::caller(), self.clock.clone());
        async move {
            loop {
                match call().await {
                    Ok(answer) => return answer,
                    Err(error) if error.kind() == ErrorKind::Unavailable && clock.now() < until_answered => {
                        sleep(pause).await;
                    }
                    Err(error) if error.kind() == ErrorKind::Unavailable => too_slow(error),
                    Err(error) => {
                        let message = format!("expected eventual success, got error {:?}: {error}", error.kind());
                        fail(at, Evidence::Answer, message)
                    }
                }
            }
        }
    }

    /// Starts `work` on a thread of its own, so that it runs at the same time as others and not in turns with them. Paused time would
    /// stand still until it is done: there it is a task.
    pub(crate) fn spawn_parallel<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = Handle::current();
        if self.paused_time { runtime.spawn(work) } else { spawn_blocking(move || runtime.block_on(work)) }
    }

    /// Waits for all of `tasks`, and fails as the first of them that failed. A failure that is retried gives way to one
    /// that is not.
    pub(crate) async fn join_all<T>(&self, tasks: impl IntoIterator<Item = JoinHandle<T>>) -> Vec<T> {
        // An iterator may start each task only when it is asked for it.
        let mut tasks = Vec::from_iter(tasks).into_iter();
        let mut values = Vec::new();
        while let Some(task) = tasks.next() {
            match task.await {
                Ok(value) => values.push(value),
                Err(ended) => {
                    let mut failure = AttemptFailure::from(ended.into_panic());
                    // The other tasks may be waiting for the one that failed.
                    let deadline = Instant::now() + self.steady_ttl();
                    for task in tasks {
                        if failure.is_retryable
                            && let Ok(Err(ended)) = timeout_at(deadline, task).await
                        {
                            failure = AttemptFailure::from(ended.into_panic());
                        }
                    }
                    std::panic::resume_unwind(Box::new(failure));
                }
            }
        }
        values
    }

    /// Who holds the case's lock, asked by somebody who takes no part.
    #[track_caller]
    pub(crate) fn holder(&self) -> impl Future<Output = Option<Holder>> {
        let at = Location::caller();
        async move {
            let call = |backend: Instance, claim: Claim| async move { backend.inspect(&claim.name).await };
            self.visitor().call(at, "inspect", call).await.response
        }
    }

    /// Returns whether the service reports `claim` as a holder or a waiter. A failed request reports none.
    pub(crate) async fn stores(&self, claim: &Claim) -> bool {
        let backend = self.visitor().backend();
        let both = async { [backend.holders(&claim.name).await, backend.queued_claims(&claim.name).await] };
        let results = self.wait_for(both, "the holders and the queue").await;
        results.into_iter().flatten().flatten().any(|stored| stored.owner == claim.owner.to_string())
    }

    /// Waits until somebody holds the case's lock.
    pub(crate) async fn wait_until_held(&self) {
        while self.holder().await.is_none() {
            sleep(self.ttl() / 20).await;
        }
    }

    /// Takes the case's lock away from its holder, or only from the holder with the token `only`.
    #[track_caller]
    pub(crate) fn force_releases(&self, only: Option<FencingToken>) -> impl Future<Output = Release> {
        let at = Location::caller();
        async move {
            let call = |backend: Instance, claim: Claim| async move { backend.force_release(&claim.name, only).await };
            self.visitor().call(at, "force_release", call).await.response
        }
    }

    /// Somebody who looks and takes away, but never asks for a lock.
    fn visitor(&self) -> Contender {
        let backend = self.visitor.get_or_init(|| self.open()).clone();
        Contender::new(self, "observer".to_owned(), backend, self.name.clone())
    }

    /// Closes what the case has opened, and leaves no lock behind.
    pub(crate) async fn end(&self) {
        self.cleanup.close_all(self.wait_limit()).await;
        if self.capabilities.can_list && self.capabilities.can_force_release {
            force_release_all(&self.service, &self.name, self.wait_limit()).await;
        }
        self.cleanup.clear_watermarks(&self.service, self.wait_limit()).await;
    }
}

/// A name that no other case and no other run uses.
fn random_name() -> LockName {
    let letters: String = std::iter::repeat_with(fastrand::lowercase).take(16).collect();
    LockName::new(format!("conformance-{letters}")).expect("letters and a dash are allowed")
}

impl fmt::Debug for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").field("name", &self.name).field("pace", &self.pace).finish_non_exhaustive()
    }
}
