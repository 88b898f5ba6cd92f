//! A value whose changes tasks can wait for.
use std::sync::Mutex;

use tokio::sync::Notify;
use tokio::task::coop::cooperative;

use crate::base::lock;

/// Replaces tokio's `watch`, which wakes its receivers in a random order that the simulation cannot seed.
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
                // It receives each notification from its creation, so a change after the check is not missed.
                let changed = self.changed.notified();
                if condition(&lock(&self.value)) {
                    return;
                }
                changed.await;
            }
        };
        // A loop in which the condition always holds must still yield to other tasks.
        cooperative(wait).await;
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

    /// Runs the future that `start` returns, unless the value is set before it completes.
    pub(crate) async fn unless_set<B: Future>(&self, start: impl FnOnce() -> B) -> Option<B::Output> {
        tokio::select! {
            biased;
            () = self.wait_until_set() => None,
            output = async { start().await } => Some(output),
        }
    }
}
