//! The progress and the timeout of a running call, which the client and a backend share.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use crate::base::lock;
use crate::{BootTime, Clock};

tokio::task_local! {
    /// A task-local reaches the backend through any wrapper around it.
    static SCOPE: CallScope;
}

/// Restarts the client's timeout for the backend call that this task is running.
///
/// A backend calls this after each response in a call that takes several requests. The call then times out only if the
/// service stops responding, or if an acquire or a release outlasts its claim's TTL. It has no effect in a spawned
/// task, without a client, or in `extend` and the watches.
pub fn report_progress() {
    // A backend can also be called without a client.
    let _ = SCOPE.try_with(CallScope::report_progress);
}

/// The time at which a call started or last reported progress.
#[derive(Debug)]
pub(crate) struct Progress {
    clock: Clock,
    last: Mutex<BootTime>,
    pub(crate) reported: Notify,
}

impl Progress {
    pub(crate) fn new(clock: &Clock, now: BootTime) -> Arc<Self> {
        Arc::new(Self { clock: clock.clone(), last: Mutex::new(now), reported: Notify::new() })
    }

    pub(crate) fn last(&self) -> BootTime {
        *lock(&self.last)
    }

    fn idle_time(&self) -> Duration {
        self.clock.now().since(self.last())
    }

    pub(crate) fn report(&self) {
        *lock(&self.last) = self.clock.now();
        self.reported.notify_one();
    }
}

/// The calls for which a task sends requests. A backend passes it on to a task that works for them. If that task sends
/// one request for several calls, it collects their scopes into one.
#[derive(Clone, Debug, Default)]
pub struct CallScope {
    calls: Vec<Arc<Progress>>,
    min_timeout: Duration,
}

impl CallScope {
    pub(crate) fn of(progress: &Arc<Progress>) -> Self {
        Self { calls: vec![Arc::clone(progress)], min_timeout: Duration::ZERO }
    }

    /// Returns the scope of requests whose responses are useful for `timeout`, as in an extension or a handshake.
    pub fn with_min_timeout(timeout: Duration) -> Self {
        Self { calls: Vec::new(), min_timeout: timeout }
    }

    /// Returns the scope of this task.
    pub fn current() -> Self {
        SCOPE.try_with(Self::clone).unwrap_or_default()
    }

    /// Returns how long this task has to wait for a response, even if `op_timeout` is shorter. The client retries
    /// an extension meanwhile, so the wait must not delay other calls, or keep resending the request.
    pub fn min_timeout() -> Duration {
        SCOPE.try_with(|scope| scope.min_timeout).unwrap_or_default()
    }

    /// Returns the time since this task's call started or last reported progress.
    pub fn idle_time() -> Option<Duration> {
        let shortest_idle_time = |scope: &Self| scope.calls.iter().map(|call| call.idle_time()).min();
        SCOPE.try_with(shortest_idle_time).unwrap_or_default()
    }

    /// Runs `requests` for these calls.
    pub fn run<F: Future>(self, requests: F) -> impl Future<Output = F::Output> {
        SCOPE.scope(self, requests)
    }

    /// Restarts the timeouts of these calls.
    pub fn report_progress(&self) {
        for call in &self.calls {
            call.report();
        }
    }
}

impl<'a> FromIterator<&'a Self> for CallScope {
    fn from_iter<I: IntoIterator<Item = &'a Self>>(scopes: I) -> Self {
        let mut all = Self::default();
        for scope in scopes {
            all.calls.extend_from_slice(&scope.calls);
            all.min_timeout = all.min_timeout.max(scope.min_timeout);
        }
        all
    }
}
