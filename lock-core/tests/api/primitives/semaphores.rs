//! Semaphores: slots, the gate at which waiters queue, and differing limits.
use std::future::pending;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use lock_core::unstable::FirstAttempt;
use lock_core::{ErrorKind, LossReason, Op, Permit, Semaphore, TestLocks};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::{SECOND, settle};

/// Acquires every permit of the semaphore `gpu` for other clients.
pub(super) async fn fill(locks: &TestLocks, permits: usize) -> Vec<Permit> {
    join_all((0..permits).map(|_| locks.hold_permit_elsewhere("gpu", permits))).await
}

#[tokio::test(start_paused = true)]
async fn invalid_numbers_and_names_are_refused_without_a_request() {
    let locks = TestLocks::new();
    let long = "x".repeat(502);
    for (name, permits, kind, message) in [
        ("gpu", 0, ErrorKind::InvalidConfig, "invalid number of permits 0: expected 1 to 256"),
        ("gpu", 257, ErrorKind::InvalidConfig, "invalid number of permits 257: expected 1 to 256"),
        ("", 1, ErrorKind::InvalidName, "expected a non-empty string"),
        (&long, 1, ErrorKind::InvalidName, "expected at most 501 bytes, got 502"),
    ] {
        let semaphore = locks.client().semaphore(name, permits);
        for error in [semaphore.acquire().await.unwrap_err(), semaphore.try_acquire().await.unwrap_err()] {
            assert_eq!(error.kind(), kind);
            assert!(error.to_string().contains(message), "{error}");
        }
    }
    assert_eq!(locks.calls(Op::TryAcquire), 0);

    let largest = locks.client().semaphore(&long[1..], Semaphore::MAX_PERMITS);
    assert_eq!((largest.name(), largest.permits()), (&long[1..], 256));
    let permits = join_all((0..256).map(|_| largest.acquire())).await;
    assert_eq!(permits.iter().map(|permit| permit.as_ref().unwrap().slot()).max(), Some(255));
}

#[tokio::test(start_paused = true)]
async fn a_free_permit_takes_one_read_more_than_a_lock() {
    let locks = TestLocks::new();
    locks.client().semaphore("gpu", 100).run(|_, _| async {}).await.unwrap();
    assert_eq!([Op::Inspect, Op::TryAcquire, Op::Release].map(|op| locks.calls(op)), [1, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_gate_that_cannot_be_read_is_acquired_instead() {
    let locks = TestLocks::new();
    let semaphore = locks.client().semaphore("gpu", 2).wait(SECOND);
    locks.fail_next(Op::Inspect, ErrorKind::Denied);
    let first = semaphore.acquire().await.unwrap();
    settle().await;
    locks.hang(Op::Inspect);
    assert_ne!(semaphore.acquire().await.unwrap().slot(), first.slot());
}

#[tokio::test(start_paused = true)]
async fn tasks_of_one_client_are_served_in_the_order_of_their_first_poll() {
    let locks = TestLocks::new();
    let held = fill(&locks, 1).await;
    let semaphore = locks.client().semaphore("gpu", 1);
    locks.delay_next(Op::Inspect, SECOND / 10);
    let served = join_all((0..50).map(|_| semaphore.run(async |_, lease| lease.token())));
    let (tokens, ()) = tokio::join!(served, async {
        sleep(SECOND / 2).await;
        assert_eq!([Op::Inspect, Op::TryAcquire].map(|op| locks.calls(op)), [1, 3]);
        drop(held);
    });
    assert!(tokens.into_iter().map(Result::unwrap).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn a_finished_first_attempt_tries_every_slot_however_short_the_wait() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 10).await;
    let slot = held.remove(0).slot();
    for _ in 0..20 {
        locks.delay_next(Op::TryAcquire, SECOND / 10);
    }
    let semaphore = locks.client().semaphore("gpu", 10).wait(Duration::from_millis(1)).finish_first_attempt();
    let permit = semaphore.acquire().await.unwrap();
    assert_eq!(permit.slot(), slot);
    assert_eq!(semaphore.acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
}

#[tokio::test(start_paused = true)]
async fn a_release_wakes_the_waiter_without_polling() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 100).await;
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 100).acquire());
    settle().await;
    let requests = locks.calls(Op::TryAcquire);
    let slot = held.remove(37).slot();
    settle().await;
    assert!(waiting.is_finished());
    assert_eq!(waiting.await.unwrap().unwrap().slot(), slot);
    assert_eq!(locks.calls(Op::TryAcquire) - requests, 1);
}

#[tokio::test(start_paused = true)]
async fn without_notifications_a_free_slot_is_found_within_two_seconds() {
    let locks = TestLocks::new();
    locks.hang(Op::Watch);
    let mut held = fill(&locks, 8).await;
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 8).acquire());
    sleep(SECOND * 60).await;
    held.pop();
    timeout(SECOND * 2 + Duration::from_millis(5), waiting).await.unwrap().unwrap().unwrap().finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn watches_that_keep_returning_cause_few_requests() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 10).await;
    for _ in 0..100_000 {
        locks.fail_next(Op::Watch, ErrorKind::Unavailable);
    }
    assert!(locks.client().semaphore("gpu", 10).try_acquire_for(SECOND * 100).await.unwrap().is_none());
    assert!(locks.calls(Op::TryAcquire) < 2 * 10 * 100, "{}", locks.calls(Op::TryAcquire));
}

#[tokio::test(start_paused = true)]
async fn waiters_are_served_in_order_and_only_the_first_tries_the_slots() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 20).await;
    let mut waiting = Vec::new();
    for _ in 0..5 {
        waiting.push(tokio::spawn(locks.client().semaphore("gpu", 20).acquire()));
        settle().await;
    }
    // The first waiter tries four slots before it needs the gate.
    assert_eq!(locks.calls(Op::TryAcquire), 4 + 5 + 20);
    let mut served = Vec::new();
    for next in waiting {
        held.pop();
        served.push(timeout(SECOND / 10, next).await.unwrap().unwrap().unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_is_distinguished_from_an_outage() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 2).await;
    let semaphore = locks.client().semaphore("gpu", 2).wait(SECOND * 10);
    let started = Instant::now();
    let error = semaphore.acquire().await.unwrap_err();
    assert_eq!(error.to_string(), r#"semaphore "gpu" not granted in time: no free permit was found among 2"#);
    assert_eq!((error.kind(), started.elapsed()), (ErrorKind::Timeout, SECOND * 10));
    assert_eq!(semaphore.clone().wait(Duration::ZERO).await.unwrap_err().kind(), ErrorKind::Timeout);
    assert!(semaphore.try_acquire_for(SECOND).await.unwrap().is_none());

    let started = Instant::now();
    let first = tokio::spawn(semaphore.acquire());
    let behind_the_gate = tokio::spawn(semaphore.try_acquire_for(SECOND * 5));
    sleep(SECOND).await;
    locks.hang(Op::TryAcquire);
    assert_eq!(behind_the_gate.await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(first.await.unwrap().unwrap_err().kind(), ErrorKind::Unavailable);
    assert_eq!(started.elapsed(), SECOND * 10);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_survives_an_outage_and_the_loss_of_the_gate() {
    let locks = TestLocks::new();
    let held = fill(&locks, 1).await;
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 1).acquire());
    settle().await;
    locks.evict("gpu/gate").await;
    locks.fail_next(Op::TryAcquire, ErrorKind::Unavailable);
    locks.lose_reply(Op::TryAcquire);
    drop(held);
    assert!(timeout(SECOND * 10, waiting).await.unwrap().unwrap().unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_lasting_rejection_or_a_closed_client_ends_the_wait() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 1).await;
    let client = locks.client();
    let waiting = tokio::spawn(client.semaphore("gpu", 1).acquire());
    settle().await;
    for _ in 0..1000 {
        locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    }
    assert_eq!(waiting.await.unwrap().unwrap_err().kind(), ErrorKind::Denied);

    let locks = TestLocks::new();
    let _held = fill(&locks, 1).await;
    let client = locks.client();
    let waiting = tokio::spawn(client.semaphore("gpu", 1).acquire());
    settle().await;
    assert_eq!(client.close(SECOND).await, []);
    assert_eq!(timeout(SECOND / 10, waiting).await.unwrap().unwrap().unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_acquisition_releases_its_grant_despite_min_hold() {
    let locks = TestLocks::new();
    let client = locks.client();
    for uses_gate in [false, true] {
        if uses_gate {
            // A failed read makes the waiter acquire the gate first. Only the request after that one is slow.
            locks.fail_next(Op::Inspect, ErrorKind::Unavailable);
            locks.delay_next(Op::TryAcquire, Duration::ZERO);
        }
        locks.delay_next(Op::TryAcquire, SECOND * 2);
        timeout(SECOND, client.semaphore("gpu", 1).min_hold(SECOND * 20).acquire()).await.unwrap_err();
        sleep(SECOND * 2).await;
        assert_eq!(client.list("").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn the_options_apply_to_the_permit_and_not_to_the_gate() {
    let locks = TestLocks::new();
    let client = locks.client();
    let semaphore = client.semaphore("gpu", 1).ttl(SECOND * 600).label("render").max_hold(SECOND * 60);
    let permit = semaphore.clone().min_hold(SECOND * 30).await.unwrap();
    let waiting = tokio::spawn(semaphore.acquire());
    sleep(SECOND * 59).await;
    let [gate, slot] = &client.list("gpu/").await.unwrap()[..] else { panic!("expected the gate and one slot") };
    assert!(gate.remaining <= Some(SECOND * 6), "{gate:?}");
    assert_eq!(&slot.name, permit.name());
    assert_eq!(slot.label.as_deref(), Some("render"));
    assert_eq!(permit.ttl(), SECOND * 600);
    assert_eq!(permit.lost().await, LossReason::MaxHold);
    assert!(waiting.await.unwrap().unwrap().token() > permit.token());
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_a_permit_drops_the_body() {
    let locks = TestLocks::new();
    let running = tokio::spawn(locks.client().semaphore("gpu", 1).run(|_, _| pending::<()>()));
    settle().await;
    locks.evict_permit("gpu", 0).await;
    assert_eq!(running.await.unwrap().unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn the_largest_number_of_permits_is_the_limit() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 2).await;
    let larger = locks.client().semaphore("gpu", 3);
    let third = larger.acquire().await.unwrap();
    assert_eq!(third.slot(), 2);
    assert!(larger.try_acquire().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn waiters_with_a_higher_limit_pass_one_with_a_lower_limit_in_order() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 2).await;
    let mut waiting = Vec::new();
    for permits in [2, 4, 4, 4, 4] {
        waiting.push(tokio::spawn(locks.client().semaphore("gpu", permits).label("x".repeat(256)).acquire()));
        sleep(SECOND / 5).await;
    }
    assert_eq!(Vec::from_iter(waiting.iter().map(JoinHandle::is_finished)), [false, true, true, false, false]);
    let [lower_limit, first_higher, _second_higher, third_higher, fourth_higher] = &mut waiting[..] else {
        unreachable!()
    };
    let permit = first_higher.await.unwrap().unwrap();
    let slot = permit.slot();
    drop(permit);
    let next = timeout(SECOND / 10, third_higher).await.unwrap().unwrap().unwrap();
    assert!(slot >= 2 && next.slot() == slot);
    // The first waiter has kept its position.
    held.pop();
    let first = timeout(SECOND / 10, lower_limit).await.unwrap().unwrap().unwrap();
    assert!(first.slot() < 2 && !fourth_higher.is_finished());
}

#[tokio::test(start_paused = true)]
async fn waiters_with_a_limit_of_one_are_passed_although_the_gate_changes_hands() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 1).await;
    for seconds in 1..10 {
        tokio::spawn(locks.client().semaphore("gpu", 1).try_acquire_for(SECOND * seconds));
        settle().await;
    }
    let permit = locks.client().semaphore("gpu", 2).wait(SECOND * 3).await.unwrap();
    assert_eq!(permit.slot(), 1);
}

#[tokio::test(start_paused = true)]
async fn waiters_pass_one_with_a_limit_of_one_together() {
    for (permits, client_count) in [(8, 1), (8, 7), (64, 63)] {
        for gate_changes_hands in [false, true] {
            let locks = TestLocks::new();
            let _held = fill(&locks, 1).await;
            let waits = if gate_changes_hands { 1..30 } else { 30..31 };
            for seconds in waits {
                tokio::spawn(locks.client().semaphore("gpu", 1).try_acquire_for(SECOND * seconds));
                settle().await;
            }
            let clients = Vec::from_iter((0..client_count).map(|_| locks.client()));
            let waiters = clients.iter().cycle().take(permits - 1);
            let acquired = join_all(waiters.map(|client| client.semaphore("gpu", permits).wait(SECOND * 4).acquire()));
            let served = acquired.await.iter().flatten().count();
            assert_eq!(served, permits - 1, "{client_count} clients, gate_changes_hands: {gate_changes_hands}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn waiters_that_have_passed_a_limit_of_one_take_turns_without_a_delay() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 1).await;
    tokio::spawn(locks.client().semaphore("gpu", 1).acquire());
    settle().await;
    let semaphore = locks.client().semaphore("gpu", 2).wait(SECOND * 13);
    let mut running = Vec::new();
    for _ in 0..10 {
        running.push(tokio::spawn(semaphore.run(|_, lease| sleep(SECOND).map(move |()| lease.token()))));
        settle().await;
    }
    assert!(join_all(running).await.into_iter().map(|token| token.unwrap().unwrap()).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn a_higher_limit_applies_whichever_waiter_reaches_the_gate_later() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 4).await;
    held.sort_by_key(Permit::slot);
    let client = locks.client();
    let mut waiting = Vec::new();
    for permits in [4, 2, 3, 4] {
        waiting.push(tokio::spawn(client.semaphore("gpu", permits).acquire()));
        sleep(SECOND).await;
    }
    for (waiter, slot) in [(0, 3), (3, 3), (2, 2)] {
        held.retain(|permit| permit.slot() != slot);
        held.push(timeout(SECOND * 3, &mut waiting[waiter]).await.unwrap().unwrap().unwrap());
        assert_eq!(held.last().unwrap().slot(), slot);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_at_a_second_gate_notices_an_even_lower_limit_at_the_first() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 4).await;
    let mut waiting = Vec::new();
    for permits in [3, 2, 4] {
        waiting.push(tokio::spawn(locks.client().semaphore("gpu", permits).acquire()));
        sleep(SECOND).await;
    }
    held.retain(|permit| permit.slot() != 2);
    for waiter in [0, 2] {
        assert_eq!(timeout(SECOND * 3, &mut waiting[waiter]).await.unwrap().unwrap().unwrap().slot(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_states_no_limit_is_passed_only_for_a_slot_that_it_leaves_free() {
    let locks = TestLocks::new();
    let _gate = locks.hold_elsewhere("gpu/gate").await;
    let semaphore = locks.client().semaphore("gpu", 20).wait(SECOND * 15);
    assert_eq!(semaphore.acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
    let mut held = fill(&locks, 20).await;
    held.retain(|permit| permit.slot() != 1);
    held.push(semaphore.acquire().await.unwrap());

    // The gate's holder may still be about to find this slot.
    held.retain(|permit| permit.slot() != 19);
    assert_eq!(semaphore.wait(SECOND * 2).await.unwrap_err().kind(), ErrorKind::Timeout);
}

#[tokio::test(start_paused = true)]
async fn a_limit_is_read_behind_the_marker_of_a_migration() {
    let locks = TestLocks::new();
    let client = locks.client();
    let _gate = client.lock("gpu/gate").label("[lockctl/migration/a-b/0] [2 permits] [1 permits]").await.unwrap();
    let permits = [3, 3].map(|permits| client.semaphore("gpu", permits).try_acquire_for(SECOND));
    let permits = Vec::from_iter(join_all(permits).await.into_iter().filter_map(Result::unwrap));
    assert_eq!(Vec::from_iter(permits.iter().map(Permit::slot)), [2]);
}

#[tokio::test(start_paused = true)]
async fn one_task_of_a_client_reads_the_gate_and_none_passes_an_equal_limit() {
    let locks = TestLocks::new();
    let _held = fill(&locks, 4).await;
    let semaphore = locks.client().semaphore("gpu", 4);
    let _waiting = Vec::from_iter((0..100).map(|_| tokio::spawn(semaphore.acquire())));
    sleep(SECOND * 60).await;
    assert!(locks.calls(Op::Inspect) <= 62, "{}", locks.calls(Op::Inspect));
    assert_eq!(locks.client().list("gpu/gate").await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn without_notifications_a_free_slot_is_found_within_a_third_of_a_short_ttl() {
    let locks = TestLocks::new();
    locks.hang(Op::Watch);
    let held = fill(&locks, 1).await;
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 1).ttl(Duration::from_millis(600)).acquire());
    settle().await;
    drop(held);
    assert!(timeout(Duration::from_millis(205), waiting).await.unwrap().unwrap().unwrap().is_held());
}
