//! A caller that leaves a takeover at any step leaves the lock free and its mark closed, on a paused clock.
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use lock_core::{ErrorKind, LockClient, Op, TestLocks};
use tokio::time::{sleep, timeout};

use crate::takeover::{DELAY, SECOND, assert_takes, client, read_mark};

const ROUND_TRIP: Duration = Duration::from_millis(100);

const LOCKS: [&str; 3] = ["a", "b", "gpu/permit/0"];

/// Returns a service whose responses take a round trip.
fn distant_service() -> TestLocks {
    let service = TestLocks::new();
    for op in [Op::TryAcquire, Op::Extend, Op::Release, Op::ReadWatermark, Op::RaiseWatermark] {
        (0..100).for_each(|_| service.delay_next(op, ROUND_TRIP));
    }
    service
}

/// Returns a time within each of the first round trips, and each time between two of them.
fn steps() -> impl Iterator<Item = Duration> {
    (0..24).map(|halves| ROUND_TRIP * halves / 2)
}

const CALLERS: [fn(&LockClient) -> LocalBoxFuture<'static, ()>; 5] = [
    |locks| locks.lock("a").acquire().map(drop).boxed_local(),
    |locks| locks.semaphore("gpu", 1).acquire().map(drop).boxed_local(),
    |locks| locks.all([locks.lock("a"), locks.lock("b")]).acquire().map(drop).boxed_local(),
    |locks| locks.election("a").campaign(async |_| ()).map(drop).boxed_local(),
    |locks| locks.lock("a").run_once_per(SECOND * 3600, async |_| ()).map(drop).boxed_local(),
];

async fn assert_nothing_is_left(service: &TestLocks, case: &str) {
    assert_eq!(service.client().list("").await.unwrap(), [], "{case}");
    for name in LOCKS {
        let sequence = read_mark(service, name).await / 1000;
        assert!(sequence.is_multiple_of(2), "{case}: the mark of {name} is open");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_leaves_nothing() {
    for (number, caller) in CALLERS.iter().enumerate() {
        for step in steps() {
            let service = distant_service();
            let _ = timeout(step, caller(&client(&service))).await;
            sleep(ROUND_TRIP * 4).await;
            assert_nothing_is_left(&service, &format!("caller {number}, after {step:?}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn closing_leaves_nothing() {
    for (number, caller) in CALLERS.iter().enumerate() {
        for step in steps() {
            let service = distant_service();
            let locks = client(&service);
            let close = async {
                sleep(step).await;
                assert_eq!(locks.close(SECOND).await, []);
                assert_nothing_is_left(&service, &format!("caller {number}, after {step:?}")).await;
            };
            tokio::join!(caller(&locks), close);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn draining_leaves_nothing() {
    for (number, caller) in CALLERS.iter().enumerate() {
        for step in steps() {
            let service = distant_service();
            let locks = client(&service);
            let drain = async {
                sleep(step).await;
                assert_eq!(locks.drain(SECOND).await, []);
                assert_nothing_is_left(&service, &format!("caller {number}, after {step:?}")).await;
            };
            tokio::join!(caller(&locks), drain);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_takeover_that_outlasts_close_returns_no_guard() {
    let service = TestLocks::new();
    let locks = client(&service);
    service.delay_next(Op::RaiseWatermark, SECOND * 2);
    let close = async {
        sleep(SECOND).await;
        locks.close(Duration::ZERO).await
    };
    let (acquired, unreleased) = tokio::join!(locks.lock("a").acquire(), close);
    assert_eq!(acquired.unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(unreleased, ["a".parse::<lock_core::LockName>().unwrap()]);
    assert_eq!(locks.close(SECOND).await, []);
    assert_nothing_is_left(&service, "after the second close").await;
}

#[tokio::test(start_paused = true)]
async fn closing_during_an_outage_of_the_opening_is_reported_as_closed() {
    let service = TestLocks::new();
    let locks = client(&service);
    service.hang(Op::RaiseWatermark);
    let close = async {
        sleep(SECOND).await;
        locks.close(SECOND).await
    };
    let (acquired, _) = tokio::join!(locks.lock("a").acquire(), close);
    assert_eq!(acquired.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test(start_paused = true)]
async fn a_host_that_skips_a_run_and_closes_does_not_delay_the_next() {
    for length in steps() {
        let service = distant_service();
        let job = |locks: &LockClient| locks.lock("a").every(SECOND * 3600).record_on_success();
        let work = |_| sleep(length).map(Ok::<(), ()>);
        let skip = async {
            sleep(ROUND_TRIP).await;
            let locks = client(&service);
            assert_eq!(job(&locks).run_once(work).await.unwrap(), Ok(None));
            assert_eq!(locks.close(SECOND).await, []);
        };
        let (ran, ()) = tokio::join!(job(&client(&service)).run_once(work), skip);
        assert_eq!(ran.unwrap(), Ok(Some(())));
        assert_nothing_is_left(&service, &format!("a job of {length:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_has_gone_opens_no_closed_mark() {
    let service = distant_service();
    timeout(ROUND_TRIP * 3 / 2, client(&service).lock("a").acquire()).await.unwrap_err();
    sleep(ROUND_TRIP * 2).await;
    assert_eq!([Op::RaiseWatermark, Op::Release].map(|op| service.calls(op)), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_has_gone_does_not_keep_the_lock_through_an_outage_of_marks() {
    let service = TestLocks::new();
    service.hang(Op::ReadWatermark);
    timeout(SECOND, client(&service).lock("a").acquire()).await.unwrap_err();
    sleep(DELAY).await;
    assert_eq!(service.client().list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_single_attempt_completes_the_opening_of_its_mark_after_a_timeout() {
    for op in [Op::RaiseWatermark, Op::Extend] {
        let service = TestLocks::new();
        service.delay_next(op, DELAY);
        client(&service).lock("a").try_acquire().await.unwrap().unwrap().finish().await.unwrap();
        assert_nothing_is_left(&service, &format!("{op:?}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn min_hold_keeps_the_lock_but_not_the_mark() {
    let service = TestLocks::new();
    drop(client(&service).lock("a").min_hold(DELAY).await.unwrap());
    sleep(ROUND_TRIP).await;
    assert_eq!(read_mark(&service, "a").await, 2310);
    drop(assert_takes(9, client(&service).lock("a").acquire()).await);
}
