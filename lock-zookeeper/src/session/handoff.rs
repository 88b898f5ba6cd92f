//! Lets the next waiter in a queue acquire the lock without a request, once a watch has shown that the waiter is first.
use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;

/// The claims of one session that are next in their queues, or have just become first.
#[derive(Default)]
pub(crate) struct Handoff {
    /// Each claim that is next in its queue holds a clone of this `Arc`. So the reference count shows whether the
    /// session has such a claim.
    next: Arc<()>,
    /// The `czxid` of each znode that has become first since its claim last tried to acquire the lock.
    first: Mutex<HashSet<i64>>,
}

impl Handoff {
    /// Announces that a claim is next in its queue. While the returned guard exists, heartbeats are frequent enough to
    /// grant a lease without a write.
    pub(crate) fn expect(&self) -> Arc<()> {
        Arc::clone(&self.next)
    }

    pub(super) fn is_expected(&self) -> bool {
        Arc::strong_count(&self.next) > 1
    }

    pub(crate) fn mark_first(&self, czxid: i64) {
        lock(&self.first).insert(czxid);
    }

    /// Returns whether the znode was marked as first, and removes the mark.
    pub(crate) fn take_first(&self, czxid: i64) -> bool {
        lock(&self.first).remove(&czxid)
    }
}
