//! Checked calls for the cases that use a `LockClient`. Each fails the case unless it gets the expected result.
use std::fmt::Debug;
use std::panic::Location;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Lease, Lock, LockGuard, LossReason, Release, Result};
use tokio::time::Instant;

use crate::suite::failure::{CallSite, Evidence, bail, fail, fail_with_error, is_expiry, too_slow};

/// A response that takes longer than this counts as slow. The value is a tenth of a client's default operation timeout.
pub(crate) const SLOW_RESPONSE: Duration = Duration::from_millis(500);

/// Checked calls on a lock, like those that [`Contender`](crate::Contender) makes on a backend.
pub(crate) trait LockChecks {
    /// Acquires the lock within its wait timeout.
    fn acquires(&self) -> impl Future<Output = LockGuard> + Send;

    /// Acquires the lock within its wait timeout, and releases it.
    fn acquires_and_releases(&self) -> impl Future<Output = ()> + Send;

    /// Calls `try_acquire`, and expects a refusal.
    fn is_refused(&self) -> impl Future<Output = ()> + Send;

    /// Calls `acquire` with the wait timeout `wait`, and expects a `Timeout` error. If the service is unresponsive, the
    /// case is retried.
    fn times_out_after(&self, wait: Duration) -> impl Future<Output = ()> + Send;
}

impl LockChecks for Lock {
    #[track_caller]
    fn acquires(&self) -> impl Future<Output = LockGuard> + Send {
        acquires(self, Location::caller())
    }

    #[track_caller]
    fn acquires_and_releases(&self) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move { releases(&acquires(self, at).await, at).await }
    }

    #[track_caller]
    fn is_refused(&self) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.try_acquire().await {
                Ok(None) => {}
                other => fail_unexpected(at, "None from try_acquire", &other),
            }
        }
    }

    #[track_caller]
    fn times_out_after(&self, wait: Duration) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        let lock = self.clone().wait(wait);
        async move {
            match lock.acquire().await {
                Err(error) if error.kind() == ErrorKind::Timeout => {}
                other => fail_unexpected(at, "a timeout from acquire", &other),
            }
        }
    }
}

/// Checked calls on a guard.
pub(crate) trait GuardChecks {
    /// Checks that the lock is held. If the lease has expired, the case is retried with a longer TTL.
    fn still_holds(&self);

    /// Checks that the lock is still held, and that `rival` is refused.
    fn excludes(&self, rival: &Lock) -> impl Future<Output = ()> + Send;

    /// Extends the lease to `ttl`. If the service did not respond in time, the case is retried.
    fn extends_to(&self, ttl: Duration) -> impl Future<Output = ()> + Send;

    /// Releases the lock, and expects `Released`.
    fn releases(&self) -> impl Future<Output = ()> + Send;

    /// Releases the lock, and expects `NotHeld`.
    fn release_reports_not_held(&self) -> impl Future<Output = ()> + Send;

    /// Extends the lease, and expects a `Lost` error.
    fn extend_reports_lost(&self) -> impl Future<Output = ()> + Send;
}

impl GuardChecks for LockGuard {
    #[track_caller]
    fn still_holds(&self) {
        ensure_held(&self.lease());
    }

    #[track_caller]
    fn excludes(&self, rival: &Lock) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        let rival = rival.clone();
        async move {
            let result = rival.try_acquire().await;
            self.still_holds();
            if !matches!(result, Ok(None)) {
                fail_unexpected(at, "None from try_acquire on a held lock", &result);
            }
        }
    }

    #[track_caller]
    fn extends_to(&self, ttl: Duration) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.extend(ttl).await {
                Ok(()) => {}
                Err(error) if loss_reason(&self.lease()) == Some(LossReason::Expired) => too_slow(error),
                failed => fail_unexpected(at, "extend to succeed", &failed),
            }
        }
    }

    #[track_caller]
    fn releases(&self) -> impl Future<Output = ()> + Send {
        releases(self, Location::caller())
    }

    #[track_caller]
    fn release_reports_not_held(&self) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.release().await {
                Ok(Release::NotHeld) => {}
                other => fail_unexpected(at, "NotHeld from release after the lease ended", &other),
            }
        }
    }

    #[track_caller]
    fn extend_reports_lost(&self) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.extend(self.ttl()).await {
                Err(error) if error.kind() == ErrorKind::Lost => {}
                other => fail_unexpected(at, "Lost from extend after the lease ended", &other),
            }
        }
    }
}

async fn acquires(lock: &Lock, at: CallSite) -> LockGuard {
    match lock.acquire().await {
        Ok(guard) => guard,
        Err(error) if error.kind() == ErrorKind::Timeout => {
            fail(at, Evidence::Silence, format!("expected a guard from acquire, got a timeout: {error}"))
        }
        // The lease expired before the caller received the guard.
        Err(error) if is_expiry(&error) => too_slow(error),
        failed => fail_unexpected(at, "a guard from acquire", &failed),
    }
}

/// Returns why the lease is lost, if it is.
pub(crate) fn loss_reason(lease: &Arc<Lease>) -> Option<LossReason> {
    match pin!(lease.lost()).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reason) => Some(reason),
        Poll::Pending => None,
    }
}

/// Ends the case if the lease is no longer held. The case is retried only if the lease expired, since a slow machine
/// cannot cause any other kind of loss.
#[track_caller]
pub(crate) fn ensure_held(lease: &Arc<Lease>) {
    if lease.is_held() {
        return;
    }
    match loss_reason(lease) {
        Some(LossReason::Expired) => too_slow(format_args!("a lease expired: {lease:?}")),
        Some(reason) => bail!("a lock was lost although it was being extended: {reason}: {lease:?}"),
        None => bail!("a lock was released unexpectedly: {lease:?}"),
    }
}

async fn releases(guard: &LockGuard, at: CallSite) {
    let start = Instant::now();
    let remaining = guard.remaining();
    let was_slow = || !remaining.is_zero() && start.elapsed() >= remaining.min(SLOW_RESPONSE);
    match guard.release().await {
        Ok(Release::Released) => {}
        // A slow machine can explain `NotHeld` in two ways. The lease may have expired. Or the release was slow enough
        // to be resent, and its second copy found no grant.
        Ok(Release::NotHeld) if loss_reason(&guard.lease()) == Some(LossReason::Expired) || was_slow() => {
            too_slow("a lease expired before its release, or the release was slow")
        }
        other => fail_unexpected(at, "Released from release of a held lock", &other),
    }
}

/// Checks on the result of any other call.
pub(crate) trait ResultChecks<T> {
    /// Returns the value, and fails the case on an error.
    fn succeeds(self) -> T;

    /// Returns the error, which must be of this kind.
    fn fails_with(self, kind: ErrorKind) -> Error;
}

impl<T: Debug> ResultChecks<T> for Result<T> {
    #[track_caller]
    fn succeeds(self) -> T {
        match self {
            Ok(value) => value,
            failed @ Err(_) => fail_unexpected(Location::caller(), "success", &failed),
        }
    }

    #[track_caller]
    fn fails_with(self, kind: ErrorKind) -> Error {
        match self {
            Err(error) if error.kind() == kind => error,
            other => fail_unexpected(Location::caller(), &format!("an error of kind {kind:?}"), &other),
        }
    }
}

pub(super) fn fail_unexpected<T: Debug>(at: CallSite, expected: &str, actual: &Result<T>) -> ! {
    match actual {
        Ok(value) => fail(at, Evidence::Answer, format!("expected {expected}, got {value:?}")),
        Err(error) => {
            fail_with_error(error.kind(), at, format!("expected {expected}, got error {:?}: {error}", error.kind()))
        }
    }
}
