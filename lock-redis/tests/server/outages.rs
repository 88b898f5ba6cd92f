//! Servers that reject requests, are unresponsive or have crashed.
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use lock_core::{Backend, ErrorKind, LockClient, LossReason};
use lock_lab::{Data, REDIS_DURABLE, Relay, Server, redis};
use lock_redis::RedisBackend;
use tokio::time::{sleep, timeout};

use crate::support::{LONG, Redis, config, plain, until};

/// Longer than a call may take, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn a_connection_attempt_continues_after_its_caller_is_cancelled() {
    let redis = Redis::start().await;
    let relay = Relay::to(redis.server.address()).await.unwrap();
    let backend = RedisBackend::new(config(relay.address()));
    let name = "a".parse().unwrap();
    for _ in 0..10 {
        let mut request = pin!(backend.inspect(&name));
        assert!(poll_fn(|context| Poll::Ready(request.as_mut().poll(context).is_pending())).await);
    }
    backend.inspect(&name).await.unwrap();
    assert_eq!(relay.counts().connections, 1);
}

/// Field cases A18 and A19 in tests/field-cases.md: an outage is an error with a timeout, and a late response does not
/// reach the next caller.
pub(crate) async fn a_server_that_cannot_serve_requests_is_reported_as_unavailable() {
    let limits = ["--lua-time-limit", "10", "--maxmemory-policy", "noeviction"];
    let redis = Redis::start_with(Box::leak(Box::new(limits))).await;
    let client = LockClient::builder(redis.backend()).op_timeout(Duration::from_secs(1)).build();
    let held = client.lock("held").ttl(LONG).acquire().await.unwrap();
    for (fault, recovery) in [
        ("stopped", "continued"),
        ("busy", "SCRIPT KILL"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
        ("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"),
        ("killed", "restarted"),
    ] {
        // Scripts ignore this setting on Redis 6.2.6.
        if fault.contains("min-replicas") && redis.is_version("6.").await {
            continue;
        }
        match fault {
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
            command => redis.command(command).await,
        }
        for name in ["free", "held"] {
            let attempt = timeout(TIMEOUT, client.lock(name).try_acquire()).await;
            // A read-only server can still report that a lock is held.
            match attempt.expect(fault) {
                Ok(None) if name == "held" => {}
                Err(error) if error.kind() == ErrorKind::Unavailable => {}
                other => panic!("{fault}, {name}: {other:?}"),
            }
        }
        match recovery {
            "continued" => redis.server.continue_().unwrap(),
            "restarted" => redis.server.restart(Data::Lost).await.unwrap(),
            command => redis.command(command).await,
        }
        let recovered = client.lock("free").wait(TIMEOUT).acquire().await;
        recovered.unwrap_or_else(|error| panic!("after {fault}: {error}")).release().await.unwrap();
        assert!(held.is_held() || fault == "killed", "{fault}");
    }
}

pub(crate) async fn a_server_is_unavailable_while_it_loads_its_data_and_keeps_its_locks() {
    // Loading takes 4 s. The server responds to clients at every 1024th command of the file, so eight times in all.
    let args = ["--appendonly", "yes", "--appendfsync", "always", "--key-load-delay", "500"];
    let redis = Redis::start_with(Box::leak(Box::new(args))).await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    let lock = redis.client().lock("a");
    let fill = redis::Script::new("for key = 1, 8000 do redis.call('SET', key, 'v') end");
    fill.invoke_async::<_, ()>(&mut plain(redis.server.address()).await).await.unwrap();
    let attempts = async {
        // The server is down, then loads its data, and then still has the lock.
        let mut saw_loading = false;
        loop {
            match lock.try_acquire().await {
                Ok(None) => return saw_loading,
                Ok(Some(other)) => panic!("two concurrent holders: {other:?} and {guard:?}"),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                    saw_loading |= error.to_string().to_lowercase().contains("loading");
                }
            }
        }
    };
    redis.server.kill().unwrap();
    let (restarted, saw_loading) = tokio::join!(redis.server.restart(Data::Kept), attempts);
    restarted.unwrap();
    assert!(saw_loading, "no request reached the server while it was loading");
    guard.release().await.unwrap();
}

pub(crate) async fn a_holder_is_notified_immediately_when_a_restart_loses_its_lock() {
    let redis = Redis::start().await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    // The client begins to watch its lock shortly after the grant.
    until(async || redis.calls("subscribe").await != 0).await;
    redis.server.restart(Data::Lost).await.unwrap();
    assert_eq!(timeout(TIMEOUT, guard.lost()).await.unwrap(), LossReason::Gone);

    let redis = Redis::start_with(&REDIS_DURABLE).await;
    let guard = redis.client().lock("a").ttl(LONG).acquire().await.unwrap();
    redis.server.restart(Data::Kept).await.unwrap();
    assert!(redis.client().lock("a").try_acquire().await.unwrap().is_none());
    guard.extend(LONG).await.unwrap();
}

/// Field case A14 in tests/field-cases.md: after a failover, the same address leads to another server.
pub(crate) async fn a_client_reconnects_to_the_new_primary_after_a_demotion() {
    let old = Redis::start().await;
    let new = Server::start(redis).await.unwrap();
    let relay = Relay::to(old.server.address()).await.unwrap();
    let locks = LockClient::new(RedisBackend::new(config(relay.address())));
    let guard = locks.lock("a").ttl(LONG).acquire().await.unwrap();
    relay.point_to(new.address());
    let _: () = old.command(&format!("REPLICAOF 127.0.0.1 {}", new.address().port())).await;
    // The new primary does not have the lock, so the holder must be notified of its loss.
    let successor = locks.lock("b").wait(TIMEOUT).acquire().await.unwrap();
    assert_eq!(timeout(TIMEOUT, guard.lost()).await.unwrap(), LossReason::Gone);
    assert!(successor.is_held());
    let held: bool = redis::cmd("EXISTS").arg("lock:b").query_async(&mut plain(new.address()).await).await.unwrap();
    assert!(held);
}
