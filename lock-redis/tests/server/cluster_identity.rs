//! Addresses that have been given to a server outside the cluster.
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt;
use lock_core::{Backend, ErrorKind};
use lock_lab::{Direction, Flow, RedisCluster, Relay, soon};
use lock_redis::RedisBackend;
use tokio::time::sleep;

use crate::support::{LONG, NAMES, Redis, SLOT, acquires, assert_refused, backend_at, claim, cluster, until};

fn backend_via(seeds: &[SocketAddr]) -> RedisBackend {
    backend_at(&format!("redis+cluster://{}", Vec::from_iter(seeds.iter().map(ToString::to_string)).join(",")))
}

/// Returns a relay for each node, and a backend that has read the slots and reaches the nodes only through them.
async fn relayed(cluster: &RedisCluster) -> (Vec<Relay>, RedisBackend) {
    let mut relays = Vec::new();
    let url = cluster.url_via(|target| {
        relays.push(Relay::to(target).now_or_never().unwrap().unwrap());
        relays.last().unwrap().address()
    });
    let backend = backend_at(&url);
    backend.list("", None).await.unwrap();
    (relays, backend)
}

/// Gives the relay's address to another server.
async fn reuse(address: &Relay, server: SocketAddr, backend: &RedisBackend) {
    address.point_to(server);
    address.reset();
    soon(until(async || backend.needs_connection())).await;
}

pub(crate) async fn an_idle_client_finds_its_lock_after_an_address_was_reused() {
    let (foreign, single, protected) = tokio::join!(cluster(1, 0), Redis::start(), Redis::start());
    let _: () = protected.command("CONFIG SET requirepass other").await;
    for successor in [foreign.servers()[0].address(), single.server.address(), protected.server.address()] {
        let cluster = cluster(3, 0).await;
        let (relays, idle) = relayed(&cluster).await;
        soon(cluster.begin_migration(SLOT, 0, 1)).await;
        soon(cluster.finish_migration(SLOT, 0, 1)).await;
        soon(cluster.wait_until(2, "CLUSTER NODES", |nodes| nodes.contains(" 3300 "))).await;
        acquires(&backend_at(&cluster.url()), &claim("{b}")).await;
        reuse(&relays[0], successor, &idle).await;
        assert_refused(&idle, &claim("{b}")).await;

        // The cluster still has this address for other slots, as it does for a node that has died.
        for _ in 0..4 {
            let error = idle.try_acquire(&claim(NAMES[0])).await.unwrap_err();
            assert!(error.had_no_effect() && error.to_string().contains(&relays[0].address().to_string()), "{error}");
            assert_refused(&idle, &claim("{b}")).await;
        }
    }
    assert_eq!(foreign.command(0, "DBSIZE").await.unwrap(), ":0\r\n");
    assert_eq!(single.command::<u32>("DBSIZE").await, 0);
}

pub(crate) async fn a_new_client_follows_the_seeds_that_agree() {
    let (cluster, foreign) = tokio::join!(cluster(2, 0), cluster(1, 0));
    acquires(&backend_at(&cluster.url()), &claim("a")).await;
    let slow = Relay::to(cluster.servers()[1].address()).await.unwrap();
    slow.set(Direction::ToClient, Flow::Delay(Duration::from_millis(100)));
    let mut seeds = [foreign.servers()[0].address(), cluster.servers()[0].address(), slow.address()];
    for _ in 0..3 {
        assert_refused(&backend_via(&seeds), &claim("a")).await;
        seeds.rotate_left(1);
    }
    let error = backend_via(&seeds[..2]).try_acquire(&claim("a")).await.unwrap_err();
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, true), "{error}");
    assert!(error.to_string().contains("belongs to another cluster"), "{error}");
}

pub(crate) async fn a_client_changes_its_cluster_only_with_a_majority_of_the_seeds() {
    let (old, new) = tokio::join!(cluster(3, 0), cluster(1, 0));
    let (relays, backend) = relayed(&old).await;
    acquires(&backend_at(&new.url()), &claim("{b}")).await;
    reuse(&relays[0], new.servers()[0].address(), &backend).await;
    for relay in &relays[1..] {
        relay.refuse();
        relay.reset();
    }
    let error = backend.try_acquire(&claim("{b}")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("another cluster"), "{error}");

    relays[1].point_to(new.servers()[0].address());
    relays[1].heal();
    soon(until(async || backend.inspect(&claim("{b}").name).await.is_ok())).await;
    assert_refused(&backend, &claim("{b}")).await;
}

/// The promoted replica reports no other node that the client knows, and may not list the failed ones.
pub(crate) async fn the_only_replica_can_take_over_whether_or_not_the_client_has_seen_it() {
    for is_seen in [false, true] {
        let (shard, spare) = tokio::join!(cluster(1, 0), cluster(1, 0));
        let [primary, replica] = [&shard, &spare].map(|cluster| &cluster.servers()[0]);
        spare.command(0, "CLUSTER RESET").await.unwrap();
        for node in [&shard, &spare] {
            node.command(0, "ACL SETUSER app on nopass allkeys +@all -cluster +cluster|slots").await.unwrap();
        }
        let seeds = if is_seen { String::new() } else { format!(",{}", replica.address()) };
        let backend = backend_at(&format!("redis+cluster://app@{}{seeds}", primary.address()));
        acquires(&backend, &claim("a")).await;

        spare.command(0, &format!("CLUSTER MEET 127.0.0.1 {}", primary.address().port())).await.unwrap();
        soon(spare.wait_until(0, "CLUSTER SLOTS", |slots| slots.contains("16383"))).await;
        let replicate = format!("CLUSTER REPLICATE {:040}", primary.address().port());
        soon(spare.wait_until(0, &replicate, |response| response.starts_with("+OK"))).await;
        soon(spare.wait_until(0, "DBSIZE", |keys| keys == ":2\r\n")).await;
        if is_seen {
            soon(shard.wait_until(0, "CLUSTER SLOTS", |slots| slots.matches("127.0.0.1").count() == 2)).await;
            // This reads the slots.
            backend.preflight(LONG).await;
        }
        primary.kill().unwrap();
        spare.command(0, "CLUSTER FAILOVER TAKEOVER").await.unwrap();
        soon(spare.wait_for_primary(0, 0)).await;
        soon(until(async || backend.inspect(&claim("a").name).await.is_ok())).await;
        assert_refused(&backend, &claim("a")).await;
    }
}

/// `redis-cli --cluster del-node` resets a node, which keeps its ID and its connections.
pub(crate) async fn a_node_that_has_moved_to_another_cluster_is_not_trusted() {
    let cluster = cluster(2, 0).await;
    let url = format!("redis+cluster://{}", cluster.servers()[1].address());
    let connected = backend_at(&url);
    let unconnected = backend_at(&url);
    connected.inspect(&claim("{b}").name).await.unwrap();
    unconnected.inspect(&claim(NAMES[2]).name).await.unwrap();
    soon(cluster.begin_migration(SLOT, 0, 1)).await;
    soon(cluster.finish_migration(SLOT, 0, 1)).await;
    acquires(&backend_at(&url), &claim("{b}")).await;

    cluster.command(1, &format!("CLUSTER FORGET {:040}", cluster.servers()[0].address().port())).await.unwrap();
    let slots = |range: Range<u16>| Vec::from_iter(range.map(|slot| slot.to_string())).join(" ");
    cluster.command(0, "CLUSTER RESET SOFT").await.unwrap();
    for (node, range) in [(1, 0..SLOT), (1, SLOT + 1..8192), (0, 0..8192), (0, 8192..16384)] {
        assert_eq!(cluster.command(node, &format!("CLUSTER ADDSLOTS {}", slots(range))).await.unwrap(), "+OK\r\n");
    }
    for node in [0, 1] {
        soon(cluster.wait_for_primary(node, 0)).await;
    }
    assert_refused(&unconnected, &claim("{b}")).await;
    // An open connection is checked again once it has been idle for 15 s.
    sleep(Duration::from_secs(15)).await;
    assert_refused(&connected, &claim("{b}")).await;
    assert_eq!(cluster.command(0, "DBSIZE").await.unwrap(), ":0\r\n");
}
