//! A semaphore grants all of its permits, and never more.
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::{ErrorKind, LockClient, LockName, Permit, Semaphore};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure};
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "semaphores":
    all_permits_are_granted_and_no_more since 3,
    a_waiter_gets_the_slot_that_is_released since 3,
    a_waiter_gets_the_slot_that_expires since 3,
    a_new_caller_does_not_overtake_a_waiter since 3,
    the_gate_is_released_after_a_grant since 3,
    the_gate_is_released_after_a_cancellation since 3,
    many_waiters_never_exceed_the_limit since 3,
}

fn semaphore(t: &Trial, permits: usize) -> Semaphore {
    semaphore_of(t, &t.client(), permits)
}

fn semaphore_of(t: &Trial, client: &LockClient, permits: usize) -> Semaphore {
    client.semaphore(t.name().as_str(), permits).ttl(t.long_ttl()).wait(t.wait_limit())
}

/// Acquires all permits of an unused semaphore, and checks that no further permit is granted. Returns the permits,
/// sorted by slot.
async fn fill(t: &Trial, permits: usize) -> Vec<Permit> {
    let semaphores = [semaphore(t, permits), semaphore(t, permits)];
    let mut held = Vec::new();
    for semaphore in semaphores.iter().cycle().take(permits) {
        match semaphore.try_acquire().await.succeeds() {
            Some(permit) => held.push(permit),
            None => bail!("only {} of {permits} permits were granted", held.len()),
        }
    }
    let extra = semaphores[permits % 2].try_acquire().await.succeeds();
    for permit in &held {
        permit.still_holds();
    }
    ensure!(extra.is_none(), "a semaphore with {permits} permits granted one more: {extra:?}");
    held.sort_by_key(Permit::slot);
    held
}

/// Checks that a new client's short wait for a permit ends in `Timeout`.
async fn ensure_wait_times_out(t: &Trial, permits: usize) {
    let client = t.client();
    t.connect(&client, t.long_ttl()).await;
    semaphore_of(t, &client, permits).wait(t.ttl()).acquire().await.fails_with(ErrorKind::Timeout);
}

/// The state of a semaphore's gate, which is the lock that its waiters queue for.
#[derive(Clone, Copy, PartialEq)]
enum Gate {
    Held,
    Free,
}

/// Waits until the gate is in the `expected` state.
async fn gate_becomes(t: &Trial, expected: Gate) {
    let gate = t.client().lock(t.name_with("/gate"));
    let deadline = t.clock().now() + t.wait_limit();
    loop {
        let actual = if gate.inspect().await.succeeds().is_some() { Gate::Held } else { Gate::Free };
        if actual == expected {
            return;
        }
        let state = match actual {
            Gate::Free => "free although a client waits",
            Gate::Held => "held although no client waits",
        };
        ensure!(t.clock().now() < deadline, "the gate is {state}");
        sleep(t.ttl() / 20).await;
    }
}

async fn all_permits_are_granted_and_no_more(t: &Trial) {
    let held = fill(t, 5).await;
    let slots = Vec::from_iter(held.iter().map(Permit::slot));
    ensure!(slots == [0, 1, 2, 3, 4], "five permits have the slots {slots:?}");
    ensure_wait_times_out(t, 5).await;
}

async fn a_waiter_gets_the_slot_that_is_released(t: &Trial) {
    let waiter = semaphore(t, 3);
    let mut successors = Vec::new();
    for permit in fill(t, 3).await {
        let waiting = tokio::spawn(waiter.acquire());
        sleep(t.ttl() / 10).await;
        permit.releases().await;
        let next = t.join_all([waiting]).await.remove(0).succeeds();
        ensure!(next.slot() == permit.slot(), "slot {} was released, but {} was granted", permit.slot(), next.slot());
        ensure!(next.token() > permit.token(), "token {} is not higher than token {}", next.token(), permit.token());
        successors.push(next);
    }
}

async fn a_waiter_gets_the_slot_that_expires(t: &Trial) {
    let mut held = fill(t, 2).await;
    let last = held.remove(1);
    last.releases().await;
    let slot = LockName::clone(last.name());
    let expiring = t.contender_for(&slot).with_ttl(t.ttl()).acquires().await;
    let permit = semaphore(t, 2).acquire().await.succeeds();
    ensure!(permit.slot() == 1, "slot 1 has expired, but {} was granted", permit.slot());
    ensure!(permit.token() > expiring.token, "token {} is not higher than token {}", permit.token(), expiring.token);
}

async fn a_new_caller_does_not_overtake_a_waiter(t: &Trial) {
    // Waiters queue for a lock called the gate. Holding the gate simulates a waiter that has not found the free slot
    // yet.
    let gate = t.client().lock(t.name_with("/gate")).ttl(t.long_ttl()).acquires().await;
    ensure_wait_times_out(t, 2).await;
    gate.releases().await;
    semaphore(t, 2).acquire().await.succeeds().releases().await;
}

async fn the_gate_is_released_after_a_grant(t: &Trial) {
    let permit = fill(t, 1).await.remove(0);
    let waiting = tokio::spawn(semaphore(t, 1).acquire());
    gate_becomes(t, Gate::Held).await;
    permit.releases().await;
    let next = t.join_all([waiting]).await.remove(0).succeeds();
    gate_becomes(t, Gate::Free).await;
    next.still_holds();
}

async fn the_gate_is_released_after_a_cancellation(t: &Trial) {
    let permit = fill(t, 1).await.remove(0);
    let waiting = tokio::spawn(semaphore(t, 1).wait(t.wait_limit() * 4).acquire());
    gate_becomes(t, Gate::Held).await;
    waiting.abort();
    gate_becomes(t, Gate::Free).await;
    permit.releases().await;
    semaphore(t, 1).acquire().await.succeeds().releases().await;
}

async fn many_waiters_never_exceed_the_limit(t: &Trial) {
    let clients = [t.client(), t.client(), t.client()];
    let holders = Arc::new(AtomicUsize::new(0));
    let tasks = clients.iter().cycle().take(15).map(|client| {
        let semaphore = semaphore_of(t, client, 3).wait(t.wait_limit() * 4);
        let holders = Arc::clone(&holders);
        let hold = t.ttl() / 10;
        tokio::spawn(semaphore.run(move |_, _| async move {
            let count = holders.fetch_add(1, Ordering::SeqCst) + 1;
            sleep(hold).await;
            holders.fetch_sub(1, Ordering::SeqCst);
            count
        }))
    });
    for count in t.join_all(tasks).await {
        let count = count.succeeds();
        ensure!(count <= 3, "a semaphore with 3 permits had {count} concurrent holders");
    }
}
