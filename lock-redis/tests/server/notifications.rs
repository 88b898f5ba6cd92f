//! How a waiter learns that a lock is free, and what that costs.
use std::time::Duration;

use lock_core::{Clock, LockClient, LockGuard, Result};
use lock_redis::RedisBackend;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::support::{LONG, Redis, until};

/// Much longer than the pauses between requests, and a small part of the ttl.
const SOON: Duration = Duration::from_secs(20);

async fn gets_it_soon(waiter: JoinHandle<Result<LockGuard>>) -> LockGuard {
    timeout(SOON, waiter).await.expect("a release was missed").unwrap().unwrap()
}

pub(crate) async fn a_lock_that_is_held_for_a_moment_costs_no_subscription() {
    let redis = Redis::start().await;
    let lock = redis.client().lock("a");
    for _ in 0..200 {
        lock.acquire().await.unwrap().release().await.unwrap();
    }
    // On a busy machine a pause may sometimes be long.
    let subscribed = redis.calls("subscribe").await;
    assert!(subscribed < 20, "{subscribed} subscriptions for 200 moments");
    let _guard = lock.acquire().await.unwrap();
    until(async || redis.calls("subscribe").await > subscribed).await;
}

pub(crate) async fn a_lock_that_ends_in_silence_is_had_long_before_its_ttl() {
    let redis = Redis::start().await;
    let _: () = redis.ask("SET lock:a somebody PX 600000").await;
    let lock = redis.client().lock("a").ttl(LONG);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    until(async || redis.calls("subscribe").await > 0).await;
    let _: () = redis.ask("DEL lock:a").await;
    gets_it_soon(waiter).await.release().await.unwrap();
}

pub(crate) async fn without_the_right_to_subscribe_a_waiter_asks_at_intervals() {
    let redis = Redis::start().await;
    let _: () = redis.ask("ACL SETUSER app on nopass ~lock:* resetchannels +@all").await;
    let backend = RedisBackend::new(redis.config().with_user("app"));
    let (holder, lock) = (redis.client(), LockClient::new(backend).lock("a").ttl(LONG));
    let guard = holder.lock("a").ttl(LONG).acquire().await.unwrap();
    let waiter = tokio::spawn(async move { lock.acquire().await });
    until(async || redis.calls("evalsha").await >= 2).await;
    let (clock, asked) = (Clock::system(), redis.calls("evalsha").await);
    let start = clock.now();
    sleep(Duration::from_secs(4)).await;
    let asked = redis.calls("evalsha").await - asked;
    // It asks more often at first, and then every two seconds.
    let most = 20 + clock.now().since(start).as_secs();
    assert!(asked <= most, "{asked} requests in four seconds");
    guard.release().await.unwrap();
    let guard = gets_it_soon(waiter).await;
    // It may not publish either, and the lock is free anyway.
    guard.release().await.unwrap();
    assert!(holder.lock("a").try_acquire().await.unwrap().is_some());
}

pub(crate) async fn a_subscription_that_is_cut_is_made_again() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let lock = redis.client().lock("a").ttl(LONG);
    let waiter = tokio::spawn(async move { lock.acquire().await });
    for cut in 1..=3 {
        // The holder listens too.
        until(async || redis.ask::<Vec<String>>("PUBSUB CHANNELS lock:a").await.len() == 1).await;
        until(async || redis.ask::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
        let killed: u64 = redis.ask("CLIENT KILL TYPE pubsub").await;
        assert_eq!(killed, 2, "cut {cut}");
    }
    until(async || redis.ask::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
    assert!(guard.is_held());
    guard.release().await.unwrap();
    gets_it_soon(waiter).await.release().await.unwrap();
}

pub(crate) async fn a_subscription_ends_when_nobody_waits_any_more() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let client = redis.client();
    let lock = client.lock("a").wait(Duration::from_millis(200));
    lock.acquire().await.unwrap_err();
    guard.release().await.unwrap();
    until(async || redis.ask::<Vec<String>>("PUBSUB CHANNELS").await.is_empty()).await;
    // And it can be had again.
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let waiter = tokio::spawn(async move { client.lock("a").acquire().await });
    until(async || redis.ask::<(String, u64)>("PUBSUB NUMSUB lock:a").await.1 == 2).await;
    guard.release().await.unwrap();
    gets_it_soon(waiter).await.release().await.unwrap();
}
