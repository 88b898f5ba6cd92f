//! The queue of waiters. Most tests call the backend directly, so that no periodic retry hides a missed notification.
use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::unstable::FirstAttempt;
use lock_core::{Attempt, Backend, Clock, Contention, ErrorKind, FencingToken, Level, OwnerId, Watching};
use lock_lab::soon;
use lock_redis::RedisBackend;
use redis::Value;
use tokio::time::sleep;

use crate::access::findings;
use crate::support::waiter::{TURN, Waiter, holder};
use crate::support::{LONG, Redis, acquires, assert_refused, backend_at, claim, cluster, sentinel_group, until};

const QUEUE: &str = "lock:\tqueue a";
const TURN_KEY: &str = "lock:\tturn a";

async fn queue_of(redis: &Redis, length: usize) -> Vec<Waiter> {
    let mut waiters = Vec::new();
    for _ in 0..length {
        waiters.push(Waiter::queued(redis.backend()).await);
    }
    waiters
}

/// Returns the owner ID of the waiter whose turn it is.
async fn turn_owner(redis: &Redis) -> String {
    redis.query::<String>(&["GET", TURN_KEY]).await.split(' ').next().unwrap().to_owned()
}

async fn length(redis: &Redis) -> usize {
    redis.query(&["ZCARD", QUEUE]).await
}

/// Returns `false` if the machine was too slow for a conclusive result.
async fn is_served_in_order(url: &str) -> bool {
    let clock = Clock::system();
    let mut holder = holder(backend_at(url)).await;
    let mut waiters = [Waiter::queued(backend_at(url)).await, Waiter::queued(backend_at(url)).await];
    for _ in 0..4 {
        let start = clock.now();
        holder.release().await;
        holder.claim.owner = OwnerId::random();
        let refusals = [holder.request().await, waiters[1].request().await];
        let tried = holder.backend.try_acquire(&claim("a")).await.unwrap();
        if clock.now().since(start) >= TURN - Duration::from_millis(1) {
            return false;
        }
        assert!(refusals.iter().all(|it| it.as_ref().is_some_and(|it| it.place.is_some())), "{url}: {refusals:?}");
        assert!(matches!(tried, Attempt::Contended(Contention { place: None, .. })), "{url}: {tried:?}");
        waiters[0].wait_for_notification().await;
        assert_eq!(waiters[0].request().await, None, "{url}");
        std::mem::swap(&mut holder, &mut waiters[0]);
        waiters.swap(0, 1);
    }
    true
}

pub(crate) async fn waiters_are_served_in_order_and_the_releasing_client_comes_last() {
    let (redis, group, cluster) = tokio::join!(Redis::start(), sentinel_group(), cluster(3, 0));
    let single = format!("redis://{}", redis.server.address());
    let urls = [single.clone() + "?", single + "?protocol=resp2&", group.url() + "?replicas=1&", cluster.url() + "?"];
    let mut prefixes = 0..;
    for url in urls {
        until(async || is_served_in_order(&format!("{url}prefix={}:", prefixes.next().unwrap())).await).await;
    }
}

pub(crate) async fn a_handover_runs_as_many_commands_with_256_waiters_as_with_8() {
    let mut counts = Vec::new();
    for waiting in [8, 256] {
        let redis = Redis::start().await;
        // This loads the script with which a watch reads the lock.
        soon(redis.backend().watch(&claim("a"), Watching::Turn)).await;
        let first = holder(redis.backend()).await;
        let mut holder = Waiter::queued(redis.backend()).await;
        // With this waiter, the queue remembers the holder. So only two waiters watch the lock.
        let mut waiters = queue_of(&redis, 1).await;
        first.release().await;
        assert_eq!(holder.request().await, None);
        // This cancels the alarm.
        waiters[0].request().await.unwrap();
        // They join one by one. Concurrently they can slow each other down until no subscription is in time.
        waiters.extend(queue_of(&redis, waiting - 1).await);
        // This renews the entries. The first two come first, since others would take the place of an expired one.
        let (front, rest) = waiters.split_at_mut(2);
        join_all(front.iter_mut().map(Waiter::request)).await;
        join_all(rest.iter_mut().map(Waiter::request)).await;
        assert_eq!(length(&redis).await, waiting);

        let () = redis.command("CONFIG RESETSTAT").await;
        holder.release().await;
        waiters[0].wait_for_notification().await;
        assert_eq!(waiters[0].request().await, None);
        let commands = "evalsha publish mget set del pttl pexpire time zadd zrem zrange zrangebyscore get";
        let mut calls = redis.calls_of_each(commands).await;
        // The two waiters that watch the lock may have read it meanwhile, each with a script that runs one GET.
        let reads = calls.pop().unwrap();
        assert!(reads <= 2, "{reads} reads with {waiting} waiters");
        calls[0] -= reads;
        counts.push(calls);
    }
    assert_eq!(counts[0], counts[1]);
    assert_eq!(counts[0][0], 2, "one release and one acquire");
}

pub(crate) async fn only_the_second_waiter_checks_a_turn_that_was_not_missed() {
    until(async || {
        let redis = Redis::start().await;
        let first = holder(redis.backend()).await;
        let mut waiters = queue_of(&redis, 8).await;
        first.release().await;
        assert_eq!(waiters[0].request().await, None);
        join_all(waiters[1..].iter_mut().map(Waiter::request)).await;

        let clock = Clock::system();
        let start = clock.now();
        waiters[0].release().await;
        assert_eq!(waiters[1].request().await, None);
        waiters[2].wait_for_notification().await;
        waiters[2].request().await.unwrap();
        // On a slower machine, the timer for a missed turn may have fired before this check cancelled it.
        let is_in_time = clock.now().since(start) < TURN * 3 / 2;
        sleep(TURN * 3).await;
        assert!(!is_in_time || waiters[3..].iter().all(|waiter| !waiter.watch.as_ref().unwrap().is_finished()));
        is_in_time
    })
    .await;
}

pub(crate) async fn waiters_that_have_exited_are_skipped_immediately() {
    let redis = Redis::start().await;
    let holder = holder(redis.backend()).await;
    let exiting = queue_of(&redis, 10).await;
    let mut waiter = Waiter::queued(redis.backend()).await;
    drop(exiting);
    until(async || redis.query::<Vec<String>>(&["PUBSUB", "CHANNELS", "*queue a *"]).await.len() == 1).await;
    holder.release().await;
    assert_eq!((turn_owner(&redis).await, length(&redis).await), (waiter.claim.owner.to_string(), 1));
    waiter.wait_for_notification().await;
    assert_eq!(waiter.request().await, None);
}

pub(crate) async fn unresponsive_waiters_cost_one_turn_in_total_and_keep_their_order() {
    for [ahead, behind] in [[1, 0], [10, 0], [20, 5]] {
        let redis = Redis::start().await;
        let holder = holder(redis.backend()).await;
        let mut paused = queue_of(&redis, ahead).await;
        let mut waiter = Waiter::queued(redis.backend()).await;
        paused.extend(queue_of(&redis, behind).await);
        holder.release().await;
        waiter.acquires_without_polling().await;
        assert_eq!(length(&redis).await, 0);

        for resumed in paused.iter_mut().rev() {
            resumed.wait_for_notification().await;
            // Its subscription may have lapsed. If a new one takes longer than a turn, the response has no place.
            let place = resumed.claim.place.clone();
            until(async || {
                resumed.claim.place.clone_from(&place);
                resumed.request().await.unwrap().place.is_some()
            })
            .await;
        }
        let entries: Vec<String> = redis.query(&["ZRANGE", QUEUE, "0", "-1"]).await;
        let owners = Vec::from_iter(paused.iter().map(|resumed| resumed.claim.owner.to_string()));
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry[..32])), owners);
    }
}

pub(crate) async fn a_waiter_that_arrives_during_a_missed_turn_does_not_wait_for_a_poll() {
    let redis = Redis::start().await;
    let holder = holder(redis.backend()).await;
    let _paused = queue_of(&redis, 10).await;
    holder.release().await;
    let mut waiter = Waiter::new(redis.backend());
    if waiter.request().await.is_some() {
        waiter.acquires_without_polling().await;
    }
}

pub(crate) async fn ten_exited_waiters_do_not_hide_the_release_of_another_library() {
    let redis = Redis::start().await;
    let () = redis.command("SET lock:a outsider NX PX 600000").await;
    let exiting = queue_of(&redis, 10).await;
    let mut waiter = Waiter::queued(redis.backend()).await;
    drop(exiting);
    let () = redis.command("DEL lock:a").await;
    let () = redis.command("PUBLISH lock:a released").await;
    waiter.acquires_without_polling().await;
}

pub(crate) async fn a_waiter_keeps_its_position_while_the_server_rejects_writes() {
    let redis = Redis::start().await;
    let holder = holder(redis.backend()).await;
    let mut waiters = queue_of(&redis, 2).await;
    let () = redis.command("REPLICAOF 127.0.0.1 1").await;
    assert!(waiters[0].request().await.unwrap().place.is_some());
    let () = redis.command("REPLICAOF NO ONE").await;
    assert!(waiters[0].request().await.unwrap().place.is_some());
    holder.release().await;
    assert_eq!(turn_owner(&redis).await, waiters[0].claim.owner.to_string());
}

pub(crate) async fn a_waiter_that_gives_up_passes_on_its_turn_and_leaves_no_key() {
    let redis = Redis::start().await;
    let holder = holder(redis.backend()).await;
    let mut waiters = queue_of(&redis, 3).await;
    for key in [QUEUE, TURN_KEY] {
        assert!((1..=6000).contains(&redis.query::<i64>(&["PTTL", key]).await), "{key:?}");
    }
    // The response with its place was lost.
    waiters[1].claim.place = None;
    waiters[1].claim.unsure = true;
    waiters[1].release().await;
    holder.release().await;
    waiters[0].release().await;
    assert_eq!((turn_owner(&redis).await, length(&redis).await), (waiters[2].claim.owner.to_string(), 1));
    assert_eq!(waiters[2].request().await, None);
    assert_eq!(redis.query::<u8>(&["EXISTS", QUEUE, TURN_KEY]).await, 0);

    let client = redis.client();
    let waiting = tokio::spawn(client.lock("a").ttl(LONG).acquire());
    until(async || length(&redis).await == 1).await;
    waiting.abort();
    assert!(client.close(LONG).await.is_empty());
    assert_eq!(redis.query::<u8>(&["EXISTS", QUEUE, TURN_KEY]).await, 0);
}

pub(crate) async fn an_entry_expires_with_its_claim_and_a_turn_with_a_clock_that_is_set_back() {
    let redis = Redis::start().await;
    let holder = holder(redis.backend()).await;
    let mut unresponsive = Waiter::queued(redis.backend()).await;
    unresponsive.claim.ttl = TURN;
    unresponsive.request().await.unwrap();
    let waiter = Waiter::queued(redis.backend()).await;
    sleep(TURN * 2).await;
    holder.release().await;
    assert_eq!(turn_owner(&redis).await, waiter.claim.owner.to_string());

    let () = redis.query(&["SET", TURN_KEY, &format!("{} 9000000000000 0", waiter.claim.owner)]).await;
    acquires(&redis.backend(), &claim("a")).await;
}

pub(crate) async fn clients_that_ignore_the_queue_notify_it_and_are_notified() {
    let redis = Redis::start().await;
    let first = holder(redis.backend()).await;
    let mut waiters = queue_of(&redis, 2).await;
    // Like a 064b90e client, a claim that does not queue watches the lock's channel.
    let mut outsider = Waiter::new(redis.backend());
    outsider.claim.may_queue = false;
    outsider.request().await.unwrap();
    until(async || redis.subscribers("lock:a").await == 3).await;
    first.release().await;
    outsider.wait_for_notification().await;

    let () = redis.command("SET lock:a outsider NX PX 600000").await;
    for waiter in &mut waiters {
        waiter.wait_for_notification().await;
        waiter.request().await.unwrap();
    }
    sleep(TURN).await;
    let () = redis.command("DEL lock:a").await;
    let () = redis.command("PUBLISH lock:a released").await;
    // The first waiter has not missed its turn, so the second cannot overtake it.
    waiters[1].wait_for_notification().await;
    waiters[1].request().await.unwrap();
    waiters[0].wait_for_notification().await;
    assert_eq!(waiters[0].request().await, None);
    assert_eq!(redis.command::<Option<String>>("SET lock:a outsider NX PX 600000").await, None);
}

pub(crate) async fn a_batch_notifies_the_next_waiter_and_does_not_overtake_it() {
    let redis = Redis::start().await;
    let backend = redis.backend();
    let claims = || ["b", "c", "a", "d"].map(claim);
    let held = claims();
    join_all(held.iter().map(|claim| acquires(&backend, claim))).await;
    let waiter = Waiter::queued(redis.backend()).await;
    join_all(held.iter().map(async |claim| backend.release(claim).await.unwrap())).await;
    assert_eq!(turn_owner(&redis).await, waiter.claim.owner.to_string());

    // Without a current turn, the next request starts one.
    let () = redis.query(&["SET", TURN_KEY, "- 0 0"]).await;
    let attempts = join_all(claims().iter().map(|claim| backend.try_acquire(claim))).await;
    let granted = Vec::from_iter(attempts.iter().map(|attempt| matches!(attempt, Ok(Attempt::Granted(_)))));
    assert_eq!(granted, [true, true, false, true], "{attempts:?}");
}

pub(crate) async fn a_queued_claim_gets_a_token_above_every_one_that_it_has_seen() {
    let redis = Redis::start().await;
    let mut ahead = claim("a");
    ahead.above = FencingToken::new(1 << 52).ok();
    let seen = acquires(&redis.backend(), &ahead).await;
    let waiter = tokio::spawn(redis.client().lock("a").ttl(LONG).acquire());
    until(async || length(&redis).await == 1).await;
    let () = redis.command("FLUSHALL").await;
    assert!(soon(waiter).await.unwrap().unwrap().token() > seen);
}

pub(crate) async fn without_permission_for_the_queue_locks_work_and_the_preflight_has_a_note() {
    let commands = "+eval +evalsha +mget +set +pttl +pexpire +del +time +get +scan +publish +subscribe +unsubscribe \
                    +info +ping +hello +select +wait";
    let few_keys = "~lock:[a-z]* ~lock:?highest* ~lock:?released* &lock:* +@all".to_owned();
    for (permissions, cause) in [(format!("~lock:* &lock:* {commands}"), "ZADD"), (few_keys, "denies the keys")] {
        let redis = Redis::start().await;
        let found = findings(&redis, &permissions).await;
        let queue = found.iter().find(|finding| finding.check == "queue").unwrap();
        assert!(queue.level == Level::Note && queue.found.contains(cause), "{queue:?}");
        assert!(found.iter().all(|finding| finding.level <= Level::Note), "{found:?}");

        let restricted = || RedisBackend::new(redis.config().with_user("app"));
        let first = holder(restricted()).await;
        let mut queued = Waiter::queued(redis.backend()).await;
        let mut waiter = Waiter::new(restricted());
        let () = redis.command("ACL LOG RESET").await;
        for _ in 0..10 {
            assert_eq!(waiter.request().await.unwrap().place, None);
        }
        let log: Vec<HashMap<String, Value>> = redis.command("ACL LOG").await;
        assert!(
            log.iter().all(|entry| entry["count"] == Value::Int(1)),
            "the client retries a denied command: {log:?}"
        );
        first.release().await;
        queued.wait_for_notification().await;
        waiter.wait_for_notification().await;
        assert_eq!(waiter.request().await, None);
        assert_refused(&queued.backend, &queued.claim).await;
        waiter.release().await;
        assert_eq!(queued.request().await, None);
    }
    let redis = Redis::start().await;
    let found = findings(&redis, &format!("~lock:* &lock:* {commands} +zadd +zrem +zrange +zrangebyscore")).await;
    assert!(found.iter().any(|finding| finding.check == "queue" && finding.level == Level::Good), "{found:?}");
    let found = findings(&redis, "~lock:* &lock:* +@all -subscribe").await;
    assert!(found.iter().any(|finding| finding.check == "queue" && finding.level == Level::Note), "{found:?}");
}

pub(crate) async fn a_damaged_queue_does_not_block_the_lock() {
    for damage in [&["SET", QUEUE, "text"][..], &["ZADD", QUEUE, "1", "text"]] {
        let redis = Redis::start().await;
        let () = redis.query(damage).await;
        let () = redis.query(&["SET", TURN_KEY, "text"]).await;
        let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
        let lock = redis.client().lock("a").ttl(LONG);
        let error = lock.clone().wait(TURN).finish_first_attempt().acquire().await.unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::Timeout), "{error}");
        guard.finish().await.unwrap();
        soon(lock.acquire()).await.unwrap().finish().await.unwrap();
    }
}
