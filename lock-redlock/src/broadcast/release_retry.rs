use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use lock_core::{Mode, Result};
use tokio::time::{Instant, sleep};

use crate::instance::{Instance, Request, Vote};
use crate::rules::{Action, FENCE_AHEAD};

/// How long to wait before a server is told again that a grant has ended.
const PAUSE: Duration = Duration::from_millis(500);

/// How many ends are kept for a server that can't be told. Beyond that, grants end there by their ttl.
const MOST_DUE: usize = 1000;

/// One of the servers, and what the others have to know of it.
#[derive(Debug)]
pub(crate) struct Member<I> {
    pub(crate) instance: Arc<I>,
    /// Whether it was late with an answer and has given none since.
    is_late: AtomicBool,
    /// The ends that it could not be told of.
    due: Mutex<VecDeque<PendingEnd>>,
}

/// The arguments of an [`Instance::end`] that has failed, and until when it is retried.
#[derive(Clone, Debug)]
struct PendingEnd {
    mode: Mode,
    request: Arc<Request>,
    proposed: u64,
    until: Instant,
}

impl<I> Member<I> {
    pub(crate) fn new(instance: I) -> Arc<Self> {
        Arc::new(Self { instance: Arc::new(instance), is_late: AtomicBool::new(false), due: Mutex::default() })
    }

    pub(crate) fn is_late(&self) -> bool {
        self.is_late.load(Ordering::Relaxed)
    }

    pub(crate) fn set_late(&self, is_late: bool) {
        self.is_late.store(is_late, Ordering::Relaxed);
    }

    fn due(&self) -> MutexGuard<'_, VecDeque<PendingEnd>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I: Instance> Member<I> {
    /// Tells the server that a grant has ended. If that fails, a task of its own tells it later. An order to take the
    /// lock from whoever has it is not repeated, since that may be somebody else by then.
    pub(crate) async fn end(self: Arc<Self>, mode: Mode, request: Arc<Request>, proposed: u64) -> Result<Vote> {
        let answer = self.end_once(mode, Arc::clone(&request), proposed).await;
        if answer.is_err() && request.action != Action::TakeAway(None) {
            let mut due = self.due();
            if due.len() < MOST_DUE {
                let until = Instant::now() + request.ttl.max(FENCE_AHEAD);
                due.push_back(PendingEnd { mode, request, proposed, until });
            }
            if due.len() == 1 {
                tokio::spawn(Arc::clone(&self).catch_up());
            }
        }
        answer
    }

    async fn end_once(&self, mode: Mode, request: Arc<Request>, proposed: u64) -> Result<Vote> {
        let instance = Arc::clone(&self.instance);
        match mode {
            Mode::Shared => Box::pin(instance.ask_shared(request, proposed)).await,
            _ => instance.end(request, proposed).await,
        }
    }

    async fn catch_up(self: Arc<Self>) {
        sleep(PAUSE).await;
        loop {
            let Some(PendingEnd { mode, request, proposed, until }) = self.due().front().cloned() else { return };
            let told = Instant::now() >= until || self.end_once(mode, request, proposed).await.is_ok();
            if !told {
                sleep(PAUSE).await;
                continue;
            }
            let mut due = self.due();
            due.pop_front();
            if due.is_empty() {
                return;
            }
        }
    }
}
