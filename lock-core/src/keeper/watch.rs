//! Runs the backend's watches for waiters, holders, semaphores and observers.
//!
//! When a watch returns, that is only a hint, which can be missing or wrong. So each user of a watch also polls, and
//! checks each hint with a request. If that request finds no change, the user delays its next watch or its response to
//! the next hint.
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Poll::Ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

use super::context::ClientContext;
use crate::ticket::Bearer;
use crate::{Backend, Claim, Holder, LockName, Watching};

pub(crate) enum Target {
    Claim(Claim, Watching),
    Bearer(Arc<Bearer>, Claim, Watching),
    Holder(LockName, Option<Holder>),
}

impl Target {
    fn name(&self) -> &LockName {
        match self {
            Self::Claim(claim, _) => &claim.name,
            Self::Bearer(bearer, ..) => &bearer.name,
            Self::Holder(name, _) => name,
        }
    }

    fn watch<'a>(&'a self, backend: &'a dyn Backend) -> BoxFuture<'a, ()> {
        match self {
            Self::Claim(claim, what) => backend.watch(claim, *what),
            Self::Bearer(bearer, claim, what) => Box::pin(bearer.watch(backend, claim, *what)),
            Self::Holder(name, seen) => backend.watch_holder(name, seen.as_ref()),
        }
    }
}

/// A set of watches, each of which yields a hint of type `H`. Dropping the set stops them.
///
/// Each watch is a separate task. It therefore continues during requests, and if it panics, only its hint is lost.
pub(crate) struct Watches<H>(Option<JoinSet<H>>);

impl<H> Default for Watches<H> {
    fn default() -> Self {
        Self(None)
    }
}

impl Watches<Option<OwnedSemaphorePermit>> {
    /// Starts a holder's watch, which is [paced](super::watch_pacer). When the watch returns, it yields a permit to
    /// check the grant as its hint.
    pub(super) fn start_for_grant(&mut self, context: &Arc<ClientContext>, target: Target) {
        let context = Arc::clone(context);
        self.0.get_or_insert_default().spawn(async move {
            let ClientContext { pacer, service, .. } = &*context;
            loop {
                pacer.wait_to_watch(service).await;
                let watch = target.watch(&*service.backend);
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
    /// Starts a watch after `delay`. When the watch returns, it yields `hint`.
    pub(crate) fn start(&mut self, context: &Arc<ClientContext>, target: Target, delay: Duration, hint: H) {
        let context = Arc::clone(context);
        self.0.get_or_insert_default().spawn(async move {
            let ClientContext { clock, service, .. } = &*context;
            clock.sleep_until(clock.now() + delay).await;
            let backend = &*service.backend;
            if backend.has_independent_watches() && backend.shard(target.name()).is_some() {
                // Do not stop this watch for a slow call, which may be for another shard.
                target.watch(backend).await;
                return hint;
            }
            loop {
                service.wait_for_no_slow_calls().await;
                let has_returned = service.watch(target.watch(backend)).await;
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
