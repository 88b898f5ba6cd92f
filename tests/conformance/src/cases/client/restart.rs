//! A client keeps working after its service restarts, with the guarantees that the capabilities declare.
use lock_core::{ErrorKind, Restart};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::time_scale::lock_delay;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "client_restart":
    a_waiter_gets_the_lock_even_after_a_restart needs Restart,
    a_held_lock_outlives_a_restart_as_far_as_promised needs Restart,
}

/// Field case A32: the restart closes the service's connections, and with them the waiter's watch.
async fn a_waiter_gets_the_lock_even_after_a_restart(t: &Trial) {
    let holder = t.lock().acquires().await;
    let lock = t.lock();
    // Wait for longer than a restart takes on a busy machine.
    let waiter = lock.clone().wait(t.wait_limit() * 4 + lock_delay(t.capabilities()));
    let waiting = tokio::spawn(async move { waiter.acquire().await });
    lock.is_refused().await;
    t.restart_service().await;
    t.retry_while_unavailable(|| holder.release()).await;
    match t.join_all([waiting]).await.remove(0) {
        // The waiter saw a token before the restart. If the service has lost that token, it can offer only a lower one.
        Err(error) if error.kind() == ErrorKind::TokenRegression => {
            let is_allowed = t.capabilities().restart < Restart::Tokens;
            ensure!(
                is_allowed,
                "the capabilities guarantee that tokens survive a restart, but acquire failed: {error}"
            );
        }
        acquired => {
            let guard = acquired.succeeds();
            t.retry_while_unavailable(|| guard.release()).await;
        }
    }
    t.lock().acquires_and_releases().await;
}

/// If the backend's grants survive a restart, the holder sees only a short outage. If they do not, the holder may
/// detect its loss late, but its client must keep working.
///
/// If the backend has a lock delay, no other client gets the lock before the holder's lease has expired.
async fn a_held_lock_outlives_a_restart_as_far_as_promised(t: &Trial) {
    let client = t.client();
    let rival = t.lock();
    let has_lock_delay = t.capabilities().has_lock_delay;
    let ttl = if has_lock_delay { t.long_ttl() } else { t.double_ttl() };
    let guard = t.lock_of(&client).ttl(ttl).acquires().await;
    let deadline = guard.lease().deadline();
    t.restart_service().await;
    if has_lock_delay && let Some(rival_guard) = t.retry_while_unavailable(|| rival.try_acquire()).await {
        let left = deadline.since(t.clock().now());
        ensure!(left.is_zero(), "despite the lock delay, {rival_guard:?} was granted {left:?} before a lease expired");
        rival_guard.releases().await;
    }
    if t.capabilities().restart == Restart::Everything {
        for _ in 0..6 {
            sleep(guard.ttl() / 5).await;
            guard.still_holds();
            let rival_guard = t.retry_while_unavailable(|| rival.try_acquire()).await;
            if rival_guard.is_some() {
                // The lease may have expired during the other client's attempt.
                guard.still_holds();
            }
            ensure!(
                rival_guard.is_none(),
                "grants should survive a restart, but {rival_guard:?} was granted while {guard:?} was held"
            );
        }
    }
    t.retry_while_unavailable(|| guard.release()).await;
    // Check the client with another lock. The client has seen a token of the first lock, and the service may have lost
    // that token, so acquiring the first lock again could fail with `TokenRegression`.
    client.lock(t.name_with("/other").as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
    rival.acquires_and_releases().await;
}
