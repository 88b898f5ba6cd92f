//! Pub/Sub notifications of a release, and polling where they do not arrive.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_core::{Backend, Clock, LockClient, LockGuard, Result, Watching};
use lock_lab::{Port, Relay};
use lock_redis::RedisBackend;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::support::{LONG, Redis, acquires, claim, config, until};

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
    let holder = redis.client();
    let lock = LockClient::new(backend).lock("a").ttl(LONG);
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
        until(async || redis.subscribers("lock:a").await == 2).await;
        let killed: u64 = redis.command("CLIENT KILL TYPE pubsub").await;
        assert_eq!(killed, 2, "round {round}");
    }
    until(async || redis.subscribers("lock:a").await == 2).await;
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
    until(async || redis.subscribers("lock:a").await == 2).await;
    guard.release().await.unwrap();
    acquired_soon(waiter).await.release().await.unwrap();
}

pub(crate) async fn many_holders_are_notified_after_a_reconnect_and_unsubscribe_afterwards() {
    let redis = Redis::start().await;
    let client = redis.client();
    let acquires = (0..600).map(|number| client.lock(number.to_string()).ttl(LONG).acquire());
    let mut guards = try_join_all(acquires).await.unwrap();
    let subscribed = async || redis.command::<Vec<String>>("PUBSUB CHANNELS").await.len();
    until(async || subscribed().await == 600).await;
    assert_eq!(redis.command::<u64>("CLIENT KILL TYPE pubsub").await, 1);
    until(async || subscribed().await == 600).await;
    assert!(guards.iter().all(LockGuard::is_held));

    guards.truncate(1);
    until(async || subscribed().await == 1).await;
    redis.client().lock("0").force_release(None).await.unwrap();
    timeout(SOON, guards[0].lost()).await.expect("the remaining holder was not notified");
}

pub(crate) async fn a_watch_that_starts_in_an_outage_reports_a_later_loss() {
    let redis = Redis::start().await;
    let claim = claim("a");
    acquires(&redis.backend(), &claim).await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    let closed = Port::reserve().unwrap();
    relay.point_to(closed.address());
    let backend = RedisBackend::new(config(relay.address()));
    let watch = tokio::spawn(async move { backend.watch(&claim, Watching::Grant).await });
    timeout(SOON, relay.until(|counts| counts.connections > 0 && counts.open == 0)).await.unwrap();
    relay.point_to(redis.server.address());
    until(async || redis.subscribers("lock:a").await == 1).await;
    assert!(!watch.is_finished());
    redis.client().lock("a").force_release(None).await.unwrap();
    timeout(SOON, watch).await.expect("the holder was not notified").unwrap();
}
