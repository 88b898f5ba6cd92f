use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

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
        // This must be a swap, and not a store. After two concurrent calls, the keeper must see the changes that both
        // callers made, and a store would guarantee that only for the later caller.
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
