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

/// Returns whether this is outside a runtime, in `spawn_blocking` or in `block_in_place`. tokio has no query for that.
fn may_block() -> bool {
    let Ok(runtime) = Handle::try_current() else { return true };
    // Under `Runtime::enter`, this may be the only thread that could drive the runtime.
    if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread && task::try_id().is_none() {
        return false;
    }
    !has_task_budget() && !is_on_scheduler() && tokio_permits_blocking()
}

/// Applies tokio's own check, which is exact but panics. It comes last, for async code that has neither a budget nor a
/// scheduler: the `block_on` of a multi-thread runtime, in `unconstrained` or in the same poll as a `block_in_place`.
fn tokio_permits_blocking() -> bool {
    let (_, closed) = oneshot::channel::<()>();
    cfg!(panic = "abort") || catch_unwind(AssertUnwindSafe(|| closed.blocking_recv())).is_ok()
}

/// Returns whether the cooperative scheduling budget, a `u8`, can be used up. It leaves the budget unchanged.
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

/// Returns whether this thread runs a scheduler, which defers the wakeup of a task that yields.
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
