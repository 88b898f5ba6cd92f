//! Acquires the locks of a set in order, on the client's runtime.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::base::jitter;
use crate::client::{Attempts, take_over};
use crate::{Error, ErrorKind, Lock, LockGuard, Result};

/// The backoff before the set starts again after a loss. It prevents a busy loop if one lease keeps ending before the
/// other locks are granted.
const RESTART_BACKOFF: Duration = Duration::from_millis(100);

/// How the acquisition of a set ends, unless it fails.
pub(super) enum Outcome<T> {
    Acquired(T),
    /// An acquisition without a wait has found this lock held.
    Refused(Box<Lock>),
}

/// Reserves all `locks`, which are sorted by name, or none of them.
pub(super) async fn acquire(mut locks: Vec<Lock>, attempts: Attempts) -> Result<Outcome<Vec<LockGuard>>> {
    let context = Arc::clone(locks[0].client.context());
    let clock = &context.clock;
    // Each lock but the first is requested just after the grant of the previous one, so the service is known to
    // respond.
    for lock in &mut locks[1..] {
        lock.options.follows_response = true;
    }
    loop {
        let mut guards = Vec::new();
        let failure = match collect(&locks, attempts, &mut guards).await {
            Ok(Outcome::Acquired(())) => match take_over(&locks, std::mem::take(&mut guards), attempts).await {
                Ok(guards) => return Ok(Outcome::Acquired(guards)),
                Err(error) => Err(error),
            },
            Ok(Outcome::Refused(lock)) => Ok(Outcome::Refused(lock)),
            Err(error) => Err(error),
        };
        // Waits briefly for the releases, so that a retry does not find its own locks still held.
        tokio::select! {
            biased;
            _ = LockGuard::release_all(&guards) => {}
            () = clock.sleep_until(clock.now() + context.service.overdue()) => {}
        }
        match (failure, attempts) {
            (Err(error), Attempts::Until(deadline)) if error.kind() == ErrorKind::Lost => {
                let backoff = jitter(RESTART_BACKOFF, fastrand::f32());
                clock.sleep_until(deadline.min(clock.now() + backoff)).await;
                if clock.now() >= deadline {
                    return Err(Error::new(ErrorKind::Timeout, format!("locks not granted in time: {error}")));
                }
                locks[0].options.follows_response = true;
            }
            (failure, _) => return failure,
        }
    }
}

/// Reserves the locks in order, and pushes their guards onto `guards`. Stops with `Refused` if a lock is refused, and
/// fails with `Lost` if a lock that was already reserved is lost.
async fn collect(locks: &[Lock], attempts: Attempts, guards: &mut Vec<LockGuard>) -> Result<Outcome<()>> {
    let mut losses = FuturesUnordered::new();
    for lock in locks {
        let guard = tokio::select! {
            biased;
            // After the loop, `check_not_lost` turns this loss into the error.
            Some(_) = losses.next() => break,
            guard = lock.reserve(attempts) => guard?,
        };
        let Some(guard) = guard else { return Ok(Outcome::Refused(Box::new(lock.clone()))) };
        losses.push(guard.lost());
        guards.push(guard);
    }
    guards.iter().try_for_each(LockGuard::check_not_lost)?;
    Ok(Outcome::Acquired(()))
}
