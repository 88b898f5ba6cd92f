//! The gate of a semaphore: its label, and what the waiters behind its holder do.
use std::time::Duration;

use lock_core::unstable::FirstAttempt;
use lock_core::{ErrorKind, Op, TestLocks};
use tokio::time::{sleep, timeout};

use super::semaphores::fill;
use super::{SECOND, settle};

#[tokio::test(start_paused = true)]
async fn the_label_states_a_limit_above_one_and_keeps_as_much_of_the_callers_as_fits() {
    let longest = "x".repeat(256);
    for (permits, expected) in [(1, longest.clone()), (2, format!("[2 permits] {}", &longest[12..]))] {
        let locks = TestLocks::new();
        let _held = fill(&locks, permits).await;
        tokio::spawn(locks.client().semaphore("gpu", permits).label(&longest).acquire());
        settle().await;
        assert_eq!(locks.client().lock("gpu/gate").inspect().await.unwrap().unwrap().label, Some(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_times_out_at_the_gate_tries_the_slots_only_to_finish_its_first_attempt() {
    let locks = TestLocks::new();
    let _gate = locks.hold_elsewhere("gpu/gate").await;
    let semaphore = locks.client().semaphore("gpu", 1).wait(SECOND);
    let error = semaphore.acquire().await.unwrap_err();
    assert_eq!(error.to_string(), r#"semaphore "gpu" not granted in time: other waiters were ahead"#);
    assert!(semaphore.finish_first_attempt().await.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn a_waiter_reads_only_the_slots_that_the_holder_of_a_gate_may_leave_untried() {
    // A waiter reads a gate when it arrives. If the gate has more than one slot, it reads the gate again after 100 ms,
    // and if the holder states no limit, up to eight slots as well.
    for (permits, label, reads) in [
        (1, "no limit", 1),
        (3, "no limit", 2 + 2),
        (20, "no limit", 2 + 8),
        (3, "[3 permits]", 2),
        (3, "[0 permits]", 2),
        // The waiter also queues at the second gate, and reads the first gate once more for an even lower limit.
        (3, "[2 permits]", 3 + 1),
        (5, "[2 permits]", 3 + 2 + 2),
    ] {
        let locks = TestLocks::new();
        let _held = fill(&locks, permits).await;
        let _gate = locks.client().lock("gpu/gate").label(label).await.unwrap();
        let _second_gate = locks.hold_elsewhere("gpu/gate/2").await;
        tokio::spawn(locks.client().semaphore("gpu", permits).acquire());
        sleep(SECOND).await;
        assert_eq!(locks.calls(Op::Inspect), reads, "{permits} permits behind {label:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_that_becomes_free_behind_a_limit_of_one_is_found_by_the_next_read() {
    let locks = TestLocks::new();
    let mut held = fill(&locks, 2).await;
    let _gate = locks.hold_elsewhere("gpu/gate").await;
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 2).acquire());
    sleep(Duration::from_millis(101)).await;
    held.retain(|permit| permit.slot() == 0);
    // The next read comes within 2 s. The slot is then left to the gate's holder for 2.5 s.
    let permit = timeout(Duration::from_millis(4505), waiting).await.unwrap().unwrap().unwrap();
    assert_eq!(permit.slot(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_holder_of_the_gate_is_not_passed_for_a_slot_that_is_no_longer_free() {
    let locks = TestLocks::new();
    let _lowest = locks.hold_elsewhere("gpu/permit/0").await;
    let gate = locks.hold_elsewhere("gpu/gate").await;
    let _next_holder = tokio::spawn(locks.client().lock("gpu/gate").acquire());
    settle().await;
    tokio::spawn(locks.client().semaphore("gpu", 2).acquire());
    sleep(SECOND).await;
    let _highest = locks.hold_elsewhere("gpu/permit/1").await;
    drop(gate);
    let reads = locks.calls(Op::Inspect);
    // At 2.6 s, the waiter reads the gate and the slot that was free. It starts again 100 ms later.
    sleep(Duration::from_millis(1650)).await;
    assert_eq!(locks.calls(Op::Inspect) - reads, 2);
    assert_eq!(locks.client().list("gpu/gate/").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_that_is_denied_a_higher_slot_waits_only_for_the_gate() {
    let locks = TestLocks::new();
    let _gate = locks.client().lock("gpu/gate").label("[2 permits]").await.unwrap();
    let waiting = tokio::spawn(locks.client().semaphore("gpu", 3).wait(SECOND * 10).acquire());
    settle().await;
    locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    assert_eq!(waiting.await.unwrap().unwrap_err().kind(), ErrorKind::Timeout);
}
