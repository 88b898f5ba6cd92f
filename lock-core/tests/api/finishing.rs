//! `finish` and `run` report a lease that did not last. Under a paused clock, unless a test needs a second thread.
use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use lock_core::{ErrorKind, LockClient, MemoryBackend, Op, TestLocks};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

const TTL: Duration = Duration::from_secs(30);

/// A body that finishes immediately. Its destructor runs after `run` has checked the lease, and before the release.
struct BeforeRelease<F: FnMut()>(F);

impl<F: FnMut()> Future for BeforeRelease<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

impl<F: FnMut()> Drop for BeforeRelease<F> {
    fn drop(&mut self) {
        self.0();
    }
}

#[tokio::test(start_paused = true)]
async fn finish_releases_a_lease_that_lasted() {
    let lock = TestLocks::new().client().lock("a");
    let guard = lock.acquire().await.unwrap();
    sleep(TTL * 3).await;
    guard.finish().await.unwrap();
    assert_eq!(lock.inspect().await.unwrap(), None);

    let guard = lock.acquire().await.unwrap();
    guard.release().await.unwrap();
    guard.finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn finish_reports_an_expired_lease() {
    let guard = TestLocks::new().client().lock("a").auto_extend(false).await.unwrap();
    sleep(TTL).await;
    assert_eq!(guard.finish().await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_only_the_release_reveals_is_reported() {
    let service = TestLocks::new();
    service.hang(Op::Watch);
    let lock = service.client().lock("a");
    let guard = lock.acquire().await.unwrap();
    service.evict("a").await;
    assert!(guard.is_held());
    let error = guard.finish().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Lost);
    assert!(error.to_string().contains("the service lost it"), "{error}");

    assert_eq!(lock.run(|_| service.evict("a")).await.unwrap_err().kind(), ErrorKind::Lost);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn run_reports_a_loss_that_the_client_notices_just_before_the_release() {
    let runtime = Handle::current();
    for min_hold in [Duration::ZERO, TTL] {
        let lock = LockClient::new(MemoryBackend::new()).lock("a").min_hold(min_hold);
        let result = lock.run(|lease| {
            let lock = &lock;
            let runtime = &runtime;
            BeforeRelease(move || {
                let lose = async {
                    lock.force_release(None).await.unwrap();
                    timeout(TTL, lease.lost()).await.unwrap();
                };
                thread::scope(|scope| scope.spawn(|| runtime.block_on(lose)).join().unwrap());
            })
        });
        assert_eq!(result.await.unwrap_err().kind(), ErrorKind::Lost);
    }
}

#[tokio::test(start_paused = true)]
async fn run_succeeds_if_the_lease_expires_between_the_body_and_the_release() {
    let service = TestLocks::new();
    service.client().lock("a").run(|_| BeforeRelease(|| service.clock().jump(TTL))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_loss_during_min_hold_fails_finish_but_not_run() {
    let service = TestLocks::new();
    let lock = service.client().lock("a").min_hold(TTL);
    let evict = async || {
        sleep(TTL / 2).await;
        service.evict("a").await;
    };
    let (finished, ()) = tokio::join!(lock.acquire().await.unwrap().finish(), evict());
    assert_eq!(finished.unwrap_err().kind(), ErrorKind::Lost);
    let (value, ()) = tokio::join!(lock.run(|_| async { 7 }), evict());
    assert_eq!(value.unwrap(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_release_whose_response_was_lost_is_not_a_loss() {
    let service = TestLocks::new();
    let lock = service.client().lock("a");
    service.lose_reply(Op::Release);
    assert_eq!(lock.acquire().await.unwrap().finish().await.unwrap_err().kind(), ErrorKind::Unavailable);

    let guard = lock.acquire().await.unwrap();
    service.lose_reply(Op::Release);
    guard.release().await.unwrap_err();
    guard.finish().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_release_that_arrives_after_the_deadline_is_not_a_loss() {
    let service = TestLocks::new();
    let guard = service.client().lock("a").ttl(Duration::from_secs(1)).await.unwrap();
    service.hang(Op::Release);
    let heal = async {
        sleep(Duration::from_secs(2)).await;
        service.heal();
    };
    let (finished, ()) = tokio::join!(guard.finish(), heal);
    finished.unwrap();
}
