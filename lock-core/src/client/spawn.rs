//! Runs a body under a lock, in a task that outlives its caller.
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::{mem, thread};

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::{Instrument, Span};

use super::block_on;
use super::run::until_lost;
use super::spans::HoldSpan;
use crate::base::is_runtime_shutting_down;
use crate::keeper::is_client_thread;
use crate::{Error, ErrorKind, Lease, LockGuard, LossReason, Release, Result};

/// The outcome of a body that has returned, from [`LockGuard::spawn`].
#[derive(Debug)]
#[must_use = "the body's value may be an error"]
#[non_exhaustive]
pub struct Finished<T> {
    /// What the body has returned.
    pub value: T,
    /// Set if the lock was lost, but the body returned before the loss could stop it. Another client may have held the
    /// lock during the body. The body has run to its end, so a retry would repeat its effects.
    ///
    /// The release can reveal such a loss, and cannot tell whether it happened during the body or just after it.
    pub loss: Option<LossReason>,
}

impl LockGuard {
    /// Runs `body` in a task, and releases the lock when the body returns. **Use this in a request handler**, and
    /// wherever else a future can be dropped.
    ///
    /// The body runs to its end even if the caller is dropped, so the lock is not released while the body waits for its
    /// commit. Only a loss of the lock stops the body, by dropping its future. A disconnect or a timeout of the caller
    /// does not, so set [`max_hold`](crate::Lock::max_hold) to limit a body that hangs. Before the process exits, wait
    /// for the bodies with [`LockClient::drain`](crate::LockClient::drain).
    ///
    /// Commit inside the body. After a loss, a request that the body has already sent can still arrive, and only a
    /// fence or an idempotency key protects against it. Dropping the body does not stop tasks that it has spawned.
    ///
    /// The task starts immediately, on the current tokio runtime, or on a new thread if there is none. It never runs on
    /// a client's dedicated thread. It inherits the current `tracing` span, but no task-local values. The closure may
    /// borrow, but the future that it returns may not.
    ///
    /// The body's value is returned once the release has a response, and so not before
    /// [`min_hold`](crate::Lock::min_hold). A failed release is no error: the client logs it and retries. If the
    /// runtime shuts down during the body, the lock is not released, and expires after its TTL.
    ///
    /// # Errors
    ///
    /// A body that has returned is never an error: see [`Finished::loss`].
    ///
    /// - [`Lost`](ErrorKind::Lost) if the body was stopped, or did not start because the lease had ended. Its outcome
    ///   is unknown, as after a `COMMIT` without a response. If the runtime has dropped the body, the reason is
    ///   [`Abandoned`](LossReason::Abandoned).
    /// - [`Unexpected`](ErrorKind::Unexpected) if no thread can be started.
    ///
    /// # Panics
    ///
    /// If the body panics, the lock is released, and the panic resumes in the returned future. This method calls the
    /// closure, so a panic there unwinds from it.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future discards the body's value, and has no other effect.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// # async fn charge(_: lock_core::FencingToken) -> std::io::Result<u64> { Ok(1) }
    /// let guard = locks.lock("orders/4711").max_hold(Duration::from_secs(30)).acquire().await?;
    /// let done = guard.spawn(|lease| charge(lease.token())).await?;
    /// let receipt = done.value?;
    /// if let Some(reason) = done.loss {
    ///     eprintln!("check receipt {receipt}, since its lock was lost: {reason}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn spawn<F, B, T>(self, body: F) -> impl Future<Output = Result<Finished<T>>> + Send + 'static
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = T> + Send + 'static,
        T: Send + 'static,
    {
        let lease = self.lease();
        spawn_under(vec![self], || body(lease))
    }
}

/// Starts a task that runs `body` while all `guards` are held, and then releases them.
pub(crate) fn spawn_under<B, T>(
    guards: Vec<LockGuard>,
    body: impl FnOnce() -> B,
) -> impl Future<Output = Result<Finished<T>>> + Send + 'static
where
    B: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    let leases = Vec::from_iter(guards.iter().map(LockGuard::lease));
    let (sender, receiver) = oneshot::channel();
    let hold = HoldSpan::open(&guards);
    let started = check_held(&guards).and_then(|()| {
        let body = hold.span.in_scope(body);
        let in_use = InUse(guards);
        start_task(hold.span.clone().or_current(), async move {
            let run_and_drop = async { until_lost(&in_use.0, pin!(body)).await };
            // `until_lost` catches a panic in a poll of the body. This also catches one in its destructor.
            let caught = AssertUnwindSafe(run_and_drop).catch_unwind().await;
            let output = caught.unwrap_or_else(|panic| Ok(Err(panic)));
            // The caller waits for the releases itself, so that it gets the value even if this runtime shuts down now.
            let releases = in_use.release().shared();
            let _ = sender.send((output, releases.clone()));
            // The span ends with the releases, whenever the caller polls its future.
            releases.await;
            drop(hold);
        })
    });
    async move {
        started?;
        let Ok((output, releases)) = receiver.await else {
            let name = leases[0].name();
            let message = format!("the work under lock {name:?} was stopped: its runtime was shut down");
            return Err(Error::lost(Some(LossReason::Abandoned), message));
        };
        let output = output?;
        // Ignore the results: a failed release is logged and retried in the background.
        releases.await;
        let value = output.unwrap_or_else(|panic| resume_unwind(panic));
        Ok(Finished { value, loss: leases.iter().find_map(|lease| lease.known_loss()) })
    }
}

/// Fails if a lock was lost or has been released. No loss would stop a body under a released lock.
fn check_held(guards: &[LockGuard]) -> Result<()> {
    match guards.iter().find(|guard| !guard.is_held()) {
        Some(guard) => Err(guard.ended_error().in_context("the work was not started")),
        None => Ok(()),
    }
}

fn start_task(span: Span, task: impl Future<Output = ()> + Send + 'static) -> Result<()> {
    let task = task.instrument(span);
    if !is_client_thread()
        && let Ok(runtime) = Handle::try_current()
    {
        runtime.spawn(task);
        return Ok(());
    }
    // `block_on` cannot fail on a new thread.
    match thread::Builder::new().name("lock-body".to_owned()).spawn(|| block_on(task)) {
        Ok(_) => Ok(()),
        Err(error) => {
            let message = format!("the work was not started: cannot start a thread: {error}");
            Err(Error::new(ErrorKind::Unexpected, message).with_source(error))
        }
    }
}

/// The guards of a body that has not ended. A runtime that shuts down drops them while a request of the body may be in
/// flight, so they are left to expire instead of being released.
struct InUse(Vec<LockGuard>);

impl InUse {
    /// Starts the releases after the body has ended, and returns a future for their results.
    ///
    /// It releases nothing while the runtime is shutting down. The body may then have ended only because the task of
    /// its database connection was cancelled first, with the commit still in flight.
    fn release(mut self) -> impl Future<Output = Vec<Result<Release>>> + Send {
        let guards = if is_runtime_shutting_down() { Vec::new() } else { mem::take(&mut self.0) };
        LockGuard::release_all(&guards)
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.0.drain(..).for_each(LockGuard::let_expire);
    }
}
