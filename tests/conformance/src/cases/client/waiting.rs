//! A client waits until it is granted the lock or its timeout elapses, and stops for no other reason.
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::{GuardChecks, LockChecks};

cases! { "client_waiting":
    a_waiter_gets_the_lock_when_it_is_released,
    a_waiter_gets_the_whole_ttl_when_a_lease_ran_out,
    a_wait_that_is_over_is_a_timeout_and_not_before,
    a_wait_that_is_over_leaves_nothing_behind,
    contention_is_no_error_for_a_try,
    a_wait_of_nothing_is_a_try,
    waiters_of_one_client_are_served_in_order,
    waiters_of_many_clients_are_all_served,
    a_wait_without_limit_is_no_overflow,
}

/// Field case A16: the waiter acquires the lock well before the holder's TTL would have expired.
async fn a_waiter_gets_the_lock_when_it_is_released(t: &Trial) {
    let (holder, waiter) = (t.lock(), t.lock());
    for round in 0..5 {
        let guard = holder.acquires().await;
        let waiter = waiter.clone();
        let waiting = tokio::spawn(async move { waiter.acquires().await });
        sleep(t.ttl() / 20 * round).await;
        guard.releases().await;
        t.join_all([waiting]).await.remove(0).releases().await;
    }
}

/// Field case A22: the TTL is measured from the request that was granted, not from the start of the wait.
async fn a_waiter_gets_the_whole_ttl_when_a_lease_ran_out(t: &Trial) {
    let mut dead = t.contender().with_ttl(t.ttl());
    dead.acquires().await;
    let guard = t.lock().acquires().await;
    let remaining = guard.remaining();
    let granted = guard.ttl();
    ensure!(remaining > granted / 2, "a lease with a TTL of {granted:?} was returned with only {remaining:?} left");
}

/// A wait on a held lock fails with `Timeout` after its full duration, and not much later.
async fn a_wait_that_is_over_is_a_timeout_and_not_before(t: &Trial) {
    let guard = t.lock().acquires().await;
    for wait in [t.short_wait(t.ttl() / 4), t.ttl()] {
        let waiter = t.contended_lock().await;
        let begin = t.clock().now();
        waiter.times_out_after(wait).await;
        let took = t.clock().now().since(begin);
        ensure!(took >= wait, "a wait of {wait:?} timed out after only {took:?}");
        ensure!(took < wait + t.wait_limit() / 2, "a wait of {wait:?} took {took:?}");
    }
    ensure!(guard.is_held(), "waiting made the holder lose the lock: {guard:?}");
}

/// Field case A29: after a timeout, the same client and another one can acquire the lock as soon as it is free.
async fn a_wait_that_is_over_leaves_nothing_behind(t: &Trial) {
    let guard = t.lock().acquires().await;
    let waiter = t.contended_lock().await;
    waiter.times_out_after(t.short_wait(t.ttl() / 2)).await;
    guard.releases().await;
    for next in [waiter, t.lock()] {
        next.acquires_and_releases().await;
    }
}

/// The converse of field case A19, in which an outage looked like a held lock: a held lock must not look like an
/// outage.
async fn contention_is_no_error_for_a_try(t: &Trial) {
    let (holder, other) = (t.lock(), t.lock());
    let guard = holder.acquires().await;
    holder.is_refused().await;
    other.is_refused().await;
    guard.releases().await;
    let guard = other.acquires().await;
    holder.is_refused().await;
    drop(guard);
}

/// A wait of zero makes one attempt, no matter how slow the response is. It acquires a free lock, and fails with
/// `Timeout` on a held one.
async fn a_wait_of_nothing_is_a_try(t: &Trial) {
    let lock = t.lock().wait(Duration::ZERO);
    let guard = lock.acquires().await;
    t.lock().times_out_after(Duration::ZERO).await;
    lock.times_out_after(Duration::ZERO).await;
    guard.releases().await;
    lock.acquires_and_releases().await;
}

/// Of a client's waiters, only the first sends requests. The client therefore serves its waiters in order, even if the
/// service guarantees no order.
async fn waiters_of_one_client_are_served_in_order(t: &Trial) {
    let lock = t.lock();
    let guard = lock.acquires().await;
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let mut waiting = Vec::new();
    for number in 0..10 {
        let lock = lock.clone();
        let sender = sender.clone();
        let mut acquiring = Box::pin(async move {
            let guard = lock.acquires().await;
            sender.send(number).expect("the case receives until all are served");
            drop(guard);
        });
        // The first poll adds this waiter to the client's queue.
        let result = cancel_after_polls(1, &mut acquiring).await;
        ensure!(result.is_none(), "waiter {number} got a lock that is held");
        waiting.push(tokio::spawn(acquiring));
    }
    guard.releases().await;
    t.join_all(waiting).await;
    let served: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
    ensure!(served.is_sorted(), "waiters 0 to 9 were served in the order {served:?}");
}

/// Field case A17: many waiters must not starve the holder, which has to extend its lease while they wait.
async fn waiters_of_many_clients_are_all_served(t: &Trial) {
    let holder = t.lock().ttl(t.steady_ttl()).acquires().await;
    let clients = [t.client(), t.client(), t.client()];
    let waiting = (0..60).map(|number| {
        let lock = t.lock_of(&clients[number % clients.len()]).wait(t.wait_limit() * 4);
        tokio::spawn(async move { drop(lock.acquires().await) })
    });
    let waiting: Vec<_> = waiting.collect();
    sleep(t.steady_ttl()).await;
    holder.still_holds();
    holder.releases().await;
    t.join_all(waiting).await;
}

/// Field case A11: a wait of `Duration::MAX` does not overflow.
async fn a_wait_without_limit_is_no_overflow(t: &Trial) {
    let lock = t.lock().wait(Duration::MAX);
    let guard = lock.acquires().await;
    let waiting = tokio::spawn(async move { lock.acquires().await });
    guard.releases().await;
    t.join_all([waiting]).await;
}
