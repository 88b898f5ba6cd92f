//! One unhealthy server of three does not decide anything.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level, LockClient};
use lock_lab::{Direction, Flow, Relay, Server, USUAL_TTL, refusal, soon};
use lock_redlock::{RedlockBackend, RedlockConfig};
use tokio::time::timeout;

use crate::support::{acquire, claim, client, config, query, raw_connection, start, until, wait_for_voting_uptime};

pub(crate) async fn a_client_connects_and_locks_whatever_one_server_responds() {
    let healthy = start::<2>().await;
    wait_for_voting_uptime().await;
    for fault in [
        "CONFIG SET maxclients 1",
        "CONFIG SET requirepass other",
        "CONFIG SET maxmemory 1",
        "ACL SETUSER default -time",
        "ACL SETUSER default -info",
        &format!("REPLICAOF 127.0.0.1 {}", healthy[0].address().port()),
    ] {
        let [server] = start().await;
        let mut operator = raw_connection(&server).await;
        redis::Cmd::new().arg(fault.split(' ').collect::<Vec<_>>()).exec_async(&mut operator).await.unwrap();
        let backend = client([server.address(), healthy[0].address(), healthy[1].address()]);
        let error = refusal(backend.quick_preflight(USUAL_TTL).await);
        assert!(error.is_none(), "{fault}: {error:?}");
        let findings = backend.preflight(USUAL_TTL).await;
        assert_eq!(findings.iter().map(|finding| finding.level).max(), Some(Level::Warning), "{fault}: {findings:?}");
        backend.release(&acquire(&backend).await).await.unwrap();
    }
}

pub(crate) async fn connecting_does_not_wait_for_an_unresponsive_server() {
    let servers = start::<3>().await;
    servers[0].stop().unwrap();
    let backend = client(servers.each_ref().map(Server::address));
    // Only a check that has waited for the timeout can report the server.
    let findings = backend.quick_preflight(USUAL_TTL).await;
    assert_eq!(findings.iter().map(|finding| finding.level).max(), Some(Level::Good), "{findings:?}");
    assert!(backend.preflight(USUAL_TTL).await.iter().any(|finding| finding.level == Level::Warning));
}

pub(crate) async fn one_server_does_not_decide_the_kind_of_an_error() {
    for (denying, dead, kind) in [(0..1, 1, ErrorKind::Unavailable), (1..3, 0, ErrorKind::Denied)] {
        let servers = start::<3>().await;
        servers[dead].kill().unwrap();
        for server in &servers[denying] {
            let () = query(server, "CONFIG SET requirepass other").await;
        }
        let backend = client(servers.each_ref().map(Server::address));
        for error in [
            refusal(backend.quick_preflight(USUAL_TTL).await).unwrap(),
            backend.try_acquire(&claim()).await.unwrap_err(),
            backend.inspect(&claim().name).await.unwrap_err(),
            backend.list("", None).await.unwrap_err(),
        ] {
            assert_eq!(error.kind(), kind, "{error}");
        }
    }
}

pub(crate) async fn a_server_that_starts_to_evict_loses_its_vote() {
    let servers = start::<3>().await;
    servers[2].kill().unwrap();
    wait_for_voting_uptime().await;
    let backend = client(servers.each_ref().map(Server::address));
    let held = acquire(&backend).await;
    let () = query(&servers[0], "CONFIG SET maxmemory 1gb").await;
    let () = query(&servers[0], "CONFIG SET maxmemory-policy volatile-lru").await;
    soon(until(async || backend.extend(&held).await.is_err_and(|error| error.to_string().contains("volatile-lru"))))
        .await;
    let error = client(servers.each_ref().map(Server::address)).try_acquire(&claim()).await.unwrap_err();
    assert!(error.to_string().contains("volatile-lru"), "{error}");
    let () = query(&servers[0], "CONFIG SET maxmemory 0").await;
    soon(until(async || backend.try_acquire(&claim()).await.is_ok())).await;
}

pub(crate) async fn a_duplicate_that_appears_after_connecting_has_no_vote() {
    let servers = start::<2>().await;
    let alias = Relay::to(servers[0].address()).await.unwrap();
    alias.refuse();
    let addresses = [servers[0].address(), servers[1].address(), alias.address()];
    let backend = RedlockBackend::new(RedlockConfig::new(addresses.map(config)).unwrap());
    assert!(refusal(backend.quick_preflight(USUAL_TTL).await).is_none());
    alias.heal();
    soon(until(async || backend.try_acquire(&claim()).await.unwrap_err().to_string().contains("the same server")))
        .await;
}

pub(crate) async fn connecting_leaves_no_keys() {
    let servers = start::<3>().await;
    let backend = client(servers.each_ref().map(Server::address));
    assert!(refusal(backend.quick_preflight(USUAL_TTL).await).is_none());
    assert!(refusal(backend.preflight(USUAL_TTL).await).is_none());
    for server in &servers {
        soon(until(async || query::<Vec<String>>(server, "KEYS *").await.is_empty())).await;
    }
}

/// The third server finishes its scan last, and decides about the locks that only one of the others has.
pub(crate) async fn a_long_scan_lists_what_a_majority_holds() {
    let servers = start::<3>().await;
    let mut relays = Vec::new();
    for (server, keys) in servers.iter().zip([30_000, 30_000, 60_000]) {
        let fill = redis::Script::new("for key = 1, tonumber(ARGV[1]) do redis.call('SET', key, '') end");
        let () = fill.arg(keys).invoke_async(&mut raw_connection(server).await).await.unwrap();
        let relay = Relay::to(server.address()).await.unwrap();
        relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(100)));
        relays.push(relay);
    }
    for (server, keys) in servers.iter().zip(["lock:a x lock:b x", "lock:a x lock:stray x", "lock:b x"]) {
        let () = query(server, &format!("MSET {keys}")).await;
    }
    let locks = LockClient::builder(client(relays.iter().map(Relay::address))).op_timeout(Duration::from_secs(2));
    let listed = locks.build().list("").await.unwrap();
    assert_eq!(listed.iter().map(|holder| holder.name.as_str()).collect::<Vec<_>>(), ["a", "b"]);
}

/// New servers have to agree unanimously.
pub(crate) async fn a_distant_server_is_awaited_when_the_quorum_needs_it() {
    let servers = start::<3>().await;
    let relay = Relay::to(servers[2].address()).await.unwrap();
    relay.set(Direction::ToClient, Flow::Delay(Duration::from_millis(150)));
    let backend = client([servers[0].address(), servers[1].address(), relay.address()]);
    let mut held = claim();
    held.ttl = Duration::from_secs(60);
    lock_lab::acquires(&backend, &mut held).await;
    // The release takes effect without a response, although the server has never seen its script.
    relay.set(Direction::ToClient, Flow::Swallow);
    backend.release(&held).await.unwrap();
    timeout(held.ttl / 2, until(async || !query::<bool>(&servers[2], "EXISTS lock:a").await)).await.unwrap();
}
