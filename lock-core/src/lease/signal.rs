use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use futures_util::task::AtomicWaker;

use crate::base::Inbox;

/// Wakes one keeper after a change that concerns its claim. The signal carries no data, so the keeper has to check what
/// has changed.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    is_set: AtomicBool,
    keeper: AtomicWaker,
    inbox: Arc<Inbox>,
}

impl Signal {
    pub(crate) fn new(inbox: &Arc<Inbox>) -> Self {
        Self { is_set: AtomicBool::new(false), keeper: AtomicWaker::new(), inbox: Arc::clone(inbox) }
    }

    pub(crate) fn notify(&self) {
        if let Some(keeper) = self.set() {
            self.inbox.wake(keeper);
        }
    }

    /// Like [`notify`](Self::notify), for another keeper to call. It bypasses the inbox, so the woken keeper runs
    /// before the tasks that the caller wakes later.
    pub(crate) fn notify_directly(&self) {
        if let Some(keeper) = self.set() {
            keeper.wake();
        }
    }

    fn set(&self) -> Option<Waker> {
        // This must be a swap, and not a store. After two concurrent calls, the keeper must see the changes that both
        // callers made, and a store would guarantee that only for the later caller.
        self.is_set.swap(true, Ordering::AcqRel);
        self.keeper.take()
    }

    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        self.keeper.register(cx.waker());
        if self.is_set.swap(false, Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }
}
