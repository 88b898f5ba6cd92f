use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;

use crate::base::Inbox;

/// Wakes one keeper after a change that concerns its claim. The keeper finds out what has changed.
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
        // A swap and not a store: after two concurrent calls, the keeper must see the changes of both.
        self.is_set.swap(true, Ordering::AcqRel);
        if let Some(keeper) = self.keeper.take() {
            self.inbox.wake(keeper);
        }
    }

    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        self.keeper.register(cx.waker());
        if self.is_set.swap(false, Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }
}
