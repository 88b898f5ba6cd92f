//! The health check, on a paused clock. lockctl's tests run it on real servers.
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use tokio::time::{Instant, sleep, timeout};

use crate::scripted::{Scripted, no_response};
use crate::takeover::{self, SECOND};

async fn assert_fails(locks: &LockClient, kind: ErrorKind, text: &str) {
    let error = locks.check_health(2 * SECOND).await.unwrap_err();
    assert!(error.kind() == kind && error.to_string().contains(text), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn it_costs_one_acquire_and_one_release_and_leaves_no_lock() {
    let service = TestLocks::new();
    service.client().check_health(SECOND).await.unwrap();
    assert_eq!([Op::TryAcquire, Op::Extend, Op::Release].map(|op| service.calls(op)), [1, 0, 1]);
    assert_eq!(service.client().list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn it_fails_with_the_error_of_the_acquire_or_the_release() {
    let service = TestLocks::new();
    let locks = service.client();
    for op in [Op::TryAcquire, Op::Release] {
        for kind in [ErrorKind::Denied, ErrorKind::Unavailable] {
            service.fail_next(op, kind);
            assert_fails(&locks, kind, "").await;
            locks.check_health(SECOND).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn it_ends_at_its_deadline_and_recovers() {
    for op in [Op::TryAcquire, Op::Release] {
        let service = TestLocks::new();
        let locks = service.client();
        service.hang(op);
        let start = Instant::now();
        assert_fails(&locks, ErrorKind::Unavailable, "within 2s").await;
        assert_eq!(start.elapsed(), 2 * SECOND);
        service.heal();
        locks.check_health(2 * SECOND).await.unwrap();
        sleep(60 * SECOND).await;
        assert_eq!(locks.list("").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn any_timeout_is_accepted() {
    let service = TestLocks::new();
    service.client().check_health(Duration::MAX).await.unwrap();
    service.hang(Op::TryAcquire);
    assert_eq!(service.client().check_health(Duration::ZERO).await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_check_leaves_no_lock() {
    let service = TestLocks::new();
    let locks = service.client();
    service.delay_next(Op::TryAcquire, 2 * SECOND);
    timeout(SECOND, locks.check_health(10 * SECOND)).await.unwrap_err();
    sleep(2 * SECOND).await;
    assert_eq!(locks.list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn it_fails_while_the_client_drains_and_after_that() {
    let locks = TestLocks::new().client();
    let guard = locks.lock("a").await.unwrap();
    let drain = tokio::spawn(locks.drain(60 * SECOND));
    sleep(SECOND).await;
    assert_fails(&locks, ErrorKind::Closed, "").await;
    drop(guard);
    drain.await.unwrap();
    assert_fails(&locks, ErrorKind::Closed, "").await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_checks_of_many_clients_pass() {
    let service = TestLocks::new();
    let clients = Vec::from_iter((0..200).map(|_| service.client()));
    let checks = clients.iter().flat_map(|locks| [locks.check_health(2 * SECOND), locks.check_health(2 * SECOND)]);
    try_join_all(checks).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_a_grant_counts() {
    let service = TestLocks::new();
    let names = Vec::from_iter((0..64).map(|number| format!("trial of {number:032x}")));
    let mut held = join_all(names.iter().map(|name| service.hold_elsewhere(name))).await;
    let locks = service.client();
    assert_fails(&locks, ErrorKind::Unavailable, "each test lock as held").await;
    held.truncate(1);
    locks.check_health(2 * SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn failing_checks_use_a_limited_number_of_names() {
    let (backend, locks) = Scripted::default().client();
    for _ in 0..300 {
        backend.will_attempt(no_response());
        locks.check_health(SECOND).await.unwrap_err();
        sleep(5 * SECOND).await;
    }
    let names = BTreeSet::from_iter(backend.claims(Op::TryAcquire).into_iter().map(|claim| claim.name));
    assert!((2..=64).contains(&names.len()), "{names:?}");
}

#[tokio::test(start_paused = true)]
async fn with_a_takeover_delay_it_needs_watermarks_and_does_not_wait() {
    let service = TestLocks::new();
    let locks = takeover::client(&service);
    service.fail_next(Op::Release, ErrorKind::Denied);
    assert_fails(&locks, ErrorKind::Denied, "").await;
    takeover::assert_takes(0, locks.check_health(SECOND)).await;
    service.fail_next(Op::RaiseWatermark, ErrorKind::Denied);
    assert_fails(&locks, ErrorKind::Denied, "takeover_delay needs watermarks").await;
}
