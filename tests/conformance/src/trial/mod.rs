//! The API that cases are written in: one attempt at a case, its clients, and their checked calls.

pub(crate) mod call_log;
pub(crate) mod cancellation;
mod cleanup;
pub(crate) mod client_checks;
pub(crate) mod connecting;
pub(crate) mod contender;
mod dead_connections;
pub(crate) mod hooks;
pub(crate) mod instance;
pub(crate) mod monitor;
pub(crate) mod no_response;
mod observer;
pub(crate) mod timing;
pub(crate) mod watch;
pub(crate) mod watermarks;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::Location;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use lock_core::{
    Backend, BootTime, Capabilities, Claim, Clock, ErrorKind, ExpiryClock, Lock, LockClient, LockClientBuilder,
    LockName, Result, Scope,
};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::suite::failure::{AttemptFailure, Evidence, fail, fail_with_error, too_slow};
use crate::suite::time_scale::lock_delay;
use crate::trial::call_log::CallLog;
use crate::trial::cleanup::{Cleanup, force_release_all};
use crate::trial::client_checks::LockChecks;
use crate::trial::instance::Instance;
use crate::trial::monitor::Monitor;
use crate::{Service, TimeScale};

/// The clock skew between simulated hosts. A skew of a few seconds is common in practice. A backend may refuse a client
/// whose skew is much larger.
const CLOCK_SKEW: Duration = Duration::from_secs(4);

/// One attempt at a case. It opens the case's backends, names its locks, and provides its TTLs and timeouts.
///
/// Each contender has its own backend instance, as a real client does. All instances share the same locks.
#[derive(Clone)]
pub(crate) struct Trial {
    service: Arc<Service>,
    paused_time: bool,
    version: u32,
    is_strict: bool,
    has_faults: bool,
    capabilities: Capabilities,
    time_scale: TimeScale,
    name: LockName,
    clock: Clock,
    call_log: CallLog,
    contenders: Arc<AtomicUsize>,
    instances: Arc<AtomicU32>,
    observer: Arc<OnceLock<Instance>>,
    cleanup: Arc<Cleanup>,
    monitor: Arc<Monitor>,
    /// The first report of the monitor of this process, or of a child process.
    violation: Arc<OnceLock<String>>,
    restart_duration: Arc<Mutex<Option<Duration>>>,
    /// For each lock, the latest time until which a contender's grant is guaranteed.
    deadlines: Arc<Mutex<BTreeMap<LockName, BootTime>>>,
}

/// What the suite's configuration and the case's needs decide for an attempt.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) time_scale: TimeScale,
    pub(crate) paused_time: bool,
    pub(crate) version: u32,
    pub(crate) is_strict: bool,
    /// Whether the case injects network faults or restarts the service.
    pub(crate) has_faults: bool,
}

impl Trial {
    /// Starts an attempt. This must be called within the case's runtime, because the attempt uses that runtime's clock
    /// if time is paused.
    pub(crate) fn new(service: Arc<Service>, settings: Settings) -> Self {
        let Settings { time_scale, paused_time, version, is_strict, has_faults } = settings;
        let clock = if paused_time { Clock::tokio() } else { Clock::system() };
        let capabilities = (service.open)(Duration::ZERO).capabilities();
        let call_log = CallLog::new(&clock);
        let name = random_name();
        let violation = Arc::<OnceLock<String>>::default();
        let first = Arc::clone(&violation);
        let monitor = Arc::new(Monitor::new(clock.clone(), move |message| _ = first.set(message)));
        Self {
            service,
            paused_time,
            version,
            is_strict,
            has_faults,
            capabilities,
            time_scale,
            name,
            clock,
            call_log,
            contenders: Arc::default(),
            instances: Arc::default(),
            observer: Arc::default(),
            cleanup: Arc::default(),
            monitor,
            violation,
            restart_duration: Arc::default(),
            deadlines: Arc::default(),
        }
    }

    /// The suite version that the run requested.
    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// Returns whether a call that fails after a cancelled one may be sent again.
    pub(crate) fn retries_after_cancellation(&self) -> bool {
        self.version < 9 || !self.is_strict
    }

    /// Returns the cell for the first report of a child process's [`Monitor`].
    pub(crate) fn violation_cell(&self) -> Arc<OnceLock<String>> {
        Arc::clone(&self.violation)
    }

    /// Returns the first violation that a [`Monitor`] has reported, if this suite version counts them.
    pub(crate) fn violation(&self) -> Option<String> {
        if self.version >= 9 { self.violation.get().cloned() } else { None }
    }

    /// Returns the name of the case's lock, which no other case uses.
    pub(crate) fn name(&self) -> &LockName {
        &self.name
    }

    /// Returns [`name`](Self::name) with a suffix.
    pub(crate) fn name_with(&self, suffix: impl fmt::Display) -> LockName {
        LockName::new(format!("{}{suffix}", self.name)).expect("a short, printable suffix is valid")
    }

    pub(crate) fn capabilities(&self) -> &Capabilities {
        &self.capabilities
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) fn call_log(&self) -> &CallLog {
        &self.call_log
    }

    /// Opens a backend instance, which is closed when the case ends.
    pub(crate) fn open(&self) -> Instance {
        let backend = self.open_unmanaged();
        self.cleanup.add_backend(&backend);
        backend
    }

    /// Opens a backend instance that the case has to drop itself.
    pub(crate) fn open_unmanaged(&self) -> Instance {
        (self.service.open)(self.next_clock_offset()).with_monitor(&self.monitor)
    }

    /// Returns how far the next instance's clocks are ahead of the suite's clock. If a backend expires locks by a
    /// client's clock, but does not declare that in its capabilities, this skew exposes it.
    pub(crate) fn next_clock_offset(&self) -> Duration {
        let number = self.instances.fetch_add(1, Ordering::Relaxed) % 3;
        let is_skewed =
            self.capabilities.scope == Scope::Network && self.capabilities.expiry_clock != ExpiryClock::Client;
        if is_skewed { CLOCK_SKEW * number } else { Duration::ZERO }
    }

    /// Returns a client on a new backend instance. It is closed when the case ends.
    pub(crate) fn client(&self) -> LockClient {
        let client = self.unmanaged_client();
        self.close_client_at_end(&client);
        client
    }

    pub(crate) fn close_client_at_end(&self, client: &LockClient) {
        self.cleanup.add_client(client);
    }

    /// Returns a client on a new backend instance, which the case has to close or drop itself.
    pub(crate) fn unmanaged_client(&self) -> LockClient {
        self.builder(self.open_unmanaged()).build()
    }

    /// Returns a new clock, which can jump without affecting the case's own clock.
    pub(crate) fn new_clock(&self) -> Clock {
        if self.paused_time { Clock::tokio() } else { Clock::system() }
    }

    /// Configures a client that runs on a dedicated thread, or on the case's runtime if time is paused. Its operation
    /// timeout is a third of the [wait limit](Self::wait_limit), and never shorter than the default.
    pub(crate) fn builder(&self, backend: Instance) -> LockClientBuilder {
        let builder = LockClient::builder(backend).clock(self.clock.clone()).op_timeout(self.wait_limit() / 3);
        if self.paused_time { builder.on_runtime(Handle::current()) } else { builder }
    }

    pub(crate) fn service(&self) -> &Arc<Service> {
        &self.service
    }

    /// Returns the case's lock on a new client. Its TTL outlasts the case, and it waits up to the wait limit.
    pub(crate) fn lock(&self) -> Lock {
        self.lock_of(&self.client())
    }

    /// Like [`lock`](Self::lock), on the given client.
    pub(crate) fn lock_of(&self, client: &LockClient) -> Lock {
        client.lock(self.name().as_str()).ttl(self.long_ttl()).wait(self.wait_limit())
    }

    /// Waits for the end of the service's lock delay, if it has one. Such a service grants no locks for a while when it
    /// is first used, and again after a restart.
    pub(crate) async fn outlast_lock_delay(&self) {
        if self.capabilities.has_lock_delay {
            let lock = self.client().lock(self.name_with("/delay").as_str());
            lock.wait(lock_delay(&self.capabilities) + self.wait_limit()).acquires_and_releases().await;
        }
    }

    /// Returns the next contender's label in the call log.
    pub(crate) fn next_contender_label(&self) -> String {
        format!("contender {}", self.contenders.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Waits for `event`, and fails the case if it does not occur within the wait limit.
    #[track_caller]
    pub(crate) fn wait_for<T>(&self, event: impl Future<Output = T>, what: &str) -> impl Future<Output = T> {
        let at = Location::caller();
        let limit = self.wait_limit();
        async move {
            let message = || format!("timed out after {limit:?} waiting for {what}");
            timeout(limit, event).await.unwrap_or_else(|_| fail(at, Evidence::Silence, message()))
        }
    }

    /// Awaits `call`, and fails the case if it takes longer than `within` plus a margin for a busy machine.
    #[track_caller]
    pub(crate) fn returns_within<T>(
        &self,
        within: Duration,
        what: &str,
        call: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        let at = Location::caller();
        let limit = within + self.wait_limit() / 2;
        async move {
            let message = || format!("{what} should return within {within:?}, but was still pending after {limit:?}");
            timeout(limit, call).await.unwrap_or_else(|_| fail(at, Evidence::Silence, message()))
        }
    }

    /// Retries `call` while it returns `Unavailable`. After an outage, the first calls may use a broken connection.
    ///
    /// From version 9 on, a case without faults makes only one call.
    #[track_caller]
    pub(crate) fn retry_while_unavailable<T: fmt::Debug, F>(
        &self,
        mut call: impl FnMut() -> F,
    ) -> impl Future<Output = T>
    where
        F: Future<Output = Result<T>>,
    {
        let backoff = self.ttl() / 10;
        let may_retry = self.has_faults || self.version < 9;
        let deadline = self.clock.now() + self.wait_limit();
        let at = Location::caller();
        let clock = self.clock.clone();
        async move {
            loop {
                match call().await {
                    Ok(response) => return response,
                    Err(error) if !may_retry => fail_with_error(
                        error.kind(),
                        at,
                        format!("expected success, got error {:?}: {error}", error.kind()),
                    ),
                    Err(error) if error.kind() == ErrorKind::Unavailable && clock.now() < deadline => {
                        sleep(backoff).await;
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

    /// Starts `work` on a dedicated thread, so that it runs in parallel with other work.
    ///
    /// If time is paused, `work` runs as a task instead, because the paused clock would not advance until the thread
    /// had finished.
    pub(crate) fn spawn_parallel<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = Handle::current();
        if self.paused_time { runtime.spawn(work) } else { spawn_blocking(move || runtime.block_on(work)) }
    }

    /// Waits for all `tasks` and returns their values. If tasks fail, propagates one of the failures, and prefers a
    /// failure that is not retryable.
    pub(crate) async fn join_all<T>(&self, tasks: impl IntoIterator<Item = JoinHandle<T>>) -> Vec<T> {
        // Collect first. A lazy iterator would spawn each task only after the previous one had finished.
        let mut remaining = Vec::from_iter(tasks).into_iter();
        let mut values = Vec::new();
        while let Some(task) = remaining.next() {
            match task.await {
                Ok(value) => values.push(value),
                Err(error) => {
                    let first = AttemptFailure::from(error.into_panic());
                    let failure = self.prefer_non_retryable(first, remaining).await;
                    std::panic::resume_unwind(Box::new(failure));
                }
            }
        }
        values
    }

    /// Returns the first failure that is not retryable, looking at `failure` and then at the `remaining` tasks. If all
    /// failures are retryable, returns the last of them.
    async fn prefer_non_retryable<T>(
        &self,
        mut failure: AttemptFailure,
        remaining: impl Iterator<Item = JoinHandle<T>>,
    ) -> AttemptFailure {
        // Limit the wait: the remaining tasks may never finish if they are waiting for the task that failed.
        let deadline = Instant::now() + self.steady_ttl();
        for task in remaining {
            if !failure.is_retryable {
                break;
            }
            let Ok(joined) = timeout_at(deadline, task).await else { continue };
            if let Err(error) = joined {
                failure = AttemptFailure::from(error.into_panic());
            }
        }
        failure
    }

    /// Returns whether the service reports `claim` as a holder or a waiter. A request that fails is treated as an empty
    /// list.
    pub(crate) async fn stores(&self, claim: &Claim) -> bool {
        let backend = self.observer_backend();
        let both = async { [backend.holders(&claim.name).await, backend.queued_claims(&claim.name).await] };
        let results = self.wait_for(both, "the holders and the queue").await;
        let mut claims = results.into_iter().flat_map(Result::unwrap_or_default);
        claims.any(|stored| stored.owner == claim.owner.to_string())
    }

    fn observer_backend(&self) -> Instance {
        self.observer.get_or_init(|| self.open()).clone()
    }

    /// Closes the case's clients and backends, and removes its locks and watermarks. This runs after the outcome of the
    /// attempt is decided, and does not affect it.
    pub(crate) async fn end(&self) {
        self.cleanup.close_all(self.wait_limit()).await;
        if self.capabilities.can_list && self.capabilities.can_force_release {
            force_release_all(&self.service, &self.name, self.wait_limit()).await;
        }
        self.cleanup.clear_watermarks(&self.service, self.wait_limit()).await;
    }
}

/// Returns a name that no other case or run uses.
pub(crate) fn random_name() -> LockName {
    let letters: String = std::iter::repeat_with(fastrand::lowercase).take(16).collect();
    LockName::new(format!("conformance-{letters}")).expect("letters and a dash are allowed")
}

impl fmt::Debug for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").field("name", &self.name).field("time_scale", &self.time_scale).finish_non_exhaustive()
    }
}
