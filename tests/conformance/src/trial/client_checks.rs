use std::fmt::Debug;
use std::panic::Location;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use lock_core::{Error, ErrorKind, Lease, Lock, LockGuard, LossReason, Release, Result};
use tokio::time::Instant;

use crate::suite::failure::{CallSite, Evidence, bail, fail, fail_with_error, is_expiry, too_slow};

/// An answer that takes longer is late: a tenth of the time that a client gives a call by default.
pub(crate) const OVERDUE: Duration = Duration::from_millis(500);

/// The verbs of cases on the client, as [`Contender`](crate::Contender) has those of cases on the trait: each makes one call
/// and fails the case unless it ends as the verb says.
pub(crate) trait LockChecks {
    /// Gets the lock, within the time that the lock is set to wait.
    fn acquires(&self) -> impl Future<Output = LockGuard> + Send;

    /// Gets the lock, within the time that the lock is set to wait, and gives it back.
    fn acquires_and_releases(&self) -> impl Future<Output = ()> + Send;

    /// Tries, and is told that somebody else has the lock.
    fn is_refused(&self) -> impl Future<Output = ()> + Send;

    /// Waits for this long, and is told that the time is over. A service that gave no answer in that time proves
    /// nothing.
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
                other => wrong(at, "None from try_acquire", &other),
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
                other => wrong(at, "a timeout from acquire", &other),
            }
        }
    }
}

/// The verbs of a guard.
pub(crate) trait GuardChecks {
    /// Looks, and holds the lock. A lease that ran out proves nothing, unless it does so with any ttl.
    fn still_holds(&self);

    /// Holds the lock still, and a try of somebody else is refused.
    fn excludes(&self, rival: &Lock) -> impl Future<Output = ()> + Send;

    /// Extends the lease to `ttl`. A service that gave no answer in time proves nothing.
    fn extends_to(&self, ttl: Duration) -> impl Future<Output = ()> + Send;

    /// Releases, and is told that this ended its grant.
    fn releases(&self) -> impl Future<Output = ()> + Send;

    /// Releases, and is told that it held nothing.
    fn release_reports_not_held(&self) -> impl Future<Output = ()> + Send;

    /// Extends, and is told that the lock is lost.
    fn extend_reports_lost(&self) -> impl Future<Output = ()> + Send;
}

impl GuardChecks for LockGuard {
    #[track_caller]
    fn still_holds(&self) {
        ensure_held(&self.lease());
    }

    #[track_caller]
    fn excludes(&self, rival: &Lock) -> impl Future<Output = ()> + Send {
        let (at, rival) = (Location::caller(), rival.clone());
        async move {
            let tried = rival.try_acquire().await;
            self.still_holds();
            if !matches!(tried, Ok(None)) {
                wrong(at, "None from try_acquire on a held lock", &tried);
            }
        }
    }

    #[track_caller]
    fn extends_to(&self, ttl: Duration) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.extend(ttl).await {
                Ok(()) => {}
                Err(error) if loss(&self.lease()) == Some(LossReason::Expired) => too_slow(error),
                failed => wrong(at, "extend to succeed", &failed),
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
                other => wrong(at, "NotHeld from release after the lease ended", &other),
            }
        }
    }

    #[track_caller]
    fn extend_reports_lost(&self) -> impl Future<Output = ()> + Send {
        let at = Location::caller();
        async move {
            match self.extend(self.ttl()).await {
                Err(error) if error.kind() == ErrorKind::Lost => {}
                other => wrong(at, "Lost from extend after the lease ended", &other),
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
        // The lease was over before anybody came to take it.
        Err(error) if is_expiry(error.kind(), &error.to_string()) => too_slow(error),
        failed => wrong(at, "a guard from acquire", &failed),
    }
}

/// Returns why the lease is lost, if it is.
fn loss(lease: &Arc<Lease>) -> Option<LossReason> {
    match pin!(lease.lost()).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reason) => Some(reason),
        Poll::Pending => None,
    }
}

/// Ends the case if the lease is lost. Only an expiry is retried, since a slow machine causes no other loss.
#[track_caller]
pub(crate) fn ensure_held(lease: &Arc<Lease>) {
    if lease.is_held() {
        return;
    }
    match loss(lease) {
        Some(LossReason::Expired) => too_slow(format_args!("a lease expired: {lease:?}")),
        Some(reason) => bail!("a lock was lost although it was being extended: {reason}: {lease:?}"),
        None => bail!("a lock was released unexpectedly: {lease:?}"),
    }
}

async fn releases(guard: &LockGuard, at: CallSite) {
    let (begin, left) = (Instant::now(), guard.remaining());
    let was_slow = || !left.is_zero() && begin.elapsed() >= left.min(OVERDUE);
    match guard.release().await {
        Ok(Release::Released) => {}
        // A slow release may have been resent, and its second copy finds no grant.
        Ok(Release::NotHeld) if loss(&guard.lease()) == Some(LossReason::Expired) || was_slow() => {
            too_slow("a lease expired before its release, or the release was slow")
        }
        other => wrong(at, "Released from release of a held lock", &other),
    }
}

/// What a case expects of any other call.
pub(crate) trait ResultChecks<T> {
    /// It succeeds.
    fn succeeds(self) -> T;

    /// It fails with this kind of error.
    fn fails_with(self, kind: ErrorKind) -> Error;
}

impl<T: Debug> ResultChecks<T> for Result<T> {
    #[track_caller]
    fn succeeds(self) -> T {
        match self {
            Ok(value) => value,
            failed @ Err(_) => wrong(Location::caller(), "success", &failed),
        }
    }

    #[track_caller]
    fn fails_with(self, kind: ErrorKind) -> Error {
        match self {
            Err(error) if error.kind() == kind => error,
            other => wrong(Location::caller(), &format!("an error of kind {kind:?}"), &other),
        }
    }
}

fn wrong<T: Debug>(at: CallSite, expected: &str, came: &Result<T>) -> ! {
    match came {
        Ok(value) => fail(at, Evidence::Answer, format!("expected {expected}, got {value:?}")),
        Err(error) => {
            fail_with_error(error.kind(), at, format!("expected {expected}, got error {:?}: {error}", error.kind()))
        }
    }
}
