//! Rule 9, no scheduling policy: a backend handles each call, and does not wait, retry or extend on its own schedule.
use lock_core::Backend;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "9_no_policy":
    a_refusal_does_not_wait_for_the_lock,
    a_waiter_gets_nothing_without_asking_again,
    an_idle_backend_extends_nothing,
    a_backend_can_be_made_and_dropped_outside_any_runtime,
    every_instance_promises_the_same,
}

/// The core decides whether and how long to wait.
async fn a_refusal_does_not_wait_for_the_lock(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.long_ttl());
    holder.acquires().await;
    for mut waiter in [t.contender(), t.contender().queueing()] {
        let attempt = waiter.tries_to_acquire().await;
        let took = attempt.received.since(attempt.sent);
        ensure!(took < t.wait_limit() / 2, "try_acquire by {waiter} blocked for {took:?} on a held lock");
    }
}

/// A waiter is not granted a released lock unless it retries.
async fn a_waiter_gets_nothing_without_asking_again(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().with_ttl(t.ttl()).queueing().connected().await;
    t.connect_observer().await;
    holder.acquires().await;
    waiter.is_refused().await;
    holder.releases().await;
    waiter.waits_for_expiry().await;
    let seen = t.holder().await;
    ensure!(seen.is_none(), "the lock has a holder although no client requested it after the release: {seen:?}");
    t.contender().acquires().await;
}

/// Only the core schedules extensions, after each third of the TTL. A backend must not extend a grant by itself, even
/// while the backend stays open.
async fn an_idle_backend_extends_nothing(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl()).connected().await;
    first.acquires().await;
    first.waits_for_expiry().await;
    let seen = t.holder().await;
    ensure!(seen.is_none(), "{first} did not extend its grant, but the lock still has a holder: {seen:?}");
    first.extend_reports_lost().await;
}

/// A backend's constructor does not connect. The first call connects, on the runtime that polls that call.
async fn a_backend_can_be_made_and_dropped_outside_any_runtime(t: &Trial) {
    let trial = t.clone();
    let thread = std::thread::spawn(move || drop(trial.open_unmanaged()));
    ensure!(thread.join().is_ok(), "creating and dropping a backend outside a runtime panicked");
    let trial = t.clone();
    let thread = std::thread::spawn(move || trial.contender());
    match thread.join() {
        Ok(mut contender) => contender.acquires().await,
        Err(panic) => std::panic::resume_unwind(panic),
    };
}

/// All instances declare the same capabilities, and those are valid.
async fn every_instance_promises_the_same(t: &Trial) {
    let (one, other) = (t.open().capabilities(), t.open().capabilities());
    ensure!(one == other, "two instances report different capabilities: {one:?} and {other:?}");
    let min = one.ttl_min;
    let max = one.ttl_max;
    ensure!(!min.is_zero() && min <= max, "invalid TTL range {min:?} to {max:?}");
    ensure!(
        !one.assumption.is_empty(),
        "Capabilities::assumption is empty: it must state what mutual exclusion depends on"
    );
}
