//! The futures of a lock own their state, and are lazy. Under a paused clock.
use std::time::Duration;

use lock_core::{ErrorKind, Op, Release, TestLocks};
use tokio::time::{Instant, sleep};

const WAIT: Duration = Duration::from_secs(5);

#[tokio::test(start_paused = true)]
async fn a_temporary_lock_works_in_select_try_join_and_spawn() {
    let locks = TestLocks::new().client();
    let selected = tokio::select! {
        guard = locks.lock("a").acquire() => guard.unwrap(),
        () = sleep(WAIT) => panic!("the lock is free"),
    };
    let (joined, tried) = tokio::try_join!(locks.lock("b").acquire(), locks.lock("c").try_acquire()).unwrap();
    let spawned = tokio::spawn(locks.lock("d").acquire()).await.unwrap().unwrap();
    let awaited = locks.lock("e").await.unwrap();
    assert_eq!(tokio::spawn(locks.list("")).await.unwrap().unwrap().len(), 5);
    assert!(tokio::spawn(locks.lock("a").inspect()).await.unwrap().unwrap().is_some());
    assert_eq!(tokio::spawn(locks.lock("f").run(|_| async { 7 })).await.unwrap().unwrap(), 7);
    assert_eq!(tokio::spawn(locks.lock("f").force_release(None)).await.unwrap().unwrap(), Release::NotHeld);
    for guard in [selected, joined, tried.unwrap(), spawned, awaited] {
        tokio::spawn(guard.finish()).await.unwrap().unwrap();
    }
    assert_eq!(tokio::spawn(locks.close(WAIT)).await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn nothing_happens_before_the_first_poll() {
    let service = TestLocks::new();
    let locks = service.client();
    let lock = locks.lock("a").wait(WAIT);
    let acquire = lock.acquire();
    let _unpolled = (lock.try_acquire(), lock.try_acquire_for(WAIT), lock.inspect(), lock.force_release(None));
    let _unpolled = (lock.run(|_| async {}), lock.clone().into_future(), locks.list(""), locks.close(WAIT));
    sleep(WAIT * 2).await;
    assert_eq!([Op::TryAcquire, Op::Inspect, Op::ForceRelease, Op::List].map(|op| service.calls(op)), [0; 4]);

    let _other = service.hold_elsewhere("a").await;
    let polled = Instant::now();
    assert_eq!(acquire.await.unwrap_err().kind(), ErrorKind::Timeout);
    assert_eq!(polled.elapsed(), WAIT);
}

#[tokio::test(start_paused = true)]
async fn a_future_outlives_its_client() {
    let acquire = TestLocks::new().client().lock("a").acquire();
    assert!(acquire.await.unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn try_acquire_for_returns_none_for_contention_and_an_error_for_an_outage() {
    let service = TestLocks::new();
    let lock = service.client().lock("a");
    let other = service.hold_elsewhere("a").await;
    for wait in [Duration::ZERO, WAIT] {
        let started = Instant::now();
        assert!(lock.try_acquire_for(wait).await.unwrap().is_none());
        assert_eq!(started.elapsed(), wait);
    }
    let release = async {
        sleep(WAIT / 2).await;
        drop(other);
    };
    let (guard, ()) = tokio::join!(lock.try_acquire_for(WAIT), release);
    guard.unwrap().unwrap().finish().await.unwrap();

    service.hang(Op::TryAcquire);
    assert_eq!(lock.try_acquire_for(WAIT).await.unwrap_err().kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_says_whether_this_client_holds_the_lock() {
    let service = TestLocks::new();
    let locks = service.client();
    let _guard = locks.lock("a").await.unwrap();
    for wait in [Duration::ZERO, WAIT] {
        let own = locks.lock("a").wait(wait).await.unwrap_err();
        assert_eq!(own.kind(), ErrorKind::Timeout);
        assert!(
            own.to_string().ends_with("this or another task of the client holds it; locks are not re-entrant"),
            "{own}"
        );
        let other = service.client().lock("a").wait(wait).await.unwrap_err();
        assert!(other.to_string().ends_with("another client holds it"), "{other}");
    }
    drop(locks.lock("b").min_hold(WAIT * 2).await.unwrap());
    let kept = locks.lock("b").wait(WAIT).await.unwrap_err();
    assert!(kept.to_string().ends_with("this client has not finished releasing it"), "{kept}");
}

#[tokio::test(start_paused = true)]
async fn a_lock_returns_its_name_even_if_that_is_invalid() {
    let locks = TestLocks::new().client();
    assert_eq!(locks.lock("orders/4711").name(), "orders/4711");
    let invalid = locks.lock("a\nb");
    assert_eq!(invalid.name(), "a\nb");
    assert_eq!(invalid.await.unwrap_err().kind(), ErrorKind::InvalidName);
}

#[tokio::test(start_paused = true)]
async fn a_holder_serializes_with_the_fields_of_lockctl() {
    let lock = TestLocks::new().client().lock("a").label("nightly");
    let guard = lock.acquire().await.unwrap();
    let mut holder = lock.inspect().await.unwrap().unwrap();
    holder.since = Some(std::time::UNIX_EPOCH + Duration::from_secs(86_400));
    holder.host = None;
    let expected = serde_json::json!({
        "name": "a", "owner": guard.owner().to_string(), "token": 1, "label": "nightly", "host": null,
        "pid": std::process::id(), "since": "1970-01-02T00:00:00Z", "remaining_ms": 30_000, "mode": "exclusive",
    });
    assert_eq!(serde_json::to_value(holder).unwrap(), expected);
}
