//! Servers whose clocks differ: the preflight's comparison, and locks whose slot migrates between them.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Attempt, Backend, Claim, Extension, Level, Release};
use lock_lab::{RedisCluster, SentinelGroup, Server, WallClocks, soon};
use lock_redis::RedisBackend;

use crate::support::{LONG, SLOT, acquires, assert_refused, backend_at, claim, cluster, finding, reader, until};

/// Starts a cluster in which the clock of `node` has always been ahead by `seconds`.
async fn cluster_with_clock(replicas: usize, node: usize, seconds: i64) -> (RedisCluster, WallClocks) {
    let clocks = WallClocks::new(1).unwrap();
    clocks.set_offset(0, seconds).unwrap();
    let customize = |setup, index| if index == node { clocks.for_server(setup, 0) } else { setup };
    (soon(RedisCluster::start(2, replicas, customize)).await.unwrap(), clocks)
}

async fn acquire_shared(backend: &RedisBackend, ttl: Duration) -> Claim {
    let mut claim = reader("{b}read");
    claim.ttl = ttl;
    assert!(matches!(backend.try_acquire_shared(&claim).await.unwrap(), Attempt::Granted(_)));
    claim
}

async fn remaining(backend: &RedisBackend, claim: &Claim) -> Duration {
    let holders = backend.holders(&claim.name).await.unwrap();
    let own = holders.iter().find(|holder| holder.owner == claim.owner.to_string());
    own.and_then(|holder| holder.remaining).unwrap_or_default()
}

async fn assert_warns(backend: &RedisBackend, ahead: &Server) {
    let findings = backend.preflight(LONG).await;
    let clock = finding(&findings, "clock");
    assert!(clock.found.starts_with(&format!("the clock of {} is ", ahead.address())), "{clock:?}");
    assert_eq!(clock.level, Level::Warning);
}

pub(crate) async fn holders_keep_their_ttl_when_keys_move_to_a_clock_that_is_ahead() {
    // By less than the TTL, and by more. With many readers, the server does not read them all for each request.
    for (seconds, others) in [(300, 0), (300, 40), (3000, 0)] {
        let (cluster, _clocks) = cluster_with_clock(0, 1, seconds).await;
        let backend = backend_at(&cluster.url());
        let exclusive = claim("{b}");
        acquires(&backend, &exclusive).await;
        let extending = acquire_shared(&backend, LONG).await;
        let leaving = acquire_shared(&backend, LONG * 2).await;
        let idle = acquire_shared(&backend, LONG).await;
        let others = join_all((0..others).map(|_| acquire_shared(&backend, LONG))).await;
        soon(cluster.begin_migration(SLOT, 0, 1)).await;
        soon(cluster.finish_migration(SLOT, 0, 1)).await;

        let assert_unchanged = async |claim: &Claim| {
            let ttl = remaining(&backend, claim).await;
            assert!(ttl > LONG * 3 / 4 && ttl < LONG * 5 / 4, "{ttl:?} at {seconds} s");
        };
        assert_unchanged(&exclusive).await;
        assert_unchanged(&idle).await;
        if seconds == 300 {
            assert_ne!(backend.extend(&extending).await.unwrap(), Extension::Lost);
            assert_unchanged(&idle).await;
        }
        for reader in [&leaving, &extending].into_iter().chain(&others) {
            assert_eq!(backend.release(reader).await.unwrap(), Release::Released);
            assert_unchanged(&idle).await;
            assert_refused(&backend, &claim("{b}read")).await;
        }
        assert_eq!(backend.release(&idle).await.unwrap(), Release::Released);
        acquires(&backend, &claim("{b}read")).await;
    }
}

/// This is why the guarantee has an assumption about clocks. Redis 8.4 and Valkey 9 have this kind of migration.
pub(crate) async fn an_atomic_migration_to_a_clock_that_is_ahead_shortens_every_grant() {
    let (cluster, _clocks) = cluster_with_clock(0, 1, 300).await;
    let backend = backend_at(&cluster.url());
    let exclusive = claim("{b}");
    acquires(&backend, &exclusive).await;
    let reader = acquire_shared(&backend, LONG).await;
    let target = cluster.servers()[1].address().port();
    let responses = [
        cluster.command(1, &format!("CLUSTER MIGRATION IMPORT {SLOT} {SLOT}")).await.unwrap(),
        cluster.command(0, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {target:040}")).await.unwrap(),
    ];
    if responses.iter().all(|response| response.starts_with('-')) {
        assert!(responses.iter().all(|it| it.to_lowercase().contains("unknown subcommand")), "{responses:?}");
        return;
    }
    soon(cluster.wait_until(1, "EXISTS lock:{b}", |exists| exists == ":1\r\n")).await;
    soon(cluster.wait_until(0, "EXISTS lock:{b}", |exists| exists.starts_with("-MOVED"))).await;
    for claim in [&exclusive, &reader] {
        let ttl = remaining(&backend, claim).await;
        assert!(ttl > LONG / 4 && ttl <= LONG / 2, "{ttl:?} for {claim:?}");
        assert_ne!(backend.extend(claim).await.unwrap(), Extension::Lost);
    }
}

pub(crate) async fn the_preflight_compares_the_primaries_and_their_replicas() {
    for node in [1, 2] {
        let (cluster, clocks) = cluster_with_clock(1, node, 40).await;
        // All locks are on the first primary now, but their slot can move.
        let backend = backend_at(&format!("{}?prefix={{b}}:", cluster.url()));
        assert_warns(&backend, &cluster.servers()[node]).await;
        clocks.set_offset(0, 0).unwrap();
        assert_eq!(finding(&backend.preflight(LONG).await, "clock").level, Level::Good);
    }
}

pub(crate) async fn the_preflight_compares_a_primary_that_has_no_slots_yet() {
    let clocks = WallClocks::new(1).unwrap();
    clocks.set_offset(0, 40).unwrap();
    let (cluster, empty) =
        tokio::join!(cluster(1, 0), RedisCluster::start(1, 0, |setup, _| clocks.for_server(setup, 0)));
    let empty = empty.unwrap();
    let port = empty.servers()[0].address().port();
    empty.command(0, "CLUSTER RESET").await.unwrap();
    cluster.command(0, &format!("CLUSTER MEET 127.0.0.1 {port}")).await.unwrap();
    soon(cluster.wait_until(0, "CLUSTER NODES", |nodes| nodes.contains(&format!("{port:040}")))).await;
    soon(empty.wait_until(0, "CLUSTER SLOTS", |slots| slots.contains("16383"))).await;
    assert_warns(&backend_at(&cluster.url()), &empty.servers()[0]).await;
}

pub(crate) async fn the_preflight_compares_the_replicas_that_sentinel_may_promote() {
    let clocks = WallClocks::new(3).unwrap();
    let customize = |setup, index| {
        let priority = if index == 2 { "0" } else { "100" };
        clocks.for_server(setup, index).with_args(["--replica-priority", priority])
    };
    let group = soon(SentinelGroup::start(LONG, customize)).await.unwrap();
    let backend = backend_at(&group.url());
    clocks.set_offset(2, 5).unwrap();
    soon(until(async || finding(&backend.preflight(LONG).await, "topology").found.contains("priority 0"))).await;
    assert_eq!(finding(&backend.preflight(LONG).await, "clock").level, Level::Good);
    clocks.set_offset(1, 5).unwrap();
    assert_warns(&backend, &group.servers()[1]).await;
}
