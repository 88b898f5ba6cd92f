//! A set of locks is acquired completely or not at all, within one deadline and without a deadlock.
use lock_core::{ErrorKind, Lock, LockName, LossReason, MultiLock};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks, ensure_held};

cases! { "lock_sets":
    sets_in_opposite_order_both_finish since 3,
    a_set_that_fails_holds_nothing since 3,
    a_set_has_one_deadline since 3,
    losing_one_lock_loses_the_set since 3 needs Evict,
    a_set_starts_again_after_a_loss_during_its_wait since 3 needs Evict,
}

/// Returns two names in ascending order. The first is the case's own lock.
fn names(t: &Trial) -> [LockName; 2] {
    [t.name().clone(), t.name_with("-second")]
}

fn lock(t: &Trial, name: &LockName) -> Lock {
    t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit())
}

fn set(t: &Trial, names: [&LockName; 2]) -> MultiLock {
    let client = t.client();
    client.all(names.map(|name| client.lock(name.as_str()))).ttl(t.long_ttl()).wait(t.wait_limit())
}

async fn sets_in_opposite_order_both_finish(t: &Trial) {
    let [first, second] = &names(t);
    let blockers = [lock(t, second).acquires().await, lock(t, first).acquires().await];
    let hold = t.ttl() / 10;
    let sets = [[first, second], [second, first]].map(|names| tokio::spawn(set(t, names).run(move |_| sleep(hold))));
    // Release the blockers one at a time. If the sets acquired their locks in the order that the caller gave, each set
    // would now get one lock and deadlock on the other.
    for blocker in blockers {
        sleep(t.ttl() / 2).await;
        ensure!(sets.iter().all(|set| !set.is_finished()), "a set has stopped waiting for {blocker:?}");
        blocker.releases().await;
    }
    for finished in t.join_all(sets).await {
        finished.succeeds();
    }
}

async fn a_set_that_fails_holds_nothing(t: &Trial) {
    let [first, second] = &names(t);
    let blocker = lock(t, second).acquires().await;
    let set = set(t, [first, second]).min_hold(t.wait_limit() * 4);
    let rival = lock(t, first);

    let tried = set.try_acquire().await.succeeds();
    ensure!(tried.is_none(), "a set was granted although one of its locks is held: {tried:?}");
    rival.acquires_and_releases().await;

    set.clone().wait(t.ttl()).acquire().await.fails_with(ErrorKind::Timeout);
    rival.acquires_and_releases().await;

    let waiting = tokio::spawn(set.acquire());
    t.wait_for(t.wait_until_held(), "the set to acquire its first lock").await;
    waiting.abort();
    rival.acquires_and_releases().await;
    blocker.still_holds();
}

async fn a_set_has_one_deadline(t: &Trial) {
    let [first, second] = &names(t);
    let [first_blocker, _second_blocker] = &[lock(t, first).acquires().await, lock(t, second).acquires().await];
    let wait = t.double_ttl();
    let started = t.clock().now();
    let waiting = tokio::spawn(set(t, [first, second]).wait(wait).acquire());
    sleep(wait * 3 / 4).await;
    first_blocker.releases().await;
    t.join_all([waiting]).await.remove(0).fails_with(ErrorKind::Timeout);
    let took = t.clock().now().since(started);
    ensure!(took >= wait, "a wait of {wait:?} timed out after only {took:?}");
    if took >= wait * 3 / 2 {
        too_slow(format_args!("a wait of {wait:?} for two locks took {took:?}"));
    }
}

async fn losing_one_lock_loses_the_set(t: &Trial) {
    let [first, second] = &names(t);
    let held = set(t, [first, second]).ttl(t.double_ttl()).acquire().await.succeeds();
    let rival = lock(t, second);
    let tried = rival.try_acquire().await.succeeds();
    for lease in held.iter() {
        ensure_held(lease);
    }
    ensure!(tried.is_none(), "a lock of a held set was granted: {tried:?}");
    t.evict_holder().await;
    let (name, reason) = t.wait_for(held.lost(), "the loss notification").await;
    if name != *first {
        ensure!(reason == LossReason::Expired, "lock {first:?} was evicted, but lock {name:?} was lost: {reason}");
        too_slow(format_args!("lock {name:?} expired before the eviction of another was detected"));
    }
    ensure!(!held.is_held(), "a set is held although one of its locks is lost: {held:?}");
    held.finish().await.fails_with(ErrorKind::Lost);
    rival.acquires_and_releases().await;
}

async fn a_set_starts_again_after_a_loss_during_its_wait(t: &Trial) {
    let [first, second] = &names(t);
    let blocker = lock(t, second).acquires().await;
    let waiting = tokio::spawn(set(t, [first, second]).ttl(t.double_ttl()).wait(t.wait_limit() * 2).acquire());
    let current_owner = async || t.holder().await.map(|holder| holder.owner);
    t.wait_for(t.wait_until_held(), "the set to acquire its first lock").await;
    let evicted_owner = current_owner().await;
    t.evict_holder().await;
    let has_restarted = async {
        while current_owner().await.is_none_or(|owner| Some(owner) == evicted_owner) {
            ensure!(!waiting.is_finished(), "a set has stopped waiting for {blocker:?}");
            sleep(t.ttl() / 20).await;
        }
    };
    t.wait_for(has_restarted, "the set to acquire its first lock again").await;
    blocker.releases().await;
    let held = t.join_all([waiting]).await.remove(0).succeeds();
    if let Some(stale) = held.iter().find(|lease| Some(lease.owner().to_string()) == evicted_owner) {
        bail!("a set was returned with a lock that it had lost: {stale:?}");
    }
    held.finish().await.succeeds();
}
