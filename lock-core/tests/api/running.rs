//! `run`: a body under a lock. Under a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use lock_core::{ErrorKind, FencingToken, LossReason, Op, TestLocks};
use tokio::time::sleep;

const TTL: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn the_bodys_value_is_returned_and_the_lock_released() {
    let locks = TestLocks::new();
    let lock = locks.client().lock("a").ttl(TTL);
    let (token, held): (FencingToken, bool) = lock
        .run(async |lease| {
            sleep(TTL * 5).await;
            (lease.token(), lease.is_held())
        })
        .await
        .unwrap();
    assert!(held);
    assert!(lock.try_acquire().await.unwrap().unwrap().token() > token);
}

#[tokio::test(start_paused = true)]
async fn the_bodys_own_error_passes_through() {
    let locks = TestLocks::new();
    let outcome = locks.client().lock("a").run(async |_| Err::<(), _>("no")).await;
    assert_eq!(outcome.unwrap(), Err("no"));
    assert!(locks.client().lock("a").inspect().await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_loss_drops_the_body() {
    struct SetOnDrop(Arc<AtomicBool>);
    impl Drop for SetOnDrop {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let locks = TestLocks::new();
    let dropped = Arc::<AtomicBool>::default();
    let lock = locks.client().lock("a").ttl(TTL);
    let running = tokio::spawn({
        let witness = SetOnDrop(Arc::clone(&dropped));
        async move {
            lock.run(async move |_| {
                let _witness = witness;
                std::future::pending::<()>().await
            })
            .await
        }
    });
    sleep(TTL * 2).await;
    assert!(!dropped.load(Ordering::Relaxed));
    locks.evict("a").await;
    let error = running.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert_eq!(error.loss_reason(), Some(LossReason::Gone));
    assert!(!error.body_completed());
    assert!(dropped.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_body_that_finishes_after_the_loss_has_lost() {
    let locks = TestLocks::new();
    let clock = locks.clock().clone();
    let lock = locks.client().lock("a").ttl(TTL);
    // The body does not yield between the loss and its end.
    let error = lock.run(async |_| clock.jump(TTL)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert_eq!(error.loss_reason(), Some(LossReason::Expired));
    assert!(error.body_completed());
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_the_release_reveals_follows_a_completed_body() {
    let service = TestLocks::new();
    let locks = service.client();
    let errors = [
        locks.lock("a").run(|_| service.evict("a")).await,
        locks.semaphore("gpu", 1).run(|slot, _| service.evict_permit("gpu", slot)).await,
        locks.all([locks.lock("b"), locks.lock("c")]).run(|_| service.evict("c")).await,
        locks.lock("d").run_once_per(TTL, |_| service.evict("d")).await.map(drop),
    ];
    for error in errors.map(Result::unwrap_err) {
        assert_eq!(error.loss_reason(), Some(LossReason::Gone), "{error}");
        assert!(error.body_completed() && error.to_string().ends_with("; the work had completed"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_whose_success_is_not_recorded_has_completed() {
    let service = TestLocks::new();
    let job = |name| service.client().lock(name).ttl(TTL).max_hold(TTL).every(TTL * 100).record_on_success();

    let deny_record = async |_| {
        service.fail_next(Op::RaiseWatermark, ErrorKind::Denied);
        Ok::<_, ()>(())
    };
    let error = job("a").run_once(deny_record).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.body_completed() && !error.had_no_effect(), "{error}");

    let hang_record = async |_| {
        service.hang(Op::RaiseWatermark);
        Ok::<_, ()>(())
    };
    let error = job("b").run_once(hang_record).await.unwrap_err();
    assert!(error.loss_reason() == Some(LossReason::MaxHold) && error.body_completed(), "{error}");

    service.heal();
    let error = job("c").run_once(|_| std::future::pending::<Result<(), ()>>()).await.unwrap_err();
    assert!(error.loss_reason() == Some(LossReason::MaxHold) && !error.body_completed(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_a_guard_have_the_reason_of_its_loss() {
    let locks = TestLocks::new().client();
    let released = locks.lock("a").await.unwrap();
    released.release().await.unwrap();
    assert_eq!(released.extend(TTL).await.unwrap_err().loss_reason(), None);

    let closed = locks.lock("b").await.unwrap();
    locks.close(TTL).await;
    assert_eq!(closed.extend(TTL).await.unwrap_err().loss_reason(), Some(LossReason::Closed));
    assert_eq!(closed.finish().await.unwrap_err().loss_reason(), Some(LossReason::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_failed_release_does_not_cost_the_value() {
    let locks = TestLocks::new();
    locks.fail_next(Op::Release, ErrorKind::Unavailable);
    assert_eq!(locks.client().lock("a").run(async |_| 7).await.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_panic_gives_the_lock_back_and_goes_on() {
    let locks = TestLocks::new();
    let lock = locks.client().lock("a").ttl(TTL);
    let running = tokio::spawn({
        let lock = lock.clone();
        async move { lock.run(async |_| std::panic::panic_any("ouch")).await }
    });
    let panic = running.await.unwrap_err().into_panic();
    assert_eq!(panic.downcast_ref::<&str>(), Some(&"ouch"));
    assert!(lock.try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn the_body_does_not_run_without_the_lock() {
    let locks = TestLocks::new();
    let elsewhere = locks.hold_elsewhere("a").await;
    let lock = locks.client().lock("a").wait(Duration::from_secs(1));
    let outcome = lock.run(async |_| unreachable!("it must not run")).await;
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Timeout);
    drop(elsewhere);
}
