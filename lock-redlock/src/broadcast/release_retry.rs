//! Retries the releases and withdrawals that one server has missed.
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Mode, Result};
use tokio::time::{Instant, sleep};

use crate::instance::{Instance, Request, Vote};
use crate::rules::{Action, FENCE_AHEAD};

const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How many failed releases are kept for an unreachable server. Further releases are not retried, so their grants stay
/// on that server until they expire.
const MAX_PENDING: usize = 1000;

/// Sends releases, withdrawals and force-releases to one server.
pub(super) struct ReleaseSender<I> {
    server: Arc<I>,
    pending: Mutex<VecDeque<PendingRelease>>,
}

/// The arguments of an [`Instance::end`] that has failed, and the deadline for its retries.
#[derive(Clone, Debug)]
struct PendingRelease {
    mode: Mode,
    request: Arc<Request>,
    proposed: u64,
    deadline: Instant,
}

impl<I: Instance> ReleaseSender<I> {
    pub(super) fn new(server: Arc<I>) -> Arc<Self> {
        Arc::new(Self { server, pending: Mutex::default() })
    }

    /// Sends `request`. If that fails, a background task retries it. A force-release without a token is not retried,
    /// because another client may hold the lock by the time of the retry.
    pub(super) async fn send(self: Arc<Self>, mode: Mode, request: Arc<Request>, proposed: u64) -> Result<Vote> {
        let result = self.send_once(mode, Arc::clone(&request), proposed).await;
        if result.is_err() && request.action != Action::TakeAway(None) {
            self.schedule_retry(mode, request, proposed);
        }
        result
    }

    fn schedule_retry(self: &Arc<Self>, mode: Mode, request: Arc<Request>, proposed: u64) {
        let mut pending = lock(&self.pending);
        if pending.len() < MAX_PENDING {
            let deadline = Instant::now() + request.ttl.max(FENCE_AHEAD);
            pending.push_back(PendingRelease { mode, request, proposed, deadline });
        }
        // The retry task runs as long as any release is pending, so only the first pending release has to start it.
        if pending.len() == 1 {
            tokio::spawn(Arc::clone(self).retry_pending());
        }
    }

    async fn send_once(&self, mode: Mode, request: Arc<Request>, proposed: u64) -> Result<Vote> {
        let server = Arc::clone(&self.server);
        match mode {
            Mode::Shared => Box::pin(server.ask_shared(request, proposed)).await,
            _ => server.end(request, proposed).await,
        }
    }

    async fn retry_pending(self: Arc<Self>) {
        sleep(RETRY_DELAY).await;
        loop {
            let Some(next) = lock(&self.pending).front().cloned() else { return };
            if Instant::now() < next.deadline {
                let result = self.send_once(next.mode, next.request, next.proposed).await;
                if result.is_err() {
                    sleep(RETRY_DELAY).await;
                    continue;
                }
            }
            let mut pending = lock(&self.pending);
            pending.pop_front();
            if pending.is_empty() {
                return;
            }
        }
    }
}
