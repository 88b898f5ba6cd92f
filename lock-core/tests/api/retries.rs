//! When, and for how long, failed requests are retried. Under a paused clock.
use std::time::Duration;

use crate::scripted::{Scripted, TTL};
use lock_core::{Attempt, Contention, Error, ErrorKind, Op, Place, TestLocks};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

fn busy() -> Error {
    Error::new(ErrorKind::Unavailable, "busy").without_effect()
}

#[tokio::test(start_paused = true)]
async fn a_release_is_retried_for_as_long_as_an_unconfirmed_extension_may_last() {
    let faults: [fn(&TestLocks); 2] =
        [|service| service.lose_reply(Op::Extend), |service| service.delay_next(Op::Extend, HOUR)];
    for fault in faults {
        let service = TestLocks::new();
        let locks = service.client();
        let guard = locks.lock("a").await.unwrap();
        fault(&service);
        guard.extend(HOUR).await.unwrap_err();
        service.hang(Op::Release);
        drop(guard);
        sleep(TTL * 4).await;
        assert_eq!(locks.close(SECOND).await, ["a".parse().unwrap()]);
        service.heal();
        assert_eq!(locks.close(SECOND * 5).await, []);
        assert_eq!(service.client().lock("a").inspect().await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_retries_after_the_requested_delay() {
    for delay in [SECOND / 20, SECOND * 20] {
        let (service, locks) = Scripted::default().client();
        service.will_attempt(Err(busy().with_retry_after(delay)));
        service.hints.notify_one();
        let started = Instant::now();
        let _guard = locks.lock("a").await.unwrap();
        assert_eq!(started.elapsed(), delay);
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_delay_outlasts_neither_the_wait_nor_a_place_in_the_queue() {
    let (service, locks) = Scripted::default().client();
    service.will_attempt(Err(busy().with_retry_after(Duration::MAX)));
    let started = Instant::now();
    let error = locks.lock("a").wait(SECOND).await.unwrap_err();
    assert_eq!(started.elapsed(), SECOND);
    assert_eq!(error.retry_after(), Some(Duration::MAX));

    service.will_attempt(Ok(Attempt::Contended(Contention::new().with_place(Place::new("1")))));
    service.will_attempt(Err(busy().with_retry_after(HOUR)));
    let started = Instant::now();
    let _guard = locks.lock("a").await.unwrap();
    assert!((TTL / 3..TTL / 2).contains(&started.elapsed()), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_upper_bound_does_not_lengthen_the_backoff() {
    let (service, locks) = Scripted::default().client();
    service.will_attempt(Err(busy().with_retry_within(HOUR)));
    let started = Instant::now();
    let _guard = locks.lock("a").await.unwrap();
    assert!(started.elapsed() < SECOND, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_extension_is_retried_after_the_requested_delay_or_before_the_deadline() {
    for delay in [SECOND * 8, HOUR] {
        let (service, locks) = Scripted::default().client();
        service.will_extend(Err(busy().with_retry_after(delay)));
        let guard = locks.lock("a").await.unwrap();
        while service.claims(Op::Extend).is_empty() {
            sleep(SECOND / 10).await;
        }
        sleep(SECOND * 7).await;
        assert_eq!(service.claims(Op::Extend).len(), 1);
        sleep(SECOND * 2).await;
        assert_eq!(service.claims(Op::Extend).len(), if delay == HOUR { 1 } else { 2 });
        sleep(TTL * 2).await;
        guard.finish().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_is_retried_after_the_requested_delay() {
    let (service, locks) = Scripted::default().client();
    service.will_release(Err(busy().with_retry_after(SECOND * 8)));
    drop(locks.lock("a").await.unwrap());
    sleep(SECOND * 7).await;
    assert_eq!(service.claims(Op::Release).len(), 1);
    sleep(SECOND * 2).await;
    assert_eq!(service.claims(Op::Release).len(), 2);
}
