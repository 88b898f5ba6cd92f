//! Servers that refuse, hang or are gone.
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use lock_core::{Backend, ErrorKind, LockClient, LossReason};
use lock_lab::{Data, REDIS_DURABLE, Relay, Server, redis};
use lock_redis::RedisBackend;
use tokio::time::{sleep, timeout};

use crate::support::{LONG, Redis, config, plain};

/// Longer than a call may take, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn a_connection_is_made_even_if_its_caller_goes_away() {
    let redis = Redis::start().await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    let backend = RedisBackend::new(config(relay.address()));
    let name = "a".parse().unwrap();
    for _ in 0..10 {
        let mut asked = pin!(backend.inspect(&name));
        assert!(poll_fn(|context| Poll::Ready(asked.as_mut().poll(context).is_pending())).await);
    }
    backend.inspect(&name).await.unwrap();
    assert_eq!(relay.counts().connections, 1);
}

/// Field cases A18 and A19.
pub(crate) async fn a_server_that_can_not_serve_is_an_outage_and_no_answer() {
    let limits = ["--lua-time-limit", "10", "--maxmemory-policy", "noeviction"];
    let redis = Redis::start_with(Box::leak(Box::new(limits))).await;
    let client = LockClient::builder(redis.backend()).op_timeout(Duration::from_secs(1)).build();
    let held = client.lock("held").ttl(LONG).acquire().await.unwrap();
    for (trouble, end) in [
        ("stopped", "continued"),
        ("busy", "SCRIPT KILL"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        ("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"),
        ("killed", "restarted"),
    ] {
        // Scripts ignore this setting on Redis 6.2.6.
        if trouble.contains("min-replicas") && redis.is_version("6.").await {
            continue;
        }
        match trouble {
            "stopped" => redis.server.stop().unwrap(),
            "killed" => redis.server.kill().unwrap(),
            "busy" => {
                let mut busy = plain(redis.server.address()).await;
                tokio::spawn(async move {
                    let forever = redis::Script::new("while true do end");
                    let _: redis::RedisError = forever.invoke_async::<_, ()>(&mut busy).await.unwrap_err();
                });
                sleep(Duration::from_millis(100)).await;
            }
            command => redis.ask(command).await,
        }
        for name in ["free", "held"] {
            let asked = timeout(PATIENCE, client.lock(name).try_acquire()).await;
            // A read-only server still knows who holds a lock.
            match asked.expect(trouble) {
                Ok(None) if name == "held" => {}
                Err(error) if error.kind() == ErrorKind::Unavailable => {}
                other => panic!("{trouble}, {name}: {other:?}"),
            }
        }
        match end {
            "continued" => redis.server.continue_().unwrap(),
            "restarted" => redis.server.restart(Data::Lost).await.unwrap(),
            command => redis.ask(command).await,
        }
        let again = client.lock("free").wait(PATIENCE).acquire().await;
        again.unwrap_or_else(|error| panic!("after {trouble}: {error}")).release().await.unwrap();
        assert!(held.is_held() || trouble == "killed", "{trouble}");
    }
}

pub(crate) async fn a_server_that_loads_its_data_is_waited_for() {
    // Loading takes four seconds, and the server looks after its clients at every 1024th command of the file: eight
    // times.
    let args = ["--appendonly", "yes", "--appendfsync", "always", "--key-load-delay", "500"];
    let redis = Redis::start_with(Box::leak(Box::new(args))).await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let lock = redis.client().lock("a");
    let fill = redis::Script::new("for key = 1, 8000 do redis.call('SET', key, 'v') end");
    fill.invoke_async::<_, ()>(&mut plain(redis.server.address()).await).await.unwrap();
    let meanwhile = async {
        // It is gone, then it loads, then it has kept the lock.
        let mut said_so = false;
        loop {
            match lock.try_acquire().await {
                Ok(None) => return said_so,
                Ok(Some(other)) => panic!("{other:?} beside {guard:?}"),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                    said_so |= error.to_string().to_lowercase().contains("loading");
                }
            }
        }
    };
    redis.server.kill().unwrap();
    let (restarted, said_so) = tokio::join!(redis.server.restart(Data::Kept), meanwhile);
    restarted.unwrap();
    assert!(said_so, "the server was never met while it loaded");
    guard.release().await.unwrap();
}

pub(crate) async fn a_holder_learns_at_once_that_the_server_forgot_it() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    // The client begins to watch its lock a moment after the grant.
    while redis.calls("subscribe").await == 0 {
        sleep(Duration::from_millis(5)).await;
    }
    redis.server.restart(Data::Lost).await.unwrap();
    assert_eq!(timeout(PATIENCE, guard.lost()).await.unwrap(), LossReason::Gone);

    let redis = Redis::start_with(&REDIS_DURABLE).await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    redis.server.restart(Data::Kept).await.unwrap();
    assert!(redis.client().lock("a").try_acquire().await.unwrap().is_none());
    guard.extend(LONG).await.unwrap();
}

/// Field case A14: the server's name leads to another one now.
pub(crate) async fn a_primary_that_became_a_replica_is_left_for_the_new_one() {
    let (old, new) = (Redis::start().await, Server::start(redis).await.unwrap());
    let relay = Relay::to(old.server.address()).await.unwrap();
    let locks = LockClient::new(RedisBackend::new(config(relay.address())));
    let guard = locks.lock("a").ttl(LONG).acquire().await.unwrap();
    relay.point_to(new.address());
    let _: () = old.ask(&format!("REPLICAOF 127.0.0.1 {}", new.address().port())).await;
    // The new one knows nothing of the lock: a holder must not go on in silence.
    let successor = locks.lock("b").wait(PATIENCE).acquire().await.unwrap();
    assert_eq!(timeout(PATIENCE, guard.lost()).await.unwrap(), LossReason::Gone);
    assert!(successor.is_held());
    let held: bool = redis::cmd("EXISTS").arg("lock:b").query_async(&mut plain(new.address()).await).await.unwrap();
    assert!(held);
}
