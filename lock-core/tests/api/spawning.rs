//! `spawn`: a body that outlives its caller. Under a paused clock.
use std::future::{pending, ready};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, poll_fn};
use lock_core::{ErrorKind, Finished, LockClient, LossReason, Op, Result, TestLocks};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(30);

type Body = BoxFuture<'static, ()>;
type Handler = fn(LockClient, Body) -> BoxFuture<'static, Result<Finished<()>>>;

/// A handler for each type of guard, with the name of one of its locks.
const HANDLERS: [(&str, Handler); 3] = [
    ("a", |locks, body| async move { locks.lock("a").await?.spawn(|_| body).await }.boxed()),
    ("gpu/permit/0", |locks, body| async move { locks.semaphore("gpu", 1).await?.spawn(|_| body).await }.boxed()),
    ("b", |locks, body| {
        async move { locks.all([locks.lock("a"), locks.lock("b")]).await?.spawn(|_| body).await }.boxed()
    }),
];

async fn held_locks(service: &TestLocks) -> usize {
    service.client().list("").await.unwrap().len()
}

#[tokio::test(start_paused = true)]
async fn the_lock_is_held_until_the_body_ends_although_its_caller_is_dropped() {
    for (name, handler) in HANDLERS {
        let service = TestLocks::new();
        let start = Instant::now();
        assert!(timeout(SECOND, handler(service.client(), sleep(TTL * 3).boxed())).await.is_err());
        let _next = service.client().lock(name).await.unwrap();
        assert_eq!(start.elapsed().as_secs(), (TTL * 3).as_secs(), "{name}");
        assert_eq!(held_locks(&service).await, 1, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_is_dropped_while_it_waits_runs_no_body() {
    for (name, handler) in HANDLERS {
        let service = TestLocks::new();
        let other = service.hold_elsewhere(name).await;
        let (body, ran) = tokio::sync::oneshot::channel();
        let body = async { body.send(()).unwrap() };
        assert!(timeout(SECOND, handler(service.client(), body.boxed())).await.is_err());
        other.finish().await.unwrap();
        assert!(ran.await.is_err(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_stops_the_body_and_releases_the_other_locks() {
    for (name, handler) in HANDLERS {
        let service = TestLocks::new();
        let (witness, dropped) = tokio::sync::oneshot::channel::<()>();
        let running = tokio::spawn(handler(service.client(), pending::<()>().map(|()| drop(witness)).boxed()));
        sleep(SECOND).await;
        service.evict(name).await;
        let error = running.await.unwrap().unwrap_err();
        assert!(error.kind() == ErrorKind::Lost && error.loss_reason() == Some(LossReason::Gone), "{error}");
        assert!(dropped.await.is_err());
        sleep(SECOND).await;
        assert_eq!(held_locks(&service).await, 0, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_releases_the_lock_and_resumes_in_the_caller() {
    for (name, handler) in HANDLERS {
        let service = TestLocks::new();
        let body = async { std::panic::panic_any("ouch") };
        let panic = tokio::spawn(handler(service.client(), body.boxed())).await.unwrap_err().into_panic();
        assert_eq!(panic.downcast_ref::<&str>(), Some(&"ouch"));
        assert_eq!(held_locks(&service).await, 0, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_the_destructor_of_a_stopped_body_resumes_in_the_caller() {
    struct PanicOnDrop;
    impl Drop for PanicOnDrop {
        fn drop(&mut self) {
            std::panic::panic_any("ouch")
        }
    }
    let guard = TestLocks::new().client().lock("a").max_hold(SECOND).await.unwrap();
    let body = async |_| {
        let _resource = PanicOnDrop;
        pending::<()>().await
    };
    let panic = tokio::spawn(guard.spawn(body)).await.unwrap_err().into_panic();
    assert_eq!(panic.downcast_ref::<&str>(), Some(&"ouch"));
}

#[tokio::test(start_paused = true)]
async fn max_hold_stops_a_hung_body_without_a_caller() {
    let service = TestLocks::new();
    let start = Instant::now();
    let (witness, dropped) = tokio::sync::oneshot::channel::<()>();
    let guard = service.client().lock("a").max_hold(TTL * 2).await.unwrap();
    drop(guard.spawn(|_| pending::<()>().map(|()| drop(witness))));
    assert!(dropped.await.is_err());
    let _next = service.client().lock("a").await.unwrap();
    assert_eq!(start.elapsed().as_secs(), (TTL * 2).as_secs());
}

#[tokio::test(start_paused = true)]
async fn max_hold_is_the_reason_of_the_error() {
    let guard = TestLocks::new().client().lock("a").max_hold(SECOND).await.unwrap();
    let error = guard.spawn(|_| pending::<()>()).await.unwrap_err();
    assert!(error.loss_reason() == Some(LossReason::MaxHold) && !error.body_completed(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_late_loss_comes_with_the_value() {
    let service = TestLocks::new();
    let locks = service.client();

    let other = service.clone();
    let done = locks.lock("a").await.unwrap().spawn(async move |_| other.evict("a").map(|()| 7).await).await.unwrap();
    assert_eq!((done.value, done.loss), (7, Some(LossReason::Gone)));

    // The body does not yield between the loss and its end.
    let clock = service.clock().clone();
    let done = locks.lock("b").ttl(TTL).await.unwrap().spawn(async move |_| clock.jump(TTL)).await.unwrap();
    assert_eq!(done.loss, Some(LossReason::Expired));
}

#[tokio::test(start_paused = true)]
async fn a_failed_release_is_neither_an_error_nor_a_loss() {
    let faults: [fn(&TestLocks); 4] = [
        |service| service.fail_next(Op::Release, ErrorKind::Unavailable),
        |service| service.fail_next(Op::Release, ErrorKind::Denied),
        |service| service.lose_reply(Op::Release),
        |service| service.hang(Op::Release),
    ];
    for fault in faults {
        let service = TestLocks::new();
        fault(&service);
        let done = service.client().lock("a").await.unwrap().spawn(async |_| 7).await.unwrap();
        assert_eq!((done.value, done.loss), (7, None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_polls_late_delays_no_release_and_sees_no_loss() {
    let service = TestLocks::new();
    let locks = service.client();
    let running = locks.lock("a").max_hold(SECOND).await.unwrap().spawn(async |_| 7);
    sleep(SECOND / 2).await;
    assert_eq!(held_locks(&service).await, 0);
    sleep(TTL).await;
    locks.close(SECOND).await;
    let done = running.await.unwrap();
    assert_eq!((done.value, done.loss), (7, None));
}

#[tokio::test(start_paused = true)]
async fn no_body_starts_under_a_lock_that_is_lost_or_released() {
    let locks = TestLocks::new().client();
    let lost = locks.lock("a").max_hold(SECOND).await.unwrap();
    let released = locks.lock("b").await.unwrap();
    released.release().await.unwrap();
    sleep(SECOND).await;
    for (guard, reason) in [(lost, Some(LossReason::MaxHold)), (released, None)] {
        let error = guard.spawn(|_| -> Body { unreachable!("it must not be called") }).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Lost && error.loss_reason() == reason, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_future_of_the_body_is_dropped_before_the_release() {
    struct AssertHeldOnDrop(Arc<lock_core::Lease>);
    impl Drop for AssertHeldOnDrop {
        fn drop(&mut self) {
            assert!(self.0.is_held());
        }
    }
    let guard = TestLocks::new().client().lock("a").await.unwrap();
    let running = guard.spawn(|lease| {
        let resource = AssertHeldOnDrop(lease);
        poll_fn(move |_| {
            let resource = &resource;
            Poll::Ready(resource.0.is_held())
        })
    });
    assert!(running.await.unwrap().value);
}

#[tokio::test(start_paused = true)]
async fn the_closure_may_borrow_and_receives_the_leases() {
    let locks = TestLocks::new().client();
    let name = String::from("b");
    let set = locks.all([locks.lock("a"), locks.lock("b")]).await.unwrap();
    let token = set.token("b");
    let running = set.spawn(|leases| ready(leases.token(&name)));
    drop(name);
    assert_eq!(tokio::spawn(running).await.unwrap().unwrap().value, token);

    let permit = locks.semaphore("gpu", 4).await.unwrap();
    let slot = permit.slot();
    assert_eq!(permit.spawn(async |lease| lease.slot()).await.unwrap().value, Some(slot));
}

#[tokio::test(start_paused = true)]
async fn the_body_runs_in_the_span_of_its_caller() {
    // At this level there is no span `lock.hold` in between.
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::fmt().with_test_writer().finish());
    let guard = TestLocks::new().client().lock("a").await.unwrap();
    let span = tracing::info_span!("request");
    let running = span.in_scope(|| guard.spawn(async |_| tracing::Span::current().id()));
    assert_eq!(running.await.unwrap().value, Some(span.id().unwrap()));
}
