//! Brief failures: the retries at the start of a job, rejections during a wait, and the cause of a loss.
use std::error::Error as _;
use std::time::Duration;

use lock_core::unstable::{FirstAttempt, PeriodicRun, check_with_retries};
use lock_core::{Error, ErrorKind, Op, TestLocks};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_retried_single_attempt_finds_its_own_grant() {
    let locks = TestLocks::new();
    locks.lose_reply(Op::TryAcquire);
    let guard = locks.client().lock("a").retry_short_lived_errors().try_acquire().await.unwrap();
    assert!(guard.is_some());
    assert_eq!([Op::TryAcquire, Op::Release].map(|op| locks.calls(op)), [2, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_retried_attempt_ends_at_a_holder_or_a_rejection() {
    let locks = TestLocks::new();
    let _holder = locks.hold_elsewhere("a").await;
    let lock = locks.client().lock("a").finish_first_attempt().retry_short_lived_errors();
    for wait in [Duration::ZERO, SECOND / 1000] {
        locks.fail_next(Op::TryAcquire, ErrorKind::Unavailable);
        let started = Instant::now();
        assert_eq!(lock.clone().wait(wait).acquire().await.unwrap_err().kind(), ErrorKind::Timeout);
        assert!(started.elapsed() < SECOND);
    }
    locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    assert_eq!(lock.try_acquire().await.unwrap_err().kind(), ErrorKind::Denied);
}

#[tokio::test(start_paused = true)]
async fn retries_at_the_start_end_with_the_timeouts() {
    let locks = TestLocks::new();
    for op in [Op::TryAcquire, Op::Inspect] {
        for _ in 0..1000 {
            locks.fail_next(op, ErrorKind::Unavailable);
        }
    }
    let client = locks.client();
    let started = Instant::now();
    let error = client.lock("a").retry_short_lived_errors().try_acquire().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!((15..=17).contains(&started.elapsed().as_secs()));
    for (wait, seconds) in [(Duration::ZERO, 13..15), (SECOND * 60, 58..60)] {
        let started = Instant::now();
        let error = check_with_retries(&client, wait, |_, _| ()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(seconds.contains(&started.elapsed().as_secs()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_periodic_run_without_a_wait_outlasts_a_failed_read_only_with_retries() {
    let locks = TestLocks::new();
    let run = |lock| PeriodicRun::new(lock, SECOND * 86_400 * 366).unwrap().wait(Duration::ZERO);
    let lock = locks.client().lock("a");
    locks.fail_next(Op::ReadWatermark, ErrorKind::Unavailable);
    let error = run(lock.clone()).acquire(|_| ()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);

    locks.fail_next(Op::ReadWatermark, ErrorKind::Unavailable);
    let guard = run(lock.retry_short_lived_errors()).acquire(|_| ()).await.unwrap();
    assert!(guard.is_some());
}

#[test]
fn a_refused_connection_is_not_short_lived() {
    let busy = Error::new(ErrorKind::Unavailable, "busy");
    let refused = busy.clone().with_source(std::io::Error::from(std::io::ErrorKind::ConnectionRefused));
    assert_eq!([&busy, &refused, &busy.clone().lasting()].map(Error::is_short_lived), [true, false, false]);
    assert!(Error::summary("both", [&refused, &busy]).is_short_lived());
    assert!(!Error::summary("both", [&refused, &refused]).is_short_lived());
}

#[tokio::test(start_paused = true)]
async fn waiters_of_every_kind_outlast_a_brief_rejection() {
    let locks = TestLocks::new();
    let held =
        (locks.hold_elsewhere("a").await, locks.hold_elsewhere("b").await, locks.hold_permit_elsewhere("c", 1).await);
    let client = locks.client();
    let fault = async {
        sleep(SECOND).await;
        for kind in [ErrorKind::Denied, ErrorKind::InvalidConfig] {
            for _ in 0..5 {
                locks.fail_next(Op::TryAcquire, kind);
            }
        }
        locks.fail_next(Op::ReadWatermark, ErrorKind::Denied);
        sleep(SECOND * 60).await;
        drop(held);
    };
    let periodic = client.lock("b").run_once_per(SECOND * 86_400 * 366, |_| async {});
    let (lock, periodic, permit, ()) =
        tokio::join!(client.lock("a").acquire(), periodic, client.semaphore("c", 1).acquire(), fault);
    assert!(lock.unwrap().is_held() && permit.unwrap().is_held());
    assert_eq!(periodic.unwrap(), Some(()));
}

#[tokio::test(start_paused = true)]
async fn a_lasting_rejection_ends_a_wait() {
    let locks = TestLocks::new();
    let _holder = locks.hold_elsewhere("a").await;
    let waiter = tokio::spawn(locks.client().lock("a").acquire());
    sleep(SECOND).await;
    for _ in 0..1000 {
        locks.fail_next(Op::TryAcquire, ErrorKind::Denied);
    }
    let started = Instant::now();
    assert_eq!(waiter.await.unwrap().unwrap_err().kind(), ErrorKind::Denied);
    assert!((30..35).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_loss_carries_the_last_failure_since_a_success() {
    let locks = TestLocks::new();
    let guard = locks.client().lock("a").acquire().await.unwrap();
    locks.fail_next(Op::Extend, ErrorKind::Unavailable);
    guard.extend(guard.ttl()).await.unwrap_err();
    assert_eq!(guard.last_failure().unwrap().kind(), ErrorKind::Unavailable);
    guard.extend(guard.ttl()).await.unwrap();
    assert!(guard.last_failure().is_none());

    for _ in 0..1000 {
        locks.fail_next(Op::Extend, ErrorKind::Denied);
    }
    guard.lost().await;
    let error = guard.finish().await.unwrap_err();
    let cause = error.source().unwrap().downcast_ref::<Error>().unwrap();
    assert_eq!((error.kind(), cause.kind()), (ErrorKind::Lost, ErrorKind::Denied));
    assert!(error.to_string().ends_with(&format!("the last extension failed: {cause}")), "{error}");
}
