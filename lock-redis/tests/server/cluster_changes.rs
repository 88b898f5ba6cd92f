//! Redis Cluster during migrations and failovers.
use std::time::Duration;

use futures_util::future::try_join_all;
use lock_conformance::Network;
use lock_core::{Backend, Error, ErrorKind, Extension, Level, LockClient, Release, Watching};
use lock_lab::{link, refusal, soon};
use tokio::time::sleep;

use crate::support::{LONG, NAMES, SLOT, acquires, assert_refused, backend_at, claim, cluster, until};

fn assert_unavailable(error: &Error, part: &str, has_no_effect: bool) {
    assert!(error.to_string().contains(part), "{error}");
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, has_no_effect), "{error}");
}

pub(crate) async fn a_lock_stays_usable_while_its_slot_migrates() {
    let cluster = cluster(3, 0).await;
    let backend = backend_at(&cluster.url());
    let [held, released, mut in_doubt] = ["{b}held", "{b}released", "{b}in_doubt"].map(claim);
    let token = acquires(&backend, &held).await;
    acquires(&backend, &released).await;
    // Far ahead of the clock, so that the next token shows whether the highest one has moved too.
    in_doubt.above = Some((token.as_u64() + 1_000_000_000_000).to_string().parse().unwrap());
    let highest = acquires(&backend, &in_doubt).await;
    in_doubt.unsure = true;

    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    assert_unavailable(&backend.release(&in_doubt).await.unwrap_err(), "TRYAGAIN", false);
    for has_moved in [false, true] {
        assert!(matches!(backend.extend(&held).await.unwrap(), Extension::Extended { .. }), "{has_moved}");
        assert_eq!(backend.inspect(&held.name).await.unwrap().unwrap().token, Some(token));
        assert!(backend.inspect(&in_doubt.name).await.unwrap().is_none());
        for name in ["{b}held", "{b}free"] {
            assert_unavailable(&backend.try_acquire(&claim(name)).await.unwrap_err(), "TRYAGAIN", true);
        }
        assert_unavailable(&backend.list("", None).await.unwrap_err(), "slot 3300 is migrating", true);
        soon(cluster.move_keys(SLOT, 0, 1)).await;
    }
    assert_eq!(backend.release(&released).await.unwrap(), Release::Released);
    let findings = backend.preflight(LONG).await;
    assert!(findings.iter().any(|it| it.check == "resharding" && it.level == Level::Warning), "{findings:#?}");
    // With this prefix, the test lock is in the migrating slot too.
    assert!(refusal(backend_at(&format!("{}?prefix={{b}}:", cluster.url())).preflight(LONG).await).is_none());
    cluster.command(1, "ACL SETUSER app on nopass allkeys +@all -asking").await.unwrap();
    cluster.command(0, "ACL SETUSER app on nopass allkeys +@all").await.unwrap();
    let denied = backend_at(&format!("redis+cluster://app@{}", cluster.servers()[0].address()));
    assert!(denied.inspect(&held.name).await.unwrap_err().to_string().contains("'asking'"));

    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    assert_refused(&backend, &claim("{b}held")).await;
    assert_eq!(backend.release(&in_doubt).await.unwrap(), Release::NotHeld);
    assert!(backend.try_acquire(&in_doubt).await.unwrap_err().to_string().contains("RELEASED"));
    assert!(acquires(&backend, &claim("{b}free")).await > highest);
    soon(cluster.wait_until(2, "CLUSTER NODES", |nodes| nodes.contains(" 3300 "))).await;
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 2);
}

pub(crate) async fn a_watch_follows_its_lock_to_another_primary() {
    let cluster = cluster(3, 0).await;
    let guard = LockClient::new(backend_at(&cluster.url())).lock("{b}").ttl(LONG).acquire().await.unwrap();
    soon(cluster.wait_until(0, "PUBSUB NUMSUB lock:{b}", |count| count.ends_with(":1\r\n"))).await;
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    backend_at(&cluster.url()).force_release(&"{b}".parse().unwrap(), None).await.unwrap();
    // The next extension is minutes away.
    soon(guard.lost()).await;
    assert!(!guard.is_held());
}

pub(crate) async fn a_watch_on_an_importing_primary_ends_with_its_failover() {
    let cluster = cluster(3, 1).await;
    let backend = backend_at(&cluster.url());
    let held = claim("{b}");
    acquires(&backend, &held).await;
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    soon(cluster.move_keys(SLOT, 0, 1)).await;
    let mut watch = backend.watch(&held, Watching::Grant);
    // The watch reads the key with a script after it has subscribed. The server has not cached that script yet.
    tokio::select! {
        () = &mut watch => panic!("the watch returned although the lock is held"),
        _ = soon(cluster.wait_until(1, "CLIENT LIST TYPE pubsub", |clients| clients.contains(" cmd=eval "))) => {}
    }
    cluster.servers()[1].stop().unwrap();
    cluster.command(4, "CLUSTER FAILOVER TAKEOVER").await.unwrap();
    // This request makes the client notice the failover.
    let _ = backend.inspect(&NAMES[1].parse().unwrap()).await;
    soon(watch).await;
}

/// A client limits its concurrent releases of dropped guards, and these are more than that limit.
pub(crate) async fn releases_on_an_unresponsive_primary_do_not_block_the_others() {
    let cluster = cluster(3, 0).await;
    let client = LockClient::builder(backend_at(&cluster.url())).op_timeout(LONG).build();
    let acquire = |name: String| client.lock(name).ttl(LONG).acquire();
    let stuck = try_join_all((0..1500).map(|number| acquire(format!("{}{number}", NAMES[0])))).await.unwrap();
    let healthy = acquire(NAMES[1].to_owned()).await.unwrap();
    cluster.servers()[0].stop().unwrap();
    drop(stuck);
    drop(healthy);
    soon(cluster.wait_until(1, &format!("EXISTS lock:{}", NAMES[1]), |exists| exists == ":0\r\n")).await;
}

pub(crate) async fn a_request_that_may_have_run_is_not_resent() {
    let cluster = cluster(3, 0).await;
    let mut links = Vec::new();
    let backend = backend_at(&cluster.url_via(|target| {
        let (address, set) = link(target);
        links.push(set);
        address
    }));
    let direct = backend_at(&cluster.url());
    let first = claim("{b}");
    backend.force_release(&first.name, None).await.unwrap();
    acquires(&backend, &first).await;
    links[0](Network::RepliesLost);
    let (result, ()) = tokio::join!(backend.force_release(&first.name, None), async {
        soon(cluster.wait_until(0, "EXISTS lock:{b}", |exists| exists == ":0\r\n")).await;
        // The next holder's lock is where a resent request would go.
        acquires(&direct, &claim("{b}")).await;
        soon(cluster.begin_migration(SLOT, 0, 1)).await;
        soon(cluster.finish_migration(SLOT, 0, 1)).await;
        links[0](Network::Healthy);
    });
    assert_unavailable(&result.unwrap_err(), "redis at", false);
    assert_refused(&direct, &claim("{b}")).await;
}

pub(crate) async fn a_replicated_lock_survives_a_planned_failover() {
    let cluster = cluster(3, 1).await;
    let url = format!("{}?replicas=1", cluster.url());
    let lock = || LockClient::new(backend_at(&url)).lock(NAMES[0]).ttl(LONG);
    let guard = soon(lock().acquire()).await.unwrap();
    let waiter = tokio::spawn(lock().acquire());
    let channel = format!("PUBSUB NUMSUB lock:{}", NAMES[0]);
    soon(cluster.wait_until(0, &channel, |count| count.ends_with(":2\r\n"))).await;
    soon(async {
        // An attempt expires after 5 s.
        while !cluster.command(3, "ROLE").await.unwrap().contains("master") {
            cluster.command(3, "CLUSTER FAILOVER").await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
        cluster.wait_for_primary(3, 1).await;
        while let Err(error) = guard.extend(LONG * 2).await {
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        }
    })
    .await;
    soon(cluster.wait_until(3, &channel, |count| count.ends_with(":2\r\n"))).await;
    let token = guard.token();
    guard.finish().await.unwrap();
    assert!(soon(waiter).await.unwrap().unwrap().token() > token);
}

pub(crate) async fn clients_leave_a_primary_that_is_unresponsive_or_dead() {
    let cluster = cluster(3, 1).await;
    let url = format!("{}?replicas=1", cluster.url());
    let busy = LockClient::builder(backend_at(&url)).op_timeout(LONG).build().lock(NAMES[0]);
    let token = acquires(&backend_at(&format!("{url}&replica_timeout=60s")), &claim(NAMES[0])).await;
    busy.inspect().await.unwrap();
    let idle = backend_at(&cluster.url());
    idle.list("", None).await.unwrap();
    // This client knows the slots, but has no connection to the first primary.
    let unconnected = format!("redis+cluster://{}", cluster.servers()[1].address());
    let unconnected = LockClient::builder(backend_at(&unconnected)).connect_timeout(LONG).build();
    unconnected.lock(NAMES[1]).inspect().await.unwrap();
    cluster.servers()[0].stop().unwrap();
    let (result, _) =
        soon(async { tokio::join!(busy.inspect(), cluster.command(3, "CLUSTER FAILOVER TAKEOVER")) }).await;
    assert_unavailable(&result.unwrap_err(), "a failover replaced this primary", false);
    assert_eq!(busy.inspect().await.unwrap().unwrap().token, Some(token));
    assert_eq!(soon(unconnected.lock(NAMES[0]).inspect()).await.unwrap().unwrap().token, Some(token));

    cluster.servers()[0].kill().unwrap();
    for node in [1, 2] {
        soon(cluster.wait_until(node, "CLUSTER NODES", |nodes| nodes.matches("master").count() == 4)).await;
    }
    until(async || idle.needs_connection()).await;
    // A refused connection had no effect, so the same call continues on the new primary.
    assert_eq!(idle.inspect(&NAMES[0].parse().unwrap()).await.unwrap().unwrap().token, Some(token));
}

pub(crate) async fn each_shard_needs_its_own_replicas() {
    let cluster = cluster(3, 1).await;
    cluster.servers()[4].kill().unwrap();
    let backend = backend_at(&format!("{}?replicas=1&replica_timeout=2s", cluster.url()));
    acquires(&backend, &claim(NAMES[0])).await;
    assert_unavailable(&backend.try_acquire(&claim(NAMES[1])).await.unwrap_err(), "only 0 of 1", false);

    // After ASK, the replica of the importing primary has to confirm an extension.
    let held = claim("{b}");
    acquires(&backend, &held).await;
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    soon(cluster.move_keys(SLOT, 0, 1)).await;
    assert_unavailable(&backend.extend(&held).await.unwrap_err(), "only 0 of 1", false);
    let backend = backend_at(&format!("{}?replicas=1&replica_timeout=100ms", cluster.url()));
    assert!(refusal(backend.preflight(LONG).await).unwrap().to_string().contains("check the replicas"));
}
