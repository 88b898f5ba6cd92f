//! What the default subscriber prints when things go wrong. Under a paused clock.
use std::time::Duration;

use crate::captured::CapturedLog;
use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

const OUTAGE: Duration = Duration::from_secs(200);

#[tokio::test(start_paused = true)]
async fn an_outage_is_logged_unlike_contention_and_at_a_limited_rate() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let service = TestLocks::new();
    let locks = service.client();
    let _other = service.hold_elsewhere("a").await;
    timeout(OUTAGE, locks.lock("a")).await.unwrap_err();
    assert_eq!(log.events("lock.waiting", "another client holds it").len(), 3);
    assert_eq!(log.lines().len(), 3);

    service.hang(Op::TryAcquire);
    let waiters = Vec::from_iter((0..100).map(|number| tokio::spawn(locks.lock(number.to_string()).acquire())));
    sleep(OUTAGE).await;
    let unavailable = log.events("lock.unavailable", "no response from the service within 5s");
    assert!((7..=10).contains(&unavailable.len()), "{unavailable:#?}");
    assert!(unavailable[0].contains("WARN") && unavailable[0].ends_with("suppressed=0"), "{unavailable:#?}");
    assert!(!unavailable[3].ends_with("suppressed=0"), "{unavailable:#?}");
    assert_eq!(log.events("lock.waiting", "waiting for the lock service").len(), 300);

    service.heal();
    for waiter in waiters {
        waiter.await.unwrap().unwrap().finish().await.unwrap();
    }
    assert_eq!(log.events("lock.recovered", "").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn polling_during_an_outage_does_not_flood_the_log() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let service = TestLocks::new();
    let lock = service.client().lock("a");
    for _ in 0..100 {
        service.fail_next(Op::TryAcquire, ErrorKind::Unavailable);
        lock.try_acquire().await.unwrap_err();
    }
    assert_eq!(log.events("lock.not_acquired", "").len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_this_clients_own_lock_is_logged_as_such() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let lock = TestLocks::new().client().lock("a");
    let _guard = lock.acquire().await.unwrap();
    timeout(OUTAGE, lock).await.unwrap_err();
    assert_eq!(log.events("lock.waiting", "not re-entrant").len(), 3);
}

#[tokio::test(start_paused = true)]
async fn failed_releases_and_extensions_are_logged() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let service = TestLocks::new();
    let locks = service.client();
    service.fail_next(Op::Release, ErrorKind::Denied);
    locks.lock("a").run(|_| async {}).await.unwrap();
    assert_eq!(log.events("lock.release_failed", "name=a").len(), 1);
    assert_eq!(log.events("lock.release_failed", "will_retry=false").len(), 1);

    service.fail_next(Op::Release, ErrorKind::Unavailable);
    drop(locks.lock("b").await.unwrap());
    let guard = locks.lock("c").await.unwrap();
    service.hang(Op::Extend);
    guard.lost().await;
    assert_eq!(log.events("lock.release_failed", "will_retry=true").len(), 1);
    for event in ["lock.extension_failed", "lock.at_risk", "lock.lost"] {
        assert!(!log.events(event, "name=c").is_empty(), "{event}: {:#?}", log.lines());
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_skip_that_another_period_causes_is_a_warning() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let job = TestLocks::new().client().lock("a");
    sleep(Duration::from_secs(60)).await;
    for seconds in [60, 60, 3600] {
        job.run_once_per(Duration::from_secs(seconds), async |_| ()).await.unwrap();
    }
    let [recorded, other] = &log.events("lock.skipped", "")[..] else { panic!("{:#?}", log.lines()) };
    assert!(recorded.contains("INFO") && recorded.contains("reason=recorded"), "{recorded}");
    assert!(
        other.contains("WARN") && other.contains("not a period of 1h") && other.contains("other_period"),
        "{other}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_loop_of_a_job_logs_its_error() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let job = TestLocks::new().client().lock("a").every(Duration::from_secs(60));
    tokio::spawn(job.run_until_stopped(async |_| Err("no mail server")));
    sleep(Duration::from_secs(30)).await;
    let [line] = &log.events("lock.job_failed", "name=a")[..] else { panic!("{:#?}", log.lines()) };
    assert!(line.contains("WARN") && line.contains("cause=job error=no mail server"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_is_logged_with_its_remaining_time_and_a_hand_off_is_not() {
    let log = CapturedLog::default();
    let _logging = tracing::subscriber::set_default(log.subscriber());
    let service = TestLocks::new();
    let builder = LockClient::builder(service.clone()).clock(service.clock().clone()).on_runtime(Handle::current());
    let lock = builder.takeover_delay(Duration::from_secs(10)).unwrap().build().lock("a");
    let first = lock.acquire().await.unwrap();
    service.delay_next(Op::RaiseWatermark, Duration::from_millis(100));
    drop(first);
    let _evicted = lock.acquire().await.unwrap();
    service.evict("a").await;
    drop(lock.acquire().await.unwrap());
    let [line] = &log.events("lock.takeover", "name=a")[..] else { panic!("{:#?}", log.lines()) };
    assert!(line.contains("WARN") && line.contains("did not release") && line.contains("remaining_ms=9520"), "{line}");
}
