//! Runs a closure under a lock.
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::{slice, thread};

use futures_util::FutureExt;
use tracing::Instrument;

use super::spans::HoldSpan;
use crate::lease::first_loss;
use crate::{Error, Lease, Lock, LockGuard, LossReason, Result};

impl Lock {
    /// Acquires the lock, runs `body`, and releases the lock. If the lock is lost, the body's future is dropped.
    ///
    /// **In code that can be cancelled, such as a request handler, use [`LockGuard::spawn`] instead.** Commit inside
    /// the body: a transaction or a future that the body returns continues after the release.
    ///
    /// If the body finishes under a valid lease, its value is returned even if the release fails. If it panics, the
    /// lock is released and the panic resumes. With [`min_hold`](Self::min_hold), the value is returned, or the panic
    /// resumes, only after that time. A loss does not stop tasks that the body has spawned.
    ///
    /// # Errors
    ///
    /// [`Lost`](crate::ErrorKind::Lost) if the lease ended before the body finished. Without `min_hold`, that includes
    /// a loss that only the release reveals. The body may have completed all the same, so check
    /// [`body_completed`](Error::body_completed) before a retry. Otherwise as for [`acquire`](Self::acquire).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the body and releases the lock in the background. **A request that the body has
    /// already sent can arrive after the release**, while the next holder is working. Only a fence or an idempotency
    /// key protects against such a request.
    ///
    /// # Examples
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> lock_core::Result<()> {
    /// # let locks = lock_core::LockClient::new(lock_core::MemoryBackend::new());
    /// let token = locks.lock("report").run(|lease| async move { lease.token() }).await?;
    /// println!("the report ran with fencing token {token}");
    /// # Ok(())
    /// # }
    /// ```
    pub fn run<F, B, T>(&self, body: F) -> impl Future<Output = Result<T>> + use<F, B, T>
    where
        F: FnOnce(Arc<Lease>) -> B,
        B: Future<Output = T>,
    {
        let acquire = self.acquire();
        let delays_release = self.options.delays_release();
        async move {
            let guard = acquire.await?;
            run_under(slice::from_ref(&guard), delays_release, || body(guard.lease())).await
        }
    }
}

/// Calls [`run_without_span`] in the span `lock.hold`.
pub(crate) async fn run_under<B: Future>(
    guards: &[LockGuard],
    delays_release: bool,
    body: impl FnOnce() -> B,
) -> Result<B::Output> {
    let hold = HoldSpan::open(guards);
    run_without_span(guards, delays_release, body).instrument(hold.span.clone()).await
}

/// Runs `body` while all `guards` are held, and then releases them. If a lock is lost before the body finishes, this
/// returns an error without releasing the guards, and the caller has to drop them.
pub(crate) async fn run_without_span<B: Future>(
    guards: &[LockGuard],
    delays_release: bool,
    body: impl FnOnce() -> B,
) -> Result<B::Output> {
    let output = {
        let body = pin!(body());
        let output = until_lost(guards, body).await?;
        // This check precedes the body's destructor, during which a loss no longer counts.
        if output.is_ok() {
            guards.iter().try_for_each(LockGuard::check_not_lost).map_err(Error::after_body)?;
        }
        output
    };
    // Ignore the results: the work is done, and a failed release is logged and retried in the background.
    LockGuard::release_all(guards).await;
    let value = output.unwrap_or_else(|panic| resume_unwind(panic));
    for guard in guards {
        // The client may have noticed a loss after the `check_not_lost` above and before the start of the release. Such
        // a loss counts only if the grant was gone, because that may have happened while the body ran. Any other kind
        // of loss happened after the body had finished.
        let was_gone_before_release = guard.loss() == Some(LossReason::Gone);
        // The release itself may also find the grant gone. That does not count if `min_hold` delayed the release, since
        // the grant may then have been lost after the end of the body.
        if was_gone_before_release || (!delays_release && guard.was_gone_at_release()) {
            return Err(guard.ended_error().after_body());
        }
    }
    Ok(value)
}

/// Polls `body`, and returns its value or its panic. Fails if one of the locks is lost first.
pub(super) async fn until_lost<B: Future>(
    guards: &[LockGuard],
    body: Pin<&mut B>,
) -> Result<thread::Result<B::Output>> {
    let mut body = AssertUnwindSafe(body).catch_unwind();
    let leases = Vec::from_iter(guards.iter().map(LockGuard::lease));
    let mut loss = pin!(first_loss(&leases));
    poll_fn(|cx| match loss.poll_unpin(cx) {
        Poll::Ready((index, _)) => Poll::Ready(Err(guards[index].ended_error())),
        Poll::Pending => body.poll_unpin(cx).map(Ok),
    })
    .await
}
