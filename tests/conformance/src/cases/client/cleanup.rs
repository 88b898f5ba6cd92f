//! No matter how an acquisition ends, it leaves no state behind.
use std::time::Duration;

use lock_core::ErrorKind;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "client_clean_up":
    an_acquire_dropped_at_any_point_leaves_nothing,
    a_waiting_acquire_dropped_while_the_lock_is_released_leaves_nothing,
    a_release_given_up_still_happens,
    a_release_can_be_repeated,
    a_late_release_leaves_the_next_task_of_the_client_alone,
    a_guard_can_be_dropped_outside_any_runtime,
    many_short_holds_leave_nothing,
    closing_gives_back_what_is_held,
    closing_ends_what_waits,
    dropping_the_client_gives_back_what_is_held,
}

/// Field case A1: an acquire of a free lock is cancelled at each await point in turn. Each time, the acquire either
/// returns a guard or leaves no state behind.
async fn an_acquire_dropped_at_any_point_leaves_nothing(t: &Trial) {
    let (client, next) = (t.client(), t.client());
    for polls in 1.. {
        let name = t.name_with(polls);
        let lock = client.lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit());
        let result = cancel_after_polls(polls, lock.acquire()).await;
        let has_completed = result.is_some();
        drop(result);
        next.lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
        if has_completed {
            return;
        }
    }
}

/// Field case A1: a waiting acquire is cancelled, and the holder releases the lock at a random moment just before or
/// after that.
async fn a_waiting_acquire_dropped_while_the_lock_is_released_leaves_nothing(t: &Trial) {
    let (holder, cancelled, next) = (t.lock(), t.lock(), t.lock());
    for _ in 0..30 {
        let guard = holder.acquires().await;
        let lock = cancelled.clone();
        let cancel_after = Duration::from_micros(fastrand::u64(0..3000));
        let waiting = tokio::spawn(async move {
            // If the acquire returns a guard in time, the service must have that grant.
            if let Ok(acquired) = timeout(cancel_after, lock.acquire()).await {
                acquired.succeeds().releases().await;
            }
        });
        sleep(Duration::from_micros(fastrand::u64(0..3000))).await;
        guard.releases().await;
        t.join_all([waiting]).await;
        next.acquires_and_releases().await;
    }
}

/// Field case A9: after a cancelled release, the guard stays usable and the lock is still released.
async fn a_release_given_up_still_happens(t: &Trial) {
    let (lock, next) = (t.lock(), t.lock());
    for polls in 1..4 {
        for is_repeated in [true, false] {
            let guard = lock.acquires().await;
            let _ = cancel_after_polls(polls, guard.release()).await;
            ensure!(!guard.is_held(), "{guard:?} is still held after a release that was cancelled after {polls} polls");
            if is_repeated {
                guard.release().await.succeeds();
            }
            drop(guard);
            next.acquires_and_releases().await;
        }
    }
}

/// Field case A7: a repeated release returns `NotHeld`, and does not affect the next holder.
async fn a_release_can_be_repeated(t: &Trial) {
    let guard = t.lock().acquires().await;
    guard.releases().await;
    guard.release_reports_not_held().await;
    let successor = t.lock().acquires().await;
    guard.release_reports_not_held().await;
    guard.extend_reports_lost().await;
    drop(guard);
    t.lock().is_refused().await;
    ensure!(successor.is_held(), "the previous holder's releases made the successor lose the lock: {successor:?}");
}

/// Field case A24: an expired guard is released after its client has acquired the same lock again. The new acquisition
/// has a different owner, so the late release does not affect it.
async fn a_late_release_leaves_the_next_task_of_the_client_alone(t: &Trial) {
    let client = t.client();
    t.connect(&client, t.ttl()).await;
    let lock = t.lock_of(&client);
    let late = lock.clone().ttl(t.ttl()).auto_extend(false).acquires().await;
    t.wait_for(late.lost(), "the lease to expire").await;
    let next = lock.acquires().await;
    late.release_reports_not_held().await;
    drop(late);
    t.lock().is_refused().await;
    next.releases().await;
}

/// Field case A38: dropping a guard on a thread without a runtime does not panic, and releases the lock.
async fn a_guard_can_be_dropped_outside_any_runtime(t: &Trial) {
    let guard = t.lock().acquires().await;
    let dropped = std::thread::spawn(move || drop(guard)).join();
    ensure!(dropped.is_ok(), "dropping a guard outside a runtime panicked");
    t.lock().acquires_and_releases().await;
}

/// Field case A3: an extension that arrives after its guard's release must not prolong or recreate the grant.
async fn many_short_holds_leave_nothing(t: &Trial) {
    let client = t.client();
    let tasks = (0..8).map(|_| {
        let lock = t.lock_of(&client).ttl(t.steady_ttl());
        tokio::spawn(async move {
            for cycle in 0..25 {
                let guard = lock.acquires().await;
                if cycle % 5 == 0 {
                    drop(guard);
                } else {
                    guard.releases().await;
                }
            }
        })
    });
    t.join_all(tasks).await;
    let last = t.lock().acquires().await;
    last.releases().await;
    sleep(t.steady_ttl() / 2).await;
    let seen = t.holder().await;
    ensure!(seen.is_none(), "all guards were released, but the lock still has a holder: {seen:?}");
}

/// Closing a client releases its locks.
async fn closing_gives_back_what_is_held(t: &Trial) {
    let client = t.client();
    let lock = t.lock_of(&client);
    let guard = lock.acquires().await;
    let unreleased = client.close(t.wait_limit()).await;
    ensure!(unreleased.is_empty(), "close failed to release {unreleased:?}");
    ensure!(!guard.is_held(), "{guard:?} is held after its client was closed");
    t.lock().acquires_and_releases().await;
    lock.acquire().await.fails_with(ErrorKind::Closed);
}

/// Closing a client fails its waiters with `Closed`, not `Timeout`. The waiters of other clients keep waiting.
async fn closing_ends_what_waits(t: &Trial) {
    let client = t.client();
    let guard = t.lock().acquires().await;
    let lock = t.lock_of(&client);
    let other = t.lock();
    let waiting = [lock.clone(), lock].map(|lock| tokio::spawn(async move { lock.acquire().await }));
    let other_waiter = tokio::spawn(async move { other.acquires().await });
    sleep(t.ttl() / 4).await;
    let unreleased = client.close(t.wait_limit()).await;
    ensure!(unreleased.is_empty(), "close failed to release {unreleased:?}");
    for result in t.wait_for(t.join_all(waiting), "the pending acquires to return").await {
        result.fails_with(ErrorKind::Closed);
    }
    ensure!(guard.is_held(), "closing one client made another client lose its lock: {guard:?}");
    guard.releases().await;
    t.join_all([other_waiter]).await.remove(0).releases().await;
}

/// A guard stays held after its client is dropped. Dropping the guard as well releases the lock.
async fn dropping_the_client_gives_back_what_is_held(t: &Trial) {
    let client = t.unmanaged_client();
    let guard = t.lock_of(&client).acquires().await;
    drop(client);
    ensure!(guard.is_held(), "{guard:?} was lost when the client was dropped");
    drop(guard);
    t.lock().acquires_and_releases().await;
}
