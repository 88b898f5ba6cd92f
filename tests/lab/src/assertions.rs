use std::panic::Location;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Error, Finding, Grant};
use tokio::time::timeout;

/// The timeout of [`soon`]: 60 s. A working service responds well within that time, even on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The TTL of a lock that does not set one: 30 s.
pub const USUAL_TTL: Duration = Duration::from_secs(30);

/// Acquires a free lock, and stores the grant's `token` and `place` in `claim`, as a client would.
///
/// # Panics
///
/// Panics if the lock is contended or the call fails.
pub async fn acquires(backend: &dyn Backend, claim: &mut Claim) -> Grant {
    match backend.try_acquire(claim).await.expect("try_acquire failed") {
        Attempt::Granted(grant) => {
            claim.token = Some(grant.token);
            claim.place.clone_from(&grant.place);
            grant
        }
        Attempt::Contended(contention) => panic!("expected a grant for {claim:?}, got {contention:?}"),
    }
}

/// Asserts that an attempt to acquire a held lock is refused. Stores the response's `place` in `claim`, as a client
/// would.
///
/// # Panics
///
/// Panics if the lock is granted or the call fails.
pub async fn is_refused(backend: &dyn Backend, claim: &mut Claim) {
    match backend.try_acquire(claim).await.expect("try_acquire failed") {
        Attempt::Contended(contention) => claim.place = contention.place,
        Attempt::Granted(grant) => panic!("expected a refusal for {claim:?}, got {grant:?}"),
    }
}

/// Returns the error of the first preflight finding that makes the service unsafe to use, if there is one.
pub fn refusal(findings: Vec<Finding>) -> Option<Error> {
    findings.into_iter().find_map(Finding::into_error)
}

/// Awaits a future with a timeout.
///
/// # Panics
///
/// Panics if the future does not complete within [`PATIENCE`].
#[track_caller]
pub fn soon<T>(what: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move { timeout(PATIENCE, what).await.unwrap_or_else(|_| panic!("{caller}: timed out after {PATIENCE:?}")) }
}
