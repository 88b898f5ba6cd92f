//! Pub/Sub notifications of a release, and polling where they do not arrive.
use std::time::Duration;

use lock_core::{Clock, LockClient, LockGuard, Result};
use lock_redis::RedisBackend;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::support::{LONG, Redis, until};

/// Much longer than the polling interval, and much shorter than the TTL.
const SOON: Duration = Duration::from_secs(20);

async fn acquired_soon(waiter: JoinHandle<Result<LockGuard>>) -> LockGuard {
    timeout(SOON, waiter).await.expect("a release was missed").unwrap().unwrap()
}

pub(crate) async fn a_briefly_held_lock_needs_no_subscription() {
    let redis = Redis::start().await;
    let lock = redis.client().lock("a");
    for _ in 0..200 {
        lock.acquire().await.unwrap().release().await.unwrap();
    }
    // On a busy machine, a lock is sometimes held long enough for a subscription.
    let subscribed = redis.calls("subscribe").await;
    assert!(subscribed < 20, "{subscribed} subscriptions for 200 brief holds");
    let _guard = lock.acquire().await.unwrap();
    until(async || redis.calls("subscribe").await > subscribed).await;
}

pub(crate) async fn a_lock_deleted_without_a_notification_is_acquired_long_before_its_ttl() {
    let redis = Redis::start().await;
    let _: () = redis.command("SET lock:a outsider PX 600000").await;
    let lock = redis.client().lock("a").ttl(LONG);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    until(async || redis.calls("subscribe").await > 0).await;
    let _: () = redis.command("DEL lock:a").await;
    acquired_soon(waiter).await.release().await.unwrap();
}

pub(crate) async fn without_permission_to_subscribe_a_waiter_polls() {
    let redis = Redis::start().await;
    let _: () = redis.command("ACL SETUSER app on nopass ~lock:* resetchannels +@all").await;
    let backend = RedisBackend::new(redis.config().with_user("app"));
    let (holder, lock) = (redis.client(), LockClient::new(backend).lock("a").ttl(LONG));
    let guard = holder.lock("a").ttl(LONG).acquire().await.unwrap();
    let waiter = tokio::spawn(async move { lock.acquire().await });
    until(async || redis.calls("evalsha").await >= 2).await;
    let clock = Clock::system();
    let before = redis.calls("evalsha").await;
    let start = clock.now();
    sleep(Duration::from_secs(4)).await;
    let requests = redis.calls("evalsha").await - before;
    // The waiter backs off until it polls every 2 s.
    let limit = 20 + clock.now().since(start).as_secs();
    assert!(requests <= limit, "{requests} requests in four seconds");
    guard.release().await.unwrap();
    let guard = acquired_soon(waiter).await;
    // This user may not publish either, but its release still frees the lock.
    guard.release().await.unwrap();
    assert!(holder.lock("a").try_acquire().await.unwrap().is_some());
}

pub(crate) async fn a_client_resubscribes_after_its_connection_is_killed() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let lock = redis.client().lock("a").ttl(LONG);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    for round in 1..=3 {
        // The holder subscribes too.
        until(async || redis.command::<Vec<String>>("PUBSUB CHANNELS lock:a").await.len() == 1).await;
        until(async || redis.command::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
        let killed: u64 = redis.command("CLIENT KILL TYPE pubsub").await;
        assert_eq!(killed, 2, "round {round}");
    }
    until(async || redis.command::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
    assert!(guard.is_held());
    guard.release().await.unwrap();
    acquired_soon(waiter).await.release().await.unwrap();
}

pub(crate) async fn a_client_unsubscribes_when_its_last_waiter_leaves() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let client = redis.client();
    let lock = client.lock("a").wait(Duration::from_millis(200));
    lock.acquire().await.unwrap_err();
    guard.release().await.unwrap();
    until(async || redis.command::<Vec<String>>("PUBSUB CHANNELS").await.is_empty()).await;
    // The same client can subscribe again.
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let waiter = tokio::spawn(async move { client.lock("a").acquire().await });
    until(async || redis.command::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
    guard.release().await.unwrap();
    acquired_soon(waiter).await.release().await.unwrap();
}
