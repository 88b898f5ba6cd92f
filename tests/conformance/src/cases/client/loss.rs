//! No matter how a lease is lost, its holder detects the loss before it does any more work under the lock.
use lock_core::{Fencing, LeaseState, LossReason};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{ensure, too_slow};
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::{GuardChecks, LockChecks};

cases! { "client_loss":
    a_holder_learns_that_the_service_forgot_it needs Evict,
    what_the_service_forgot_is_not_brought_back needs Evict,
    a_machine_that_slept_for_too_long_is_a_loss_before_any_use,
    a_machine_that_slept_for_a_moment_loses_nothing,
    a_forgotten_guard_ends_by_its_max_hold,
}

/// Field cases A5 and A35: the holder's key is deleted, and another client acquires the lock immediately.
async fn a_holder_learns_that_the_service_forgot_it(t: &Trial) {
    let guard = t.lock().ttl(t.double_ttl()).acquires().await;
    t.evict_holder().await;
    let successor = t.lock().acquires().await;
    ensure_eviction_is_detected(t, &guard).await;
    // The client's cleanup of the lost lock must not affect the successor.
    sleep(t.steady_ttl()).await;
    ensure!(guard.state() == LeaseState::Lost, "a lost lock changed state to {:?}", guard.state());
    ensure!(successor.is_held(), "the successor also lost the lock: {successor:?}");
    // The successor's token must be higher, unless the backend's fencing is weak: only some services store the last
    // token separately from the lock, so an eviction may delete that token too.
    let is_valid =
        successor.token() > guard.token() || matches!(t.capabilities().fencing, Fencing::BestEffort | Fencing::Process);
    ensure!(is_valid, "token {} is not higher than the previous token {}", successor.token(), guard.token());
    successor.releases().await;
}

/// Field case A35: an evicted lock stays free. An extension that treats a missing key as a free lock would recreate it.
async fn what_the_service_forgot_is_not_brought_back(t: &Trial) {
    let guard = t.lock().ttl(t.double_ttl()).acquires().await;
    t.evict_holder().await;
    ensure_eviction_is_detected(t, &guard).await;
    for _ in 0..5 {
        let seen = t.holder().await;
        ensure!(seen.is_none(), "the lock was evicted and not acquired again, but has a holder: {seen:?}");
        sleep(t.ttl() / 5).await;
    }
    t.lock().acquires_and_releases().await;
}

/// Checks that the guard reports the loss as `Gone` before its lease would have expired, and that the reason does not
/// change afterwards.
async fn ensure_eviction_is_detected(t: &Trial, guard: &lock_core::LockGuard) {
    let reason = t.wait_for(guard.lost(), "the loss notification").await;
    if reason == LossReason::Expired {
        too_slow("the lease expired before the next request to the service");
    }
    ensure!(reason == LossReason::Gone, "the lock was evicted, but the loss reason is {reason:?}");
    let again = cancel_after_polls(1, guard.lost()).await;
    ensure!(again == Some(reason), "the loss reason changed from {reason:?} to {again:?}");
    guard.extend_reports_lost().await;
    guard.release_reports_not_held().await;
}

/// Field cases A8 and A37: while the machine is suspended, no timer fires and no call is made. The first check after
/// the machine resumes must detect the expiry from the clock alone.
async fn a_machine_that_slept_for_too_long_is_a_loss_before_any_use(t: &Trial) {
    let lock = t.lock().ttl(t.steady_ttl());
    let guard = lock.acquires().await;
    let waiting = tokio::spawn(guard.lost());
    t.clock().jump(t.capabilities().longest_life(guard.ttl() * 2));
    ensure!(!guard.is_held(), "{guard:?} is still held after the machine was suspended for two TTLs");
    ensure!(guard.remaining().is_zero(), "a lease that expired during suspend has {:?} left", guard.remaining());
    let reason = cancel_after_polls(1, guard.lost()).await;
    ensure!(reason == Some(LossReason::Expired), "the lease expired during suspend, but the loss reason is {reason:?}");
    guard.extend_reports_lost().await;
    guard.release_reports_not_held().await;
    t.wait_for(t.join_all([waiting]), "the loss notification").await;
    lock.acquires_and_releases().await;
    t.lock().acquires_and_releases().await;
}

/// Field case A37: after a short suspend, the lease would expire before the next scheduled extension. The client must
/// therefore extend it immediately.
async fn a_machine_that_slept_for_a_moment_loses_nothing(t: &Trial) {
    let guard = t.connected_lock(t.double_ttl()).await.acquires().await;
    let rival = t.lock();
    t.clock().jump(guard.ttl() * 3 / 4);
    for _ in 0..6 {
        guard.excludes(&rival).await;
        sleep(guard.ttl() / 5).await;
    }
    guard.releases().await;
    rival.acquires_and_releases().await;
}

/// Field case A38: the guard is leaked and never dropped, so only `max_hold` can end its lease.
async fn a_forgotten_guard_ends_by_its_max_hold(t: &Trial) {
    let lock = t.lock().ttl(t.steady_ttl());
    let max = t.steady_ttl() * 2;
    let begin = t.clock().now();
    let guard = lock.max_hold(max).acquires().await;
    let lease = guard.lease();
    let granted_at = t.clock().now();
    std::mem::forget(guard);
    let successor = t.lock().wait(max + t.wait_limit()).acquires().await;
    let held = t.clock().now().since(begin);
    let reason = t.wait_for(lease.lost(), "the loss notification").await;
    if reason == LossReason::Expired {
        too_slow("a lease was not extended in time");
    }
    ensure!(held >= max, "a lock with a max_hold of {max:?} was acquired by another client after only {held:?}");
    ensure!(reason == LossReason::MaxHold, "the lock reached its max_hold, but the loss reason is {reason:?}");
    let lease_length = lease.deadline().since(granted_at);
    ensure!(lease_length <= max, "a lock with a max_hold of {max:?} had a lease of {lease_length:?}");
    successor.releases().await;
}
