//! Runs the [takeover protocol](crate::takeover) on locks that have been granted, before their caller gets them.
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::sync::oneshot;

use super::{Attempts, gone};
use crate::base::{Backoff, jitter};
use crate::takeover::mark::{self, Mark};
use crate::takeover::successor::{Requests, Successor};
use crate::{BootTime, Error, ErrorKind, Lease, Lock, LockGuard, Result};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Acquires `lock` with `reserve`, and then runs the takeover if the client has a takeover delay. If the grant is lost
/// during the takeover and the caller's wait has not ended, this acquires the lock again.
pub(crate) async fn with_takeover<F: Future<Output = Result<Option<LockGuard>>>>(
    lock: &Lock,
    attempts: Attempts,
    reserve: impl Fn(&Lock) -> F,
) -> Result<Option<LockGuard>> {
    if lock.client.capabilities().takeover_delay.is_none() {
        return reserve(lock).await;
    }
    let mut lock = lock.clone();
    loop {
        let Some(guard) = reserve(&lock).await? else { return Ok(None) };
        match take_over(slice::from_ref(&lock), vec![guard], attempts).await {
            Err(error) if error.kind() == ErrorKind::Lost => lock.options.follows_response = true,
            result => return result.map(|mut guards| guards.pop()),
        }
    }
}

/// Runs the takeover for `locks`, and returns their `guards` once no earlier holder can still have a lease. The delays
/// of all locks run concurrently.
///
/// If a grant is lost meanwhile, the error is `Lost` while the caller still has time to start again, and `Unavailable`
/// after the caller's deadline.
///
/// If the future is dropped, the takeover is completed in the background, and the locks are then released. Otherwise
/// callers that always give up early would never wait out the delay for an open mark (a mark that shows that the
/// previous holder did not release the lock).
pub(crate) async fn take_over(locks: &[Lock], guards: Vec<LockGuard>, attempts: Attempts) -> Result<Vec<LockGuard>> {
    let client = &locks[0].client;
    let Some(delay) = client.capabilities().takeover_delay else { return Ok(guards) };
    let deadline = if let Attempts::Until(deadline) = attempts { deadline } else { client.context().clock.now() };
    let mut granted = Vec::with_capacity(locks.len());
    for (lock, guard) in locks.iter().zip(guards) {
        granted.push(GrantedLock { lock: lock.clone(), guard, deadline });
    }
    let (reply, result) = oneshot::channel();
    client.inner.background.spawn(Box::pin(async move {
        let _ = reply.send(complete(granted, delay).await);
    }))?;
    match result.await.unwrap_or_else(|_| Err(gone())) {
        Err(error) if error.kind() == ErrorKind::Lost && client.context().clock.now() >= deadline => {
            client.context().check_open()?;
            Err(Error::new(ErrorKind::Unavailable, format!("the takeover was interrupted: {error}")))
        }
        result => result,
    }
}

/// Waits for the previous holders of all `locks`, opens their marks, and applies each lock's hold options.
async fn complete(locks: Vec<GrantedLock>, delay: Duration) -> Result<Vec<LockGuard>> {
    let client = &locks[0].lock.client;
    let successor = Successor { delay, clock: &client.context().clock, listener: client.inner.takeover_listener };
    let seen = try_join_all(locks.iter().map(|lock| successor.wait_for_predecessor(lock))).await?;
    // Use `join_all` and not `try_join_all`: if one failure cancelled the other calls, they would leave their marks
    // open.
    let opened = join_all(locks.iter().zip(seen).map(|(lock, seen)| successor.open_mark(lock, seen))).await;
    for result in opened {
        result?;
    }
    join_all(locks.iter().map(|granted| granted.guard.set_hold_options(granted.lock.options.hold))).await;
    Ok(locks.into_iter().map(|granted| granted.guard).collect())
}

/// A lock that its caller may not use yet.
struct GrantedLock {
    lock: Lock,
    guard: LockGuard,
    /// The end of the caller's wait.
    deadline: BootTime,
}

impl GrantedLock {
    /// Retries `request` after retryable errors, until the caller's deadline or the loss of the lease. With
    /// `retries_short_lived_errors`, the retries continue for at least the client's retry period, even past the
    /// deadline.
    async fn retry<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let context = self.lock.client.context();
        let clock = &context.clock;
        let mut retries_until = self.deadline;
        if self.lock.options.retries_short_lived_errors {
            retries_until = retries_until.max(clock.now() + context.service.timeouts.retry_period());
        }
        let mut backoff = BACKOFF;
        loop {
            let error = match request().await {
                Err(error) if error.is_retryable() => error,
                response => return response,
            };
            let own_delay = jitter(backoff.advance(), fastrand::f32());
            let retry_at = clock.now() + error.retry_delay(own_delay).max(own_delay);
            tokio::select! {
                biased;
                _ = self.guard.lost() => return Err(self.guard.ended_error()),
                () = clock.sleep_until(retry_at.min(retries_until)) => {}
            }
            if retry_at >= retries_until {
                return Err(error);
            }
        }
    }
}

impl Requests for GrantedLock {
    fn lease(&self) -> Arc<Lease> {
        self.guard.lease()
    }

    async fn raise_mark(&self, to: Mark) -> Result<Mark> {
        let name = mark::name_for(self.guard.name())?;
        let raised = self.retry(|| self.lock.client.raise_watermark(&name, to.0)).await;
        let lock_name = self.guard.name();
        raised.map(Mark).map_err(|error| error.in_context(format_args!("the takeover mark of lock {lock_name:?}")))
    }

    async fn confirm(&self) -> Result<()> {
        self.retry(|| self.guard.confirm()).await
    }
}
