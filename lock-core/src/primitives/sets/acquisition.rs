//! Acquires the locks of a set in order, on the client's runtime.
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::client::{Attempts, take_over};
use crate::util::jitter;
use crate::{Error, ErrorKind, Lock, LockGuard, Result};

/// The backoff after a loss, so that a lease that ends too soon for the other locks does not cause a busy loop.
const RESTART_BACKOFF: Duration = Duration::from_millis(100);

/// The lock at which an acquisition without a wait has stopped.
pub(super) struct Refused(pub(super) Lock);

/// Reserves all `locks`, which are sorted by name, or none of them.
pub(super) async fn acquire(mut locks: Vec<Lock>, attempts: Attempts) -> Result<Result<Vec<LockGuard>, Refused>> {
    let context = Arc::clone(locks[0].client.context());
    let clock = &context.clock;
    locks[1..].iter_mut().for_each(|lock| lock.options.follows_response = true);
    loop {
        let mut guards = Vec::new();
        let failure = match collect(&locks, attempts, &mut guards).await {
            Ok(None) => match take_over(&locks, std::mem::take(&mut guards), attempts).await {
                Ok(guards) => return Ok(Ok(guards)),
                Err(error) => Err(error),
            },
            Ok(Some(refused)) => Ok(refused),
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
            (failure, _) => return failure.map(Err),
        }
    }
}

/// Adds a guard for each lock, until one is refused or an earlier one is lost.
async fn collect(locks: &[Lock], attempts: Attempts, guards: &mut Vec<LockGuard>) -> Result<Option<Refused>> {
    let mut losses = FuturesUnordered::new();
    for lock in locks {
        let guard = tokio::select! {
            biased;
            Some(_) = losses.next() => break,
            guard = lock.reserve(attempts) => guard?,
        };
        let Some(guard) = guard else { return Ok(Some(Refused(lock.clone()))) };
        losses.push(guard.lost());
        guards.push(guard);
    }
    guards.iter().try_for_each(LockGuard::check_not_lost).map(|()| None)
}
