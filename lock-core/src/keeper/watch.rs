//! The backend's watches, for waiters, holders, semaphores and observers. A hint can be missing or wrong. So each of
//! them also polls, checks a hint with a request, and delays the next watch or hint if that has found no change.
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Poll::Ready};
use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

use super::context::ClientContext;
use crate::{Claim, Holder, LockName, Watching};

pub(crate) enum Target {
    Claim(Claim, Watching),
    Holder(LockName, Option<Holder>),
}

/// Each watch is a task, so that it continues during requests, and a panic in it costs only its hint. Dropping this
/// stops them.
pub(crate) struct Watches<H>(Option<JoinSet<H>>);

impl<H> Default for Watches<H> {
    fn default() -> Self {
        Self(None)
    }
}

impl Watches<Option<OwnedSemaphorePermit>> {
    /// Starts a holder's watch, which is [paced](super::watch_pacer). Its hint is the permit to check the grant.
    pub(super) fn start_for_grant(&mut self, context: &Arc<ClientContext>, claim: Claim) {
        let context = Arc::clone(context);
        self.0.get_or_insert_default().spawn(async move {
            let ClientContext { pacer, service, .. } = &*context;
            loop {
                pacer.wait_to_watch(service).await;
                let watch = service.backend.watch(&claim, Watching::Grant);
                if service.backend.has_independent_watches() {
                    watch.await;
                    break;
                }
                let has_returned = service.watch(watch).await;
                if has_returned {
                    break;
                }
            }
            Some(pacer.wait_to_check().await)
        });
    }
}

impl<H: Send + 'static> Watches<H> {
    /// Starts a watch after `delay`, which yields `hint` when it returns.
    pub(crate) fn start(&mut self, context: &Arc<ClientContext>, target: Target, delay: Duration, hint: H) {
        let context = Arc::clone(context);
        self.0.get_or_insert_default().spawn(async move {
            let ClientContext { clock, service, .. } = &*context;
            clock.sleep_until(clock.now() + delay).await;
            loop {
                service.wait_for_no_slow_calls().await;
                let watch = match &target {
                    Target::Claim(claim, what) => service.backend.watch(claim, *what),
                    Target::Holder(name, seen) => service.backend.watch_holder(name, seen.as_ref()),
                };
                let has_returned = service.watch(watch).await;
                if has_returned {
                    return hint;
                }
            }
        });
    }

    /// Waits for a hint, or returns `None` if `poll` completes first.
    pub(crate) async fn hint_or_poll(&mut self, poll: impl Future<Output = ()>) -> Option<H> {
        let mut poll = pin!(poll);
        poll_fn(|cx| if poll.as_mut().poll(cx).is_ready() { Ready(None) } else { self.poll_hint(cx).map(Some) }).await
    }

    pub(super) fn poll_hint(&mut self, cx: &mut Context<'_>) -> Poll<H> {
        let Some(tasks) = &mut self.0 else { return Poll::Pending };
        match tasks.poll_join_next(cx) {
            Ready(Some(Ok(hint))) => Ready(hint),
            // A watch that has panicked gives no hint.
            Ready(Some(Err(_)) | None) | Poll::Pending => Poll::Pending,
        }
    }

    pub(crate) fn try_hint(&mut self) -> Option<H> {
        self.0.as_mut()?.try_join_next()?.ok()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(JoinSet::is_empty)
    }
}
