//! Blocks a thread on a future that needs no runtime.
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use tokio::runtime::Handle;
use tokio::task::{coop, yield_now};

use crate::{Error, ErrorKind, Result};

/// Polls `future` on this thread until it completes. Unlike tokio's `block_on`, it never panics.
///
/// # Errors
///
/// `Unsupported` in async code, without polling the future.
pub fn block_on<T>(future: impl Future<Output = T>) -> Result<T> {
    // tokio has no query for this. `spawn_blocking` and `block_in_place` lift the budget and leave the scheduler, and
    // `coop::unconstrained` does only the former. The main thread of a multi-thread runtime has only a budget.
    if Handle::try_current().is_ok() && (has_task_budget() || is_on_scheduler()) {
        let message = "cannot block in async code: await the async method, or use spawn_blocking or block_in_place";
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    let signal = Signal::new();
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Ok(value);
        }
        while !signal.take() {
            thread::park();
        }
    }
}

/// Returns whether the cooperative scheduling budget, a `u8`, can be used up. It leaves the budget unchanged.
fn has_task_budget() -> bool {
    let mut context = Context::from_waker(Waker::noop());
    let _restore_on_drop = coop::poll_proceed(&mut context);
    (0..=u8::MAX).any(|_| coop::poll_proceed(&mut context).map(|unit| unit.made_progress()).is_pending())
}

/// Returns whether this thread runs a scheduler, which defers the wakeup of a task that yields.
fn is_on_scheduler() -> bool {
    let signal = Signal::new();
    let _ = pin!(yield_now()).poll(&mut Context::from_waker(&Waker::from(Arc::clone(&signal))));
    !signal.take()
}

/// A waker that unparks the thread that created it.
struct Signal {
    thread: Thread,
    is_set: AtomicBool,
}

impl Signal {
    fn new() -> Arc<Self> {
        Arc::new(Self { thread: thread::current(), is_set: AtomicBool::new(false) })
    }

    fn take(&self) -> bool {
        self.is_set.swap(false, Ordering::Acquire)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.thread.unpark();
    }
}
