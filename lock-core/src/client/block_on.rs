//! Blocks a thread on a future that needs no runtime.
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::task::{self, coop, yield_now};

use crate::{Error, ErrorKind, Result};

/// Polls `future` on this thread until it completes.
///
/// # Errors
///
/// `Unsupported` in async code, without polling the future.
pub fn block_on<T>(future: impl Future<Output = T>) -> Result<T> {
    if !may_block() {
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

/// Returns whether this thread may block, which it may outside a runtime, in `spawn_blocking` and in `block_in_place`.
/// tokio has no API that reports this, so this function combines several indirect checks.
fn may_block() -> bool {
    let Ok(runtime) = Handle::try_current() else { return true };
    // The thread is in the context of a current-thread runtime but not in a task, as under `Runtime::enter`. It may be
    // the only thread that could drive the runtime, so it must not block.
    if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread && task::try_id().is_none() {
        return false;
    }
    !has_task_budget() && !is_on_scheduler() && tokio_permits_blocking()
}

/// Applies tokio's own check, which is exact but reports async code by panicking.
///
/// Because of that panic, this check comes last. It catches the async code that has neither a task budget nor a
/// scheduler. Such code runs in the `block_on` of a multi-thread runtime, either inside `unconstrained` or in the same
/// poll as a `block_in_place`.
fn tokio_permits_blocking() -> bool {
    let (_, closed) = oneshot::channel::<()>();
    cfg!(panic = "abort") || catch_unwind(AssertUnwindSafe(|| closed.blocking_recv())).is_ok()
}

/// Returns whether tokio's cooperative scheduling budget limits this thread. The budget is a `u8`, so 256 steps use it
/// up if there is one. The budget is restored afterwards.
fn has_task_budget() -> bool {
    let mut context = Context::from_waker(Waker::noop());
    let _restore_on_drop = coop::poll_proceed(&mut context);
    for _ in 0..=u8::MAX {
        match coop::poll_proceed(&mut context) {
            Poll::Ready(unit) => unit.made_progress(),
            Poll::Pending => return true,
        }
    }
    false
}

/// Returns whether this thread runs a tokio scheduler. A scheduler defers the wakeup of a task that yields, whereas
/// without a scheduler `yield_now` wakes the task immediately.
fn is_on_scheduler() -> bool {
    let signal = Signal::new();
    let waker = Waker::from(Arc::clone(&signal));
    let _ = pin!(yield_now()).poll(&mut Context::from_waker(&waker));
    let was_woken_immediately = signal.take();
    !was_woken_immediately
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

    /// Clears the signal, and returns whether it was set.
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
