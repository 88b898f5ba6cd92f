//! Failovers of a primary with two replicas and three sentinels.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, LockClient};
use lock_lab::{Relay, SentinelGroup, soon};
use tokio::time::sleep;

use crate::support::{LONG, acquires, assert_refused, backend_at, claim, sentinel_group};

fn client(url: &str) -> LockClient {
    LockClient::new(backend_at(url))
}

/// Holds a lock, with a waiter, while `fail_over` replaces the primary with the server that it returns.
async fn a_replicated_lock_survives(fail_over: impl AsyncFnOnce(&SentinelGroup) -> usize) {
    let group = sentinel_group().await;
    let url = format!("{}?replicas=1", group.url());
    let guard = soon(client(&url).lock("a").ttl(LONG).acquire()).await.unwrap();
    for replica in [1, 2] {
        // A planned failover may promote the replica that has not confirmed it.
        soon(group.wait_until(replica, "EXISTS lock:a", |exists| exists == ":1\r\n")).await;
    }
    let waiter = tokio::spawn(client(&url).lock("a").ttl(LONG).acquire());
    let has_two_subscribers = |response: &str| response.ends_with(":2\r\n");
    soon(group.wait_until(0, "PUBSUB NUMSUB lock:a", has_two_subscribers)).await;

    let primary = soon(fail_over(&group)).await;
    // Both move to the new primary without a call from the application.
    soon(group.wait_until(primary, "PUBSUB NUMSUB lock:a", has_two_subscribers)).await;
    soon(async {
        while let Err(error) = guard.extend(LONG * 2).await {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        }
    })
    .await;
    let remaining = group.command(primary, "PTTL lock:a").await.unwrap();
    assert!(remaining.trim_matches([':', '\r', '\n']).parse::<u128>().unwrap() > LONG.as_millis(), "{remaining}");
    assert!(guard.is_held() && !waiter.is_finished());

    let token = guard.token();
    guard.finish().await.unwrap();
    assert!(soon(waiter).await.unwrap().unwrap().token() > token);
}

pub(crate) async fn a_replicated_lock_survives_a_killed_primary() {
    a_replicated_lock_survives(async |group| {
        group.servers()[0].kill().unwrap();
        // The timeout is lowered only now, since a busy machine would otherwise cause spurious failovers.
        for sentinel in 3..6 {
            group.command(sentinel, "SENTINEL SET main down-after-milliseconds 1000").await.unwrap();
        }
        let primary = group.wait_for_failover(0).await;
        for sentinel in 3..6 {
            group.command(sentinel, "SENTINEL SET main down-after-milliseconds 600000").await.unwrap();
        }
        primary
    })
    .await;
}

pub(crate) async fn a_replicated_lock_survives_a_planned_failover() {
    a_replicated_lock_survives(async |group| {
        group.begin_failover(0).await;
        group.wait_for_failover(0).await
    })
    .await;
}

/// Keeps the sentinels from demoting the old primary, which they otherwise do after about 10 s.
async fn forbid_demotion(group: &SentinelGroup) {
    assert_eq!(group.command(0, "ACL SETUSER default -slaveof -replicaof").await.unwrap(), "+OK\r\n");
}

/// Waits until a grant of `backend` is on the server `primary`.
async fn wait_for_a_grant_on(group: &SentinelGroup, primary: usize, backend: &dyn Backend) {
    for attempt in 0.. {
        let name = format!("attempt-{attempt}");
        if backend.try_acquire(&claim(&name)).await.is_ok()
            && group.command(primary, &format!("EXISTS lock:{name}")).await.unwrap() == ":1\r\n"
        {
            return;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn clients_leave_an_old_primary_that_still_accepts_writes() {
    let group = sentinel_group().await;
    forbid_demotion(&group).await;
    for sentinel in 3..6 {
        group.command(sentinel, "ACL SETUSER poller on >p +@all -subscribe").await.unwrap();
    }
    let subscriber = backend_at(&group.url());
    let poller = backend_at(&format!("{}?sentinel_username=poller&sentinel_password=p", group.url()));
    acquires(&subscriber, &claim("a")).await;
    assert_refused(&poller, &claim("a")).await;
    for sentinel in 3..6 {
        soon(group.wait_until(sentinel, "CLIENT LIST", |clients| clients.matches(" sub=2 ").count() == 1)).await;
    }
    soon(group.begin_failover(0)).await;
    let primary = soon(group.wait_for_failover(0)).await;
    soon(wait_for_a_grant_on(&group, primary, &subscriber)).await;
    soon(wait_for_a_grant_on(&group, primary, &poller)).await;
    assert!(group.command(0, "ROLE").await.unwrap().contains("master"));
}

pub(crate) async fn a_request_to_an_unresponsive_primary_ends_with_the_failover() {
    let group = sentinel_group().await;
    let mut relays = Vec::new();
    for server in group.servers() {
        relays.push(Relay::to(server.address()).await.unwrap());
    }
    let url = group.url_via(&Vec::from_iter(relays.iter().map(Relay::address)));
    let locks = LockClient::builder(backend_at(&url)).op_timeout(LONG).build();
    let lock = locks.lock("a");
    assert!(lock.inspect().await.unwrap().is_none());
    relays[0].black_hole();
    let (result, ()) = soon(async { tokio::join!(lock.inspect(), group.begin_failover(0)) }).await;
    let error = result.unwrap_err();
    assert!(error.to_string().contains("a failover replaced this primary"), "{error}");
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, false));
    assert!(lock.inspect().await.unwrap().is_none());
}

pub(crate) async fn a_sentinel_that_missed_a_failover_is_ignored() {
    let group = sentinel_group().await;
    forbid_demotion(&group).await;
    soon(group.begin_failover(0)).await;
    let primary = soon(group.wait_for_failover(0)).await;
    // This sentinel names the old primary in epoch 0, and cannot reach the others through it.
    let old = group.servers()[0].address().port();
    group.command(0, "ACL SETUSER default -subscribe -publish").await.unwrap();
    group.command(0, "CLIENT KILL TYPE pubsub").await.unwrap();
    let stale = lock_lab::Server::start(|port| lock_lab::redis_sentinel(port, group.servers()[0].address()));
    let stale = stale.await.unwrap();
    let current = &group.servers()[3];

    let backend = backend_at(&format!("redis+sentinel://{},{}/main", stale.address(), current.address()));
    soon(wait_for_a_grant_on(&group, primary, &backend)).await;
    let findings = backend.preflight(LONG).await;
    let warning = format!("sentinel at {} names 127.0.0.1:{old} as the primary", stale.address());
    assert!(findings.iter().any(|finding| finding.found.contains(&warning)), "{findings:#?}");

    current.kill().unwrap();
    // Longer than the interval between two polls.
    sleep(Duration::from_millis(2500)).await;
    acquires(&backend, &claim("later")).await;
    assert_eq!(group.command(primary, "EXISTS lock:later").await.unwrap(), ":1\r\n");
}
