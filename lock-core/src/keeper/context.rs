use std::sync::{Arc, Mutex, OnceLock};

use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::admission::{AdmissionControl, Shards};
use super::highest_tokens::HighestTokens;
use super::local_queue::LocalQueues;
use super::registry::Registry;
use super::release_limit::ReleaseLimit;
use super::replies::Replies;
use super::service::Service;
use super::takeovers::Takeovers;
use super::watch_pacer::WatchPacer;
use crate::base::{Inbox, Process, lock};
use crate::lifecycle::Settings;
use crate::telemetry::{ClientMetrics, FailureLog, Metrics, Operation};
use crate::{Backend, BootTime, Capabilities, Clock, Error, ErrorKind, LockName, OwnerId, Result, Timeouts};

/// If a client has more claims than this, it sends their results to the callers in batches, which increases throughput.
/// With fewer claims, batching would only add latency.
const MANY_CLAIMS: usize = 32;

/// The state that all tasks of one client share.
pub(crate) struct ClientContext {
    pub(crate) settings: Settings,
    pub(crate) clock: Clock,
    pub(crate) service: Service,
    pub(crate) keepers: Arc<Registry>,
    pub(crate) takeovers: Takeovers,
    pub(crate) queues: Arc<LocalQueues>,
    pub(crate) admission: Shards,
    pub(super) inbox: Arc<Inbox>,
    pub(super) highest_tokens: HighestTokens,
    pub(super) pacer: WatchPacer,
    pub(super) release_limit: ReleaseLimit,
    pub(crate) metrics: ClientMetrics,
    pub(super) log: FailureLog,
    /// The process that created the client. A fork has a copy of the client, but no keepers.
    pub(crate) process: Process,
    /// Whether the keepers run on a runtime of the application.
    pub(crate) is_on_external_runtime: bool,
    /// The runtime of the keepers, once the first task has started. A guard has no other access to it.
    pub(crate) runtime: OnceLock<Handle>,
    unused_owners: Mutex<Vec<OwnerId>>,
    replies: Replies,
}

impl ClientContext {
    pub(crate) fn new(
        backend: Arc<dyn Backend>,
        capabilities: Capabilities,
        clock: Clock,
        timeouts: Timeouts,
        has_name_labels: bool,
    ) -> Self {
        let service = Service::new(backend, &clock, timeouts);
        let inbox = Arc::default();
        let settings = Settings {
            has_partial_grants: capabilities.has_partial_grants,
            capabilities,
            op_timeout: timeouts.op_timeout,
            overdue: service.overdue(),
            has_stop_margin: false,
            random: fastrand::f32,
        };
        Self {
            admission: Shards::new(&clock),
            settings,
            service,
            keepers: Arc::default(),
            takeovers: Takeovers::default(),
            queues: Arc::new(LocalQueues::new(&inbox)),
            inbox,
            highest_tokens: HighestTokens::default(),
            pacer: WatchPacer::new(&clock),
            release_limit: ReleaseLimit::default(),
            metrics: ClientMetrics::new(&clock, has_name_labels),
            log: FailureLog::new(&clock),
            clock,
            process: Process::current(),
            is_on_external_runtime: false,
            runtime: OnceLock::new(),
            unused_owners: Mutex::default(),
            replies: Replies::default(),
        }
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn usage(&self) -> super::Usage {
        let Self {
            service,
            keepers,
            takeovers,
            queues,
            admission,
            inbox,
            pacer,
            release_limit,
            replies,
            // These two are bounded caches.
            highest_tokens: _,
            unused_owners: _,
            settings: _,
            clock: _,
            metrics: _,
            log: _,
            process: _,
            is_on_external_runtime: _,
            runtime: _,
        } = self;
        [
            service.usage(),
            keepers.usage(),
            takeovers.usage(),
            queues.usage(),
            admission.usage(),
            pacer.usage(),
            release_limit.usage(),
            replies.usage(),
            vec![("jobs in the inbox", inbox.pending_jobs())],
        ]
        .concat()
    }

    pub(crate) fn is_same_process(&self) -> bool {
        self.process.is_current()
    }

    /// Fails with `Closed` in a forked child process.
    pub(crate) fn check_process(&self) -> Result<()> {
        if self.is_same_process() {
            return Ok(());
        }
        let message = "the client cannot be used after a fork; create a new client in this process, and with \
                       ZooKeeper also fork before the first connection";
        Err(Error::new(ErrorKind::Closed, message))
    }

    /// Fails with `Closed` if no new work may start.
    pub(crate) fn check_open(&self) -> Result<()> {
        self.check_process()?;
        if self.keepers.is_closing() {
            return Err(Error::new(ErrorKind::Closed, "the client was closed"));
        }
        Ok(())
    }

    /// Fails with `Closed` if no acquisition may start.
    pub(crate) fn check_may_acquire(&self) -> Result<()> {
        self.check_open()?;
        if self.keepers.is_draining() { Err(draining()) } else { Ok(()) }
    }

    /// Runs a `wait` that precedes an acquisition. Fails with `Closed` as soon as the client is draining.
    pub(crate) async fn unless_draining<T>(&self, wait: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.keepers.wait_until_draining() => Err(draining()),
            result = wait => result,
        }
    }

    pub(super) fn admission_of(&self, name: &LockName) -> Arc<AdmissionControl> {
        self.admission.get(self.service.backend.shard(name), &self.settings)
    }

    /// Fails with `Unavailable` if too many calls are waiting for admission. `deadline` is `None` for a single attempt.
    pub(crate) fn check_backlog(&self, name: &LockName, deadline: Option<BootTime>, metrics: &Metrics) -> Result<()> {
        let Some(full_for) = self.admission.backlog.full_for(&self.clock) else { return Ok(()) };
        let wait = deadline.map_or(self.settings.op_timeout, |deadline| deadline.since(self.clock.now()));
        // Accept the call if the backlog has been full only briefly, so that a single burst of calls is not shed.
        if full_for <= wait / 10 {
            return Ok(());
        }
        let control = self.admission_of(name);
        if self.admission.is_backlog_elsewhere(&control) {
            return Ok(());
        }
        let error = control.not_sent(|| self.service.no_response());
        self.report_shed(metrics, Operation::Acquire, name, &error);
        Err(error.in_context(format_args!("lock {name:?}")))
    }

    /// Returns the error for a wait that ends while a request for any shard is in flight.
    pub(crate) fn no_response(&self) -> Error {
        self.admission.overload().unwrap_or_else(|| self.service.no_response())
    }

    pub(super) fn report_shed(&self, metrics: &Metrics, operation: Operation, name: &LockName, error: &Error) {
        metrics.count_shed(operation);
        self.log.shed(name, operation, error);
    }

    /// Returns an unused owner ID. Do not call this in a fork, which would get the same IDs as its parent.
    pub(crate) fn new_owner(&self) -> OwnerId {
        let mut owners = lock(&self.unused_owners);
        if let Some(owner) = owners.pop() {
            return owner;
        }
        let [new, others @ ..] = OwnerId::random_many();
        owners.extend(others);
        new
    }

    /// Sends the result of an acquire or a release to its caller. Returns `false` if the caller is known to have gone.
    pub(super) fn reply<T: Send + 'static>(&self, sender: oneshot::Sender<T>, value: T) -> bool {
        if self.is_on_external_runtime || self.keepers.len() <= MANY_CLAIMS {
            return sender.send(value).is_ok();
        }
        self.replies.send_later(sender, value);
        true
    }
}

/// Returns the error for an acquisition that a drain has refused.
pub(super) fn draining() -> Error {
    Error::new(ErrorKind::Closed, "the client is draining, and accepts no more acquisitions")
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use crate::MemoryBackend;
    use crate::base::in_a_fork;

    #[test]
    fn a_fork_cannot_use_the_client() {
        let backend = Arc::new(MemoryBackend::new());
        let context =
            ClientContext::new(backend.clone(), backend.capabilities(), Clock::system(), Timeouts::default(), false);
        in_a_fork::check(
            "a_fork_cannot_use_the_client",
            || assert!(context.check_open().is_ok()),
            || assert_eq!(context.check_open().unwrap_err().kind(), ErrorKind::Closed),
        );
    }
}
