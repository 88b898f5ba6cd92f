//! Sets of locks that are acquired together.
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::{ErrorKind, LockClient, LossReason, MultiLock, Op, Release, TestLocks};
use tokio::time::{Instant, sleep};

use super::{SECOND, settle};

fn all(client: &LockClient, names: &[&str]) -> MultiLock {
    client.all(names.iter().map(|name| client.lock(*name)))
}

#[tokio::test(start_paused = true)]
async fn an_invalid_set_is_refused_before_any_lock_is_requested() {
    let locks = TestLocks::new();
    let client = locks.client();
    for (set, message) in [
        (vec![], "expected at least one lock"),
        (vec![client.lock("a"), client.lock("b\n")], "control character"),
        (vec![client.lock("a"), client.lock("b").ttl(Duration::ZERO)], "invalid TTL"),
        (vec![client.lock("a"), locks.client().lock("a")], "belongs to another client"),
    ] {
        let error = client.all(set).await.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
    }
    assert_eq!(locks.calls(Op::TryAcquire), 0);
}

#[tokio::test(start_paused = true)]
async fn duplicates_are_merged_and_each_lock_keeps_its_options_and_token() {
    let locks = TestLocks::new();
    let client = locks.client();
    let set = client.all([client.lock("b").ttl(SECOND * 10), client.lock("a"), client.lock("b")]).await.unwrap();
    let leases = Vec::from_iter(set.iter().map(|lease| (lease.name().as_str(), lease.ttl().as_secs())));
    assert_eq!(leases, [("a", 30), ("b", 10)]);
    assert_eq!(set.token("b"), client.lock("b").inspect().await.unwrap().unwrap().token);
    assert_eq!(set.token("c"), None);
    assert!(set.remaining() <= SECOND * 10);
    set.extend(SECOND * 60).await.unwrap();
    assert!(set.remaining() > SECOND * 59);
    assert_eq!(set.release().await.unwrap(), Release::Released);
    assert_eq!(set.release().await.unwrap(), Release::NotHeld);
    assert_eq!(client.list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn a_refused_set_has_released_its_locks_when_it_returns() {
    let locks = TestLocks::new();
    let _blocker = locks.hold_elsewhere("c").await;
    let set = all(&locks.client(), &["c", "b", "a"]).min_hold(SECOND * 20);
    assert!(set.try_acquire().await.unwrap().is_none());
    assert_eq!(locks.calls(Op::Release), 2);
    for wait in [Duration::ZERO, SECOND] {
        let error = set.clone().wait(wait).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Timeout && error.to_string().starts_with(r#"lock "c""#), "{error}");
        drop(locks.hold_elsewhere("a").await);
        settle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_shortest_wait_is_the_deadline_even_if_releases_hang() {
    let locks = TestLocks::new();
    let client = locks.client();
    let _blocker = locks.hold_elsewhere("b").await;
    locks.hang(Op::Release);
    let started = Instant::now();
    let error = client.all([client.lock("a").wait(SECOND * 3), client.lock("b")]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout);
    assert!((SECOND * 3..SECOND * 4).contains(&started.elapsed()), "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_deadline_between_two_locks_is_a_timeout_and_not_an_outage() {
    let locks = TestLocks::new();
    for _ in 0..2 {
        locks.delay_next(Op::TryAcquire, SECOND / 10);
    }
    let tried = all(&locks.client(), &["a", "b"]).try_acquire_for(SECOND * 15 / 100).await;
    assert!(tried.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn the_other_locks_stay_held_until_a_lost_set_is_released() {
    let locks = TestLocks::new();
    let client = locks.client();
    let set = all(&client, &["a", "b"]).await.unwrap();
    locks.evict("b").await;
    let (name, reason) = set.lost().await;
    assert_eq!(name.as_str(), "b");
    assert_eq!(reason, LossReason::Gone);
    assert!(!set.is_held());
    assert_eq!(set.remaining(), Duration::ZERO);
    sleep(SECOND * 100).await;
    assert!(client.lock("a").inspect().await.unwrap().is_some());
    let error = set.finish().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Lost && error.to_string().starts_with(r#"lock "b""#), "{error}");
    assert_eq!(client.list("").await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_any_lock_drops_the_body() {
    for name in ["a", "b"] {
        let locks = TestLocks::new();
        let running = tokio::spawn(all(&locks.client(), &["a", "b"]).run(|_| pending::<()>()));
        settle().await;
        locks.evict(name).await;
        assert_eq!(running.await.unwrap().unwrap_err().kind(), ErrorKind::Lost);
        settle().await;
        assert_eq!(locks.client().list("").await.unwrap(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn leases_that_expire_during_the_wait_are_acquired_again() {
    let locks = TestLocks::new();
    let blocker = locks.hold_elsewhere("b").await;
    let set = all(&locks.client(), &["a", "b"]).auto_extend(false).ttl(SECOND * 4);
    assert_eq!(set.clone().wait(SECOND * 10).await.unwrap_err().kind(), ErrorKind::Timeout);
    // The deadline falls between a loss and the next start.
    assert_eq!(set.clone().wait(SECOND * 4).await.unwrap_err().kind(), ErrorKind::Timeout);
    let waiting = tokio::spawn(set.acquire());
    sleep(SECOND * 10).await;
    drop(blocker);
    assert!(waiting.await.unwrap().unwrap().is_held());
}

#[tokio::test(start_paused = true)]
async fn the_guards_of_a_set_are_sorted_and_can_be_released_separately() {
    let client = TestLocks::new().client();
    let mut guards = all(&client, &["b", "a"]).await.unwrap().into_guards();
    guards.remove(0).finish().await.unwrap();
    let held = client.list("").await.unwrap();
    assert_eq!(Vec::from_iter(held.iter().map(|holder| holder.name.as_str())), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn each_member_of_a_large_set_has_its_token_and_is_watched() {
    let locks = TestLocks::new();
    let client = locks.client();
    let set = client.all((0..1000).map(|number| client.lock(format!("orders/{number}")))).await.unwrap();
    assert!(set.iter().all(|lease| set.token(lease.name().as_str()) == Some(lease.token())));
    let lost = tokio::spawn(set.lost());
    set.extend(SECOND * 60).await.unwrap();
    locks.evict("orders/777").await;
    let (name, reason) = lost.await.unwrap();
    assert_eq!((name.as_str(), reason), ("orders/777", LossReason::Gone));
}

#[tokio::test(start_paused = true)]
async fn an_expiry_is_noticed_before_the_keeper_runs_even_after_extensions() {
    let locks = TestLocks::new();
    let client = locks.client();
    let set = client.all([client.lock("a").ttl(SECOND * 600), client.lock("b").ttl(SECOND * 3)]).await.unwrap();
    let mut lost = pin!(set.lost());
    for _ in 0..3 {
        assert_eq!(lost.as_mut().now_or_never(), None);
        sleep(SECOND * 4).await;
    }
    assert_eq!(lost.as_mut().now_or_never(), None);
    locks.clock().jump(SECOND * 3);
    let (name, reason) = lost.now_or_never().unwrap();
    assert_eq!((name.as_str(), reason), ("b", LossReason::Expired));
}
