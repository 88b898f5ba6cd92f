//! One client with many concurrent tasks, locks and waiters.
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use lock_core::{Lock, LockClient, LockGuard};
use tokio::task::yield_now;
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::network::Network;
use crate::trial::client_checks::{GuardChecks, LockChecks};

cases! { "client_crowd":
    tasks_that_share_a_lock_exclude_each_other,
    waiters_do_not_starve_the_holder,
    a_hundred_locks_are_all_extended,
    a_hundred_locks_are_all_extended_over_a_slow_network needs Link,
    many_guards_dropped_at_once_free_their_locks,
}

/// Field case A24: each acquisition has its own owner, no matter which `Lock` clone, task or thread makes it. In this
/// case, one task acquires each guard and a different task releases it.
async fn tasks_that_share_a_lock_exclude_each_other(t: &Trial) {
    let lock = t.lock().wait(t.wait_limit() * 4);
    let counter = Arc::new(AtomicU32::new(0));
    let tasks = (0..50).map(|_| {
        let lock = lock.clone();
        let counter = Arc::clone(&counter);
        tokio::spawn(async move {
            let guard = lock.acquires().await;
            let before = counter.load(Ordering::Relaxed);
            for _ in 0..5 {
                yield_now().await;
            }
            counter.store(before + 1, Ordering::Relaxed);
            let identity = (guard.owner(), guard.token());
            (identity, tokio::spawn(async move { guard.releases().await }))
        })
    });
    let (identities, releases): (Vec<_>, Vec<_>) = t.join_all(tasks).await.into_iter().unzip();
    t.join_all(releases).await;
    let counted = counter.load(Ordering::Relaxed);
    ensure!(counted == 50, "50 tasks incremented a counter under the lock, but its value is {counted}");
    let owners: HashSet<_> = identities.iter().map(|(owner, _)| owner).collect();
    let tokens: HashSet<_> = identities.iter().map(|(_, token)| token).collect();
    ensure!(owners.len() == 50, "50 acquisitions had only {} distinct owners", owners.len());
    ensure!(tokens.len() == 50, "50 acquisitions had only {} distinct tokens", tokens.len());
    t.lock().acquires_and_releases().await;
}

/// Field case A17: one client holds a lock, and also waits for that lock and for many others.
async fn waiters_do_not_starve_the_holder(t: &Trial) {
    let (client, other_client) = (t.client(), t.client());
    let held = acquire_many(t, &other_client, t.capped_count(200)).await;
    let holder = t.lock_of(&client).ttl(t.double_ttl()).acquires().await;
    let other_locks = held.iter().map(|guard| client.lock(guard.name().as_str()).ttl(t.long_ttl()));
    let same_lock = std::iter::repeat_n(t.lock_of(&client), held.len());
    let waiting = other_locks.chain(same_lock).map(|lock: Lock| {
        let lock = lock.wait(t.wait_limit() * 4);
        tokio::spawn(async move { drop(lock.acquires().await) })
    });
    let waiting: Vec<_> = waiting.collect();
    for _ in 0..10 {
        sleep(holder.ttl() / 5).await;
        holder.still_holds();
    }
    t.returns_within(t.ttl(), "release", holder.releases()).await;
    drop(held);
    t.join_all(waiting).await;
    t.lock().acquires_and_releases().await;
}

/// Field case A39: the extension of one lock must not wait for the extensions of all others.
async fn a_hundred_locks_are_all_extended(t: &Trial) {
    let client = t.client();
    ensure_all_are_extended(t, &client, || {}).await;
}

/// Field case A39: the extension of one lock must not wait for the others, even if every response is delayed.
async fn a_hundred_locks_are_all_extended_over_a_slow_network(t: &Trial) {
    let (client, link) = t.client_over_link();
    ensure_all_are_extended(t, &client, || link.set(Network::Slow(t.op_timeout() / 40))).await;
    link.set(Network::Healthy);
}

async fn ensure_all_are_extended(t: &Trial, client: &LockClient, inject_fault: impl FnOnce()) {
    let ttl = t.double_ttl();
    let locks = (0..100).map(|number| {
        let lock = client.lock(t.name_with(number).as_str()).ttl(ttl).wait(t.wait_limit());
        tokio::spawn(async move { lock.acquires().await })
    });
    let guards = t.join_all(locks).await;
    inject_fault();
    sleep(ttl * 2).await;
    for guard in &guards {
        guard.still_holds();
    }
    let releases = guards.into_iter().map(|guard| tokio::spawn(async move { guard.releases().await }));
    t.join_all(releases).await;
}

/// Field case A38: dropping a guard does not block, and each lock is released.
async fn many_guards_dropped_at_once_free_their_locks(t: &Trial) {
    let (client, next) = (t.client(), t.client());
    let guards = acquire_many(t, &client, t.capped_count(2_000)).await;
    let count = guards.len();
    let begin = t.clock().now();
    drop(guards);
    let took = t.clock().now().since(begin);
    ensure!(took < t.wait_limit() / 2, "dropping {count} guards took {took:?}");
    drop(acquire_many(t, &next, count).await);
}

/// Acquires `count` locks concurrently.
async fn acquire_many(t: &Trial, client: &LockClient, count: usize) -> Vec<LockGuard> {
    let acquires = (0..count).map(|number| {
        let lock =
            client.lock(t.name_with(format_args!("/{number}")).as_str()).ttl(t.long_ttl()).wait(t.wait_limit() * 2);
        tokio::spawn(async move { lock.acquires().await })
    });
    t.join_all(acquires).await
}
