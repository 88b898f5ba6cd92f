//! Sentinels that name different primaries, and a named address that leads to another server.
use std::net::SocketAddr;
use std::time::Duration;

use lock_core::{Backend, Error, ErrorKind, Extension, Level};
use lock_lab::{Data, Direction, Flow, Port, REDIS_DURABLE, Relay, Server, redis_sentinel, refusal, soon};
use lock_redis::RedisBackend;
use tokio::time::sleep;

use crate::support::{LONG, Redis, acquires, assert_refused, backend_at, claim, finding, plain, sentinel_of, until};

fn backend_via(sentinels: &[SocketAddr]) -> RedisBackend {
    let hosts = Vec::from_iter(sentinels.iter().map(ToString::to_string)).join(",");
    backend_at(&format!("redis+sentinel://{hosts}/main"))
}

/// Returns a primary on which the lock `a` is held, and an empty one.
async fn real_and_stray() -> (Redis, Redis) {
    let (real, stray) = tokio::join!(Redis::start(), Redis::start());
    acquires(&real.backend(), &claim("a")).await;
    (real, stray)
}

fn assert_conflict(error: &Error, servers: [&Redis; 2]) {
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, true), "{error}");
    assert!(servers.iter().all(|it| error.to_string().contains(&it.server.address().to_string())), "{error}");
}

/// Waits until the sentinel has read the run ID of its primary.
async fn wait_for_run_id(sentinel: &Server) {
    let mut sentinel = plain(sentinel.address()).await;
    soon(until(async || {
        let command = redis::cmd("SENTINEL").arg(&["MASTER", "main"]).clone();
        let fields: std::collections::HashMap<String, String> = command.query_async(&mut sentinel).await.unwrap();
        !fields["runid"].is_empty()
    }))
    .await;
}

pub(crate) async fn the_sentinels_that_agree_win_although_they_respond_later() {
    let (real, stray) = real_and_stray().await;
    let sentinels = [sentinel_of(&real, "").await, sentinel_of(&real, "").await, sentinel_of(&stray, "").await];
    let slow = [Relay::to(sentinels[0].address()).await.unwrap(), Relay::to(sentinels[1].address()).await.unwrap()];
    for relay in &slow {
        relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(100)));
    }
    for first in [sentinels[0].address(), slow[0].address()] {
        let mut addresses = [first, slow[1].address(), sentinels[2].address()];
        for _ in 0..3 {
            assert_refused(&backend_via(&addresses), &claim("a")).await;
            addresses.rotate_left(1);
        }
    }
    let findings = backend_via(&sentinels.each_ref().map(Server::address)).preflight(LONG).await;
    let agreement = finding(&findings, "sentinels");
    assert!(agreement.found.contains(&format!("names {} as", stray.server.address())), "{agreement:?}");
    assert_eq!(agreement.level, Level::Warning);
}

pub(crate) async fn a_tie_is_unavailable_until_another_sentinel_responds() {
    let (real, stray) = real_and_stray().await;
    let sentinels = [sentinel_of(&real, "").await, sentinel_of(&stray, "").await];
    let third = Port::reserve().unwrap();
    let backend = backend_via(&[sentinels[0].address(), third.address(), sentinels[1].address()]);
    assert_conflict(&backend.try_acquire(&claim("a")).await.unwrap_err(), [&real, &stray]);
    assert_conflict(&refusal(backend.preflight(LONG).await).unwrap(), [&real, &stray]);

    let _third = Server::start(|_| redis_sentinel(third.clone(), real.server.address())).await.unwrap();
    soon(until(async || backend.inspect(&claim("a").name).await.is_ok())).await;
    assert_refused(&backend, &claim("a")).await;
}

pub(crate) async fn a_client_does_not_move_to_a_stray_when_the_other_sentinels_fail() {
    let (real, stray) = tokio::join!(Redis::start(), Redis::start());
    let sentinels = [sentinel_of(&real, "").await, sentinel_of(&real, "").await, sentinel_of(&stray, "").await];
    let backend = backend_via(&sentinels.each_ref().map(Server::address));
    let held = claim("a");
    acquires(&backend, &held).await;
    sentinels[0].kill().unwrap();
    // Longer than the interval between two polls.
    sleep(Duration::from_millis(2500)).await;
    assert_ne!(backend.extend(&held).await.unwrap(), Extension::Lost);

    let can_extend = async || {
        let Ok(extension) = backend.extend(&held).await else { return false };
        assert_ne!(extension, Extension::Lost);
        true
    };
    sentinels[1].kill().unwrap();
    soon(until(async || !can_extend().await)).await;
    assert_conflict(&backend.try_acquire(&claim("a")).await.unwrap_err(), [&real, &stray]);
    sentinels[0].restart(Data::Lost).await.unwrap();
    soon(until(can_extend)).await;
}

pub(crate) async fn the_epoch_of_another_deployment_is_no_failover() {
    let (real, stray) = real_and_stray().await;
    let sentinels = [sentinel_of(&real, "").await, sentinel_of(&real, "").await];
    let foreign = sentinel_of(&stray, "sentinel current-epoch 9\nsentinel config-epoch main 9\n").await;
    let third = Relay::to(foreign.address()).await.unwrap();
    third.refuse();
    let backend = backend_via(&[sentinels[0].address(), sentinels[1].address(), third.address()]);
    assert_refused(&backend, &claim("a")).await;
    third.heal();
    soon(third.until(|counts| counts.connections > 0)).await;
    sleep(Duration::from_millis(2500)).await;
    assert_refused(&backend, &claim("a")).await;
}

pub(crate) async fn two_addresses_of_one_primary_are_no_conflict() {
    let primary = Redis::start().await;
    let alias = Relay::to(primary.server.address()).await.unwrap();
    // Otherwise the sentinels would learn each other's address for the primary.
    let _: () = primary.command("ACL SETUSER default -publish").await;
    let indirect = Server::start(|port| redis_sentinel(port, alias.address())).await.unwrap();
    let sentinels = [sentinel_of(&primary, "").await, indirect];
    for sentinel in &sentinels {
        wait_for_run_id(sentinel).await;
    }
    acquires(&backend_via(&sentinels.each_ref().map(Server::address)), &claim("a")).await;
}

/// For example, the sentinels announce `127.0.0.1:6379`, and the client's host has a Redis of its own.
pub(crate) async fn another_server_at_the_named_address_is_refused_but_a_restart_is_not() {
    let (real, other) = tokio::join!(Redis::start_with(&REDIS_DURABLE), Redis::start());
    acquires(&real.backend(), &claim("a")).await;
    // A server reports its uptime in whole seconds.
    sleep(Duration::from_millis(2500)).await;
    let address = Relay::to(real.server.address()).await.unwrap();
    let sentinel = Server::start(|port| redis_sentinel(port, address.address())).await.unwrap();
    wait_for_run_id(&sentinel).await;

    // The sentinel keeps its connections.
    address.point_to(other.server.address());
    let backend = backend_via(&[sentinel.address()]);
    let error = backend.try_acquire(&claim("a")).await.unwrap_err();
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, true), "{error}");
    assert!(error.to_string().contains("another server"), "{error}");

    address.point_to(real.server.address());
    sentinel.stop().unwrap();
    real.server.restart(Data::Kept).await.unwrap();
    assert_refused(&backend, &claim("a")).await;
}
