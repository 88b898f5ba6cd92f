//! Processes that increment a counter, and holders that are killed, paused and partitioned.
use std::fs;

use lock_lab::Relay;
use lock_matrix::{Deployment, Kind, Options};
use rustix::process::Signal;

use crate::support::counter::{PROCESSES, ROUNDS, count};
use crate::support::{Locks, finished, pid, send, until};

/// etcd and ZooKeeper get three servers.
pub(crate) async fn start(kind: Kind) -> Deployment {
    Deployment::start_with(kind, Options { is_large: kind != Kind::Redlock, ..Options::default() }).await.unwrap()
}

pub(crate) async fn the_count_comes_out_right_while_a_server_dies(kind: Kind) {
    let service = start(kind).await;
    let locks = Locks::at(service.url());
    let dying = async {
        until(|| fs::read_to_string(locks.path("log")).is_ok_and(|log| log.lines().count() > PROCESSES)).await;
        service.servers()[0].kill().unwrap();
    };
    let (count, ()) = tokio::join!(count(&locks, "30s", |_| false), dying);
    count.assert_exclusive(PROCESSES * ROUNDS);
}

pub(crate) async fn the_count_comes_out_right_even_if_holders_are_killed(kind: Kind) {
    let service = start(kind).await;
    let ttl = if kind == Kind::Redis { "1s" } else { "2s" };
    let count = count(&Locks::at(service.url()), ttl, |run| run % 20 == 19).await;
    count.assert_exclusive(PROCESSES * ROUNDS * 19 / 20);
}

pub(crate) async fn the_command_of_a_stopped_holder_is_dead_before_the_next_one_runs(kind: Kind) {
    let service = start(kind).await;
    let locks = Locks::at(service.url());
    let (holder, members) = locks.holder("a", &["--ttl", "2s"]).await;
    send(Signal::STOP, pid(&holder));
    locks.next_runs_alone(members).await;
    send(Signal::CONT, pid(&holder));
    assert_eq!(finished(holder).await.status, Some(70));
}

pub(crate) async fn the_command_of_a_holder_that_is_cut_off_is_dead_before_the_next_one_runs(kind: Kind) {
    let service = Deployment::start_with(kind, Options { is_large: true, ..Options::relayed() }).await.unwrap();
    let (holder, members) = Locks::at(service.url()).holder("a", &["--ttl", "2s"]).await;
    service.each_relay(Relay::black_hole);
    Locks::at(service.url_via("", |server| server)).next_runs_alone(members).await;
    assert_eq!(finished(holder).await.status, Some(70));
}

pub(crate) async fn the_suite_runs_on_an_operators_servers(kind: Kind) {
    let service = start(kind).await;
    Locks::at(service.url()).conform().await;
}
