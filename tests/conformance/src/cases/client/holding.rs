//! A client's lease lasts while it is extended, and its holder is notified when it is lost.
use std::time::Duration;

use lock_core::{ErrorKind, LeaseState, LossReason, Release};
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};
use crate::trial::timing::valid_until;

cases! { "client_holding":
    a_lock_is_held_over_several_ttls,
    a_lock_is_held_while_the_application_blocks_its_thread needs RealTime,
    a_lock_that_is_not_extended_is_lost_in_time,
    a_holder_learns_that_its_lock_was_taken_away needs ForceRelease,
    extending_does_not_add_up,
    a_lock_can_be_extended_to_a_longer_ttl needs TtlChange,
    a_body_gives_its_value_and_the_lock_back,
    a_body_does_not_run_without_the_lock,
    a_lock_is_kept_for_its_min_hold,
}

async fn a_lock_is_held_over_several_ttls(t: &Trial) {
    let ttl = t.steady_ttl();
    let guard = t.lock().ttl(ttl).acquires().await;
    let rival = t.lock();
    let token = guard.token();
    for _ in 0..12 {
        sleep(ttl / 4).await;
        guard.excludes(&rival).await;
        ensure!(guard.token() == token, "extending changed token {token} to {}", guard.token());
    }
    guard.releases().await;
    rival.acquires_and_releases().await;
}

/// Field case A39: the application's only thread blocks for two TTLs, while the client's dedicated thread extends.
async fn a_lock_is_held_while_the_application_blocks_its_thread(t: &Trial) {
    let lock = t.lock().ttl(t.steady_ttl());
    let rival = t.lock();
    let ttl = t.steady_ttl();
    let first_expiry = valid_until(t.clock().now(), ttl);
    let application = std::thread::spawn(move || {
        let runtime = Builder::new_current_thread().enable_all().build();
        runtime.expect("failed to build a tokio runtime").block_on(async {
            let guard = lock.acquire().await?;
            block_for(ttl * 2);
            guard.still_holds();
            Ok::<_, lock_core::Error>(guard)
        })
    });
    t.wait_for(t.wait_until_held(), "the application to acquire the lock").await;
    let mut rival_guard = None;
    while !application.is_finished() && rival_guard.is_none() {
        rival_guard = rival.try_acquire().await.succeeds();
        sleep(ttl / 10).await;
    }
    let may_have_expired = t.clock().now() >= first_expiry;
    let acquired = application.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    match acquired {
        Ok(guard) if rival_guard.is_some() => {
            guard.still_holds();
            bail!("two concurrent holders: {guard:?} and {rival_guard:?}")
        }
        Ok(_) => {}
        // `wait_until_held` saw a grant, but that grant expired before its response reached the application.
        Err(error) if rival_guard.is_some() && may_have_expired => too_slow(error),
        Err(error) => bail!("the application was not granted the lock: {error}"),
    }
}

/// Blocks the thread, like an application that computes or calls a blocking library.
#[expect(clippy::disallowed_methods, reason = "the case must block the runtime")]
fn block_for(time: Duration) {
    std::thread::sleep(time);
}

/// The holder is notified of the loss at its deadline. The notification must not come earlier, and the lease must not
/// still count as held once another client is granted the lock.
async fn a_lock_that_is_not_extended_is_lost_in_time(t: &Trial) {
    let lock = t.connected_lock(t.ttl()).await.auto_extend(false);
    let rival = t.connected_lock(t.long_ttl()).await;
    let guard = lock.acquires().await;
    let deadline = guard.lease().deadline();
    let notification = tokio::spawn({
        let lost = guard.lost();
        let clock = t.clock().clone();
        async move { (lost.await, clock.now()) }
    });
    let successor = rival.acquires().await;
    ensure!(!guard.is_held(), "two concurrent holders: {guard:?} and {successor:?}");
    ensure!(guard.state() == LeaseState::Lost, "the lease expired, but its state is {:?}", guard.state());
    let (reason, notified_at) = t.wait_for(t.join_all([notification]), "the loss notification").await.remove(0);
    ensure!(reason == LossReason::Expired, "the lease expired, but the loss reason is {reason:?}");
    ensure!(notified_at >= deadline, "the loss was reported {:?} before the deadline", deadline.since(notified_at));
    guard.extend_reports_lost().await;
    guard.release_reports_not_held().await;
    ensure!(successor.is_held(), "a late release made the successor lose the lock: {successor:?}");
}

/// Field cases A5 and A35: the holder detects a force-release, either through a notification or at its next extension.
async fn a_holder_learns_that_its_lock_was_taken_away(t: &Trial) {
    let guard = t.lock().ttl(t.steady_ttl()).acquires().await;
    let operator = t.lock();
    ensure!(guard.is_held(), "{guard:?} is not held");
    let release = operator.force_release(Some(guard.token())).await.succeeds();
    if release != Release::Released {
        // On a busy machine, the lease may have expired. `still_holds` then makes the suite retry the case with longer
        // times.
        guard.still_holds();
        bail!("force_release with the current token {} returned {release:?}", guard.token());
    }
    let successor = operator.acquires().await;
    let reason = t.wait_for(guard.lost(), "the loss notification").await;
    if reason == LossReason::Expired {
        too_slow("the lease expired before the next request to the service");
    }
    ensure!(reason == LossReason::Gone, "the lock was force-released, but the loss reason is {reason:?}");
    guard.extend_reports_lost().await;
    guard.release_reports_not_held().await;
    ensure!(guard.state() == LeaseState::Lost, "a lost lock changed state to {:?}", guard.state());
    let token = guard.token();
    let next = successor.token();
    ensure!(next > token, "token {next} is not higher than the previous token {token}");
    sleep(t.ttl()).await;
    ensure!(successor.is_held(), "the successor also lost the lock: {successor:?}");
}

/// Field case A10: one guard is extended in quick succession, then at intervals, and is finally left to expire.
async fn extending_does_not_add_up(t: &Trial) {
    let lock = t.connected_lock(t.steady_ttl()).await.auto_extend(false);
    let rival = t.lock();
    let guard = lock.acquires().await;
    let token = guard.token();
    let granted = guard.ttl();
    for _ in 0..10 {
        let before = guard.lease().deadline();
        guard.extends_to(guard.ttl()).await;
        ensure!(guard.lease().deadline() >= before, "an extension moved the deadline back");
        let left = guard.remaining();
        ensure!(left < granted + granted / 2, "a lease with a TTL of {granted:?} has {left:?} left after an extension");
    }
    for _ in 0..5 {
        sleep(t.steady_ttl() / 4).await;
        let before = guard.lease().deadline();
        guard.extends_to(guard.ttl()).await;
        ensure!(guard.lease().deadline() > before, "extending after a quarter of the TTL did not advance the deadline");
    }
    ensure!(guard.token() == token, "extending changed token {token} to {}", guard.token());
    let successor = rival.acquires().await;
    ensure!(guard.state() == LeaseState::Lost, "{guard:?} is no longer extended, but its state is {:?}", guard.state());
    ensure!(successor.token() > token, "token {} is not higher than the previous token {token}", successor.token());
}

async fn a_lock_can_be_extended_to_a_longer_ttl(t: &Trial) {
    let ttl = t.steady_ttl();
    let guard = t.lock().ttl(ttl).auto_extend(false).acquires().await;
    guard.extends_to(t.long_ttl()).await;
    let left = guard.remaining();
    ensure!(left > t.long_ttl() / 2, "a lease extended to {:?} has only {left:?} left", t.long_ttl());
    guard.extend(ttl).await.fails_with(ErrorKind::InvalidConfig);
    // Sleep past the first TTL, but not past the longer one. The backend's maximum TTL may make the longer TTL less
    // than twice the first, so sleep at most until halfway between the two.
    sleep((ttl * 2).min((ttl + t.long_ttl()) / 2)).await;
    t.lock().is_refused().await;
}

/// `run` returns its closure's value, and releases the lock.
async fn a_body_gives_its_value_and_the_lock_back(t: &Trial) {
    let (lock, rival) = (t.lock(), t.lock());
    let (held, token) = lock.run(|lease| async move { (lease.is_held(), lease.token()) }).await.succeeds();
    ensure!(held, "the closure ran without the lock");
    let next = rival.acquires().await.token();
    ensure!(token < next, "token {next} is not higher than the closure's token {token}");
}

async fn a_body_does_not_run_without_the_lock(t: &Trial) {
    let guard = t.lock().acquires().await;
    let mut ran = false;
    let result = t.contended_lock().await.wait(t.short_wait(t.ttl() / 4)).run(async |_| ran = true).await;
    ensure!(!ran, "the closure ran while {guard:?} was held");
    result.fails_with(ErrorKind::Timeout);
}

/// `min_hold` limits a scheduled job to one run per tick, even if the hosts' clocks differ.
async fn a_lock_is_kept_for_its_min_hold(t: &Trial) {
    let min = t.steady_ttl();
    let begin = t.clock().now();
    drop(t.lock().ttl(t.double_ttl()).min_hold(min).acquires().await);
    t.lock().acquires_and_releases().await;
    let held_for = t.clock().now().since(begin);
    ensure!(held_for >= min, "a lock with a min_hold of {min:?} was acquired by another client after {held_for:?}");
}
