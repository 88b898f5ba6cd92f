//! Processes that count while a server dies, and holders that are killed, stopped and cut off: over any service that takes the majority of three
//! servers.
use std::fs;
use std::net::SocketAddr;

use lock_lab::{Relay, Server, etcd, zookeeper};
use rustix::process::Signal;

use crate::support::counter::{PROCESSES, ROUNDS, count};
use crate::support::deployment::Kind;
use crate::support::{Locks, finished, pid, send, until};

pub(crate) async fn start(kind: Kind) -> [Server; 3] {
    let servers = match kind {
        Kind::Etcd => Server::start_together(|[a, b, c, x, y, z]| etcd([a, b, c], [x, y, z])).await,
        _ => Server::start_together(|[a, b, c, u, v, w, x, y, z]| zookeeper([a, b, c], [u, v, w], [x, y, z])).await,
    };
    servers.unwrap()
}

pub(crate) fn at(kind: Kind, addresses: [SocketAddr; 3]) -> Locks {
    Locks::at(kind.url(false, "", &addresses.map(|address| address.to_string())))
}

pub(crate) async fn the_count_comes_out_right_while_a_server_dies(kind: Kind) {
    let servers = start(kind).await;
    let locks = at(kind, servers.each_ref().map(Server::address));
    let dying = async {
        until(|| fs::read_to_string(locks.path("log")).is_ok_and(|log| log.lines().count() > PROCESSES)).await;
        servers[0].kill().unwrap();
    };
    let (count, ()) = tokio::join!(count(&locks, "30s", |_| false), dying);
    count.assert_exclusive(PROCESSES * ROUNDS);
}

pub(crate) async fn the_count_comes_out_right_even_if_holders_are_killed(kind: Kind) {
    let servers = start(kind).await;
    let count = count(&at(kind, servers.each_ref().map(Server::address)), "2s", |run| run % 50 == 49).await;
    count.assert_exclusive(PROCESSES * ROUNDS * 49 / 50);
}

pub(crate) async fn the_command_of_a_stopped_holder_is_dead_before_the_next_one_runs(kind: Kind) {
    let servers = start(kind).await;
    let locks = at(kind, servers.each_ref().map(Server::address));
    let (holder, members) = locks.holder("a", &["--ttl", "2s"]).await;
    send(Signal::STOP, pid(&holder));
    locks.next_runs_alone(members).await;
    send(Signal::CONT, pid(&holder));
    assert_eq!(finished(holder).await.status, Some(70));
}

pub(crate) async fn the_command_of_a_holder_that_is_cut_off_is_dead_before_the_next_one_runs(kind: Kind) {
    let servers = start(kind).await;
    let addresses = servers.each_ref().map(Server::address);
    let mut relays = Vec::new();
    for address in addresses {
        relays.push(Relay::to(address).await.unwrap());
    }
    let linked = [0, 1, 2].map(|number: usize| relays[number].address());
    let (holder, members) = at(kind, linked).holder("a", &["--ttl", "2s"]).await;
    relays.iter().for_each(Relay::black_hole);
    at(kind, addresses).next_runs_alone(members).await;
    assert_eq!(finished(holder).await.status, Some(70));
}

pub(crate) async fn the_suite_runs_on_an_operators_servers(kind: Kind) {
    let servers = start(kind).await;
    at(kind, servers.each_ref().map(Server::address)).conform().await;
}
