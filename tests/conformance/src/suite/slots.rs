//! Limits how many cases of one suite run concurrently. Suites that run together share one pool of threads, so the size
//! of that pool does not protect a single service.
use std::sync::{Condvar, Mutex, PoisonError};

use lock_core::internal::lock;

/// A semaphore for threads.
pub(super) struct Slots {
    free: Mutex<usize>,
    released: Condvar,
}

/// Releases its slot when it is dropped.
pub(super) struct Slot<'a>(&'a Slots);

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { free: Mutex::new(count), released: Condvar::new() }
    }

    /// Blocks until a slot is free.
    pub(super) fn acquire(&self) -> Slot<'_> {
        let waited = self.released.wait_while(lock(&self.free), |free| *free == 0);
        *waited.unwrap_or_else(PoisonError::into_inner) -= 1;
        Slot(self)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        *lock(&self.0.free) += 1;
        self.0.released.notify_one();
    }
}
