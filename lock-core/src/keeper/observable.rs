//! A value whose changes tasks can wait for.
use std::sync::Mutex;

use tokio::sync::Notify;
use tokio::task::coop::cooperative;

use crate::base::lock;

/// A substitute for tokio's `watch` channel. That channel wakes its receivers in a random order, which the simulation
/// cannot make reproducible with a seed.
#[derive(Debug, Default)]
pub(crate) struct Observable<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Observable<T> {
    /// Changes the value, and wakes the waiting tasks if `change` returns `true`.
    pub(crate) fn update(&self, change: impl FnOnce(&mut T) -> bool) {
        let should_notify = change(&mut lock(&self.value));
        if should_notify {
            self.changed.notify_waiters();
        }
    }

    pub(crate) async fn wait_for(&self, condition: impl Fn(&T) -> bool) {
        let wait = async {
            loop {
                // `changed` receives every notification from the moment that it is created. Create it before the check,
                // so that no change after the check is missed.
                let changed = self.changed.notified();
                if condition(&lock(&self.value)) {
                    return;
                }
                changed.await;
            }
        };
        // A caller may call this in a loop while the condition is always true. `cooperative` makes such a loop yield to
        // other tasks.
        cooperative(wait).await;
    }
}

#[cfg(feature = "test-util")]
impl Observable<usize> {
    pub(crate) fn get(&self) -> usize {
        *lock(&self.value)
    }
}

impl Observable<bool> {
    pub(crate) fn set(&self) {
        self.update(|is_set| !std::mem::replace(is_set, true));
    }

    pub(crate) async fn wait_until_set(&self) {
        self.wait_for(|is_set| *is_set).await;
    }

    pub(crate) fn is_set(&self) -> bool {
        *lock(&self.value)
    }

    /// Runs the future that `start` returns. Returns `None` if the value is set before that future completes.
    pub(crate) async fn unless_set<B: Future>(&self, start: impl FnOnce() -> B) -> Option<B::Output> {
        tokio::select! {
            biased;
            () = self.wait_until_set() => None,
            output = async { start().await } => Some(output),
        }
    }
}
