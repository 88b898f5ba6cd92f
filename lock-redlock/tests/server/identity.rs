//! An address that leads to a replica, or to another server than before.
use std::sync::Arc;

use lock_core::{Backend, ErrorKind, Mode};
use lock_lab::{Port, Relay, Server, soon};
use lock_redlock::instance::{Instance, Request};
use lock_redlock::rules::{Action, Grant};
use lock_redlock::{Redis, RedlockBackend, RedlockConfig};

use crate::support::{LONGEST_LEASE, claim, config, now, query, start, until, wait_for_voting_uptime};

pub(crate) async fn a_server_that_was_just_demoted_does_not_report_a_loss() {
    let [server] = start().await;
    let closed = Port::reserve().unwrap();
    for (mode, ends) in [(Mode::Exclusive, false), (Mode::Exclusive, true), (Mode::Shared, false)] {
        let instance = Arc::new(Redis::new(config(server.address())));
        let claim = claim();
        let grant = Grant { owner: claim.owner, token: now() };
        let send = async || match mode {
            Mode::Shared => Arc::clone(&instance).ask_shared(Request::new(&claim, Action::Extend(grant)), 0).await,
            _ if ends => Arc::clone(&instance).end(Request::new(&claim, Action::TakeAway(None)), 0).await,
            _ => Arc::clone(&instance).ask(Request::new(&claim, Action::Extend(grant))).await,
        };
        let () = query(&server, "REPLICAOF NO ONE").await;
        send().await.unwrap();
        let () = query(&server, &format!("REPLICAOF 127.0.0.1 {}", closed.number())).await;
        assert_eq!(send().await.unwrap_err().kind(), ErrorKind::Unavailable, "{mode:?}, {ends}");
    }
}

pub(crate) async fn a_spare_that_takes_over_an_address_counts_as_restarted() {
    let [first, spare] = start().await;
    wait_for_voting_uptime().await;
    let address = Relay::to(first.address()).await.unwrap();
    let instance = Arc::new(Redis::new(config(address.address())));
    let claim = claim();
    let request = Request::new(&claim, Action::Extend(Grant { owner: claim.owner, token: now() }));
    let age = async || Arc::clone(&instance).ask(Arc::clone(&request)).await.unwrap().age;
    assert!(age().await >= LONGEST_LEASE);

    let replaced = tokio::time::Instant::now();
    address.point_to(spare.address());
    address.reset();
    soon(until(async || instance.needs_connection())).await;
    assert!(age().await <= replaced.elapsed());
    soon(until(async || age().await >= LONGEST_LEASE)).await;
}

pub(crate) async fn one_server_at_two_addresses_is_no_majority_for_reads_and_watermarks() {
    let servers = start::<2>().await;
    servers[1].kill().unwrap();
    let alias = Relay::to(servers[0].address()).await.unwrap();
    let [one, dead] = servers.each_ref().map(Server::address);
    let backend = || RedlockBackend::new(RedlockConfig::new([one, dead, alias.address()].map(config)).unwrap());
    let name = claim().name;
    let errors = [
        backend().raise_watermark(&name, 7).await.unwrap_err(),
        backend().inspect(&name).await.unwrap_err(),
        backend().list("", None).await.unwrap_err(),
        backend().list_watermarks(None).await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.to_string().contains("no quorum"), "{error}");
    }
}
