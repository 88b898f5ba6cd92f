//! Restarts, flushes and partitions of a minority of the servers.
use std::time::{Duration, UNIX_EPOCH};

use lock_conformance::Network;
use lock_core::{Backend, Clock, Release};
use lock_lab::{Data, link};
use tokio::time::sleep;

use crate::support::{LONGEST_LEASE, acquire, claim, client, query, start, try_acquire, until, wait_for_voting_uptime};

/// The only server that two majorities share loses the first one's grant.
pub(crate) async fn a_restarted_server_has_no_vote_until_its_lost_grants_have_expired() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(lock_lab::Server::address);
    let one = client(addresses);
    let other = client(addresses);
    wait_for_voting_uptime().await;
    for (shared, stopped) in [(0, 2), (1, 0)] {
        servers[stopped].stop().unwrap();
        let clock = Clock::system();
        let sent = clock.now();
        let held = acquire(&one).await;
        servers[shared].restart(Data::Lost).await.unwrap();
        servers[stopped].continue_().unwrap();
        // Until the first grant expires, an attempt may fail or be contended, but must not succeed.
        until(async || matches!(other.try_acquire(&claim()).await, Ok(lock_core::Attempt::Granted(_)))).await;
        let elapsed = clock.now().since(sent);
        assert!(elapsed >= LONGEST_LEASE, "{held:?} was granted, and after {elapsed:?} another one too");
        wait_for_voting_uptime().await;
    }
}

/// This violates the backend's assumption: the server's uptime does not show that it has lost its data.
pub(crate) async fn a_flushed_server_admits_a_second_holder_with_a_higher_token() {
    let servers = start::<4>().await;
    let [one, two, three, dead] = servers.each_ref().map(lock_lab::Server::address);
    servers[3].kill().unwrap();
    wait_for_voting_uptime().await;
    // The first holder does not reach the third server.
    let mut first = claim();
    let second = claim();
    first.ttl = Duration::from_secs(60);
    first.token = try_acquire(&client([one, two, dead]), &first).await;
    // The tokens of new servers start ahead of the clock, by an amount that each client knows only to a second.
    let first_token = UNIX_EPOCH + Duration::from_micros(first.token.unwrap().as_u64());
    sleep(first_token.duration_since(Clock::wall()).unwrap_or_default()).await;
    let other = client([one, two, three]);
    assert_eq!(try_acquire(&other, &second).await, None);
    let () = query(&servers[0], "FLUSHALL").await;
    let token = try_acquire(&other, &second).await;
    assert!(token > first.token, "{token:?} after {:?}", first.token);
}

/// The acquire can arrive last because it uses another connection, or because it was still in the network.
pub(crate) async fn an_acquire_that_arrives_after_its_release_leaves_no_lock_key() {
    let servers = start::<3>().await;
    let (address, set) = link(servers[2].address());
    let client = client([servers[0].address(), servers[1].address(), address]);
    wait_for_voting_uptime().await;
    acquire(&client).await;
    for _ in 0..5 {
        set(Network::Silent);
        let mut claim = claim();
        claim.name = "b".parse().unwrap();
        claim.token = Some(try_acquire(&client, &claim).await.unwrap());
        assert_eq!(client.release(&claim).await.unwrap(), Release::Released);
        set(Network::Healthy);
        // Much shorter than the TTL, after which the key would expire anyway.
        sleep(LONGEST_LEASE / 5).await;
        let exists: bool = query(&servers[2], "EXISTS lock:b").await;
        assert!(!exists);
    }
}

/// Field case A20 in tests/field-cases.md.
pub(crate) async fn a_failed_acquire_is_withdrawn_from_a_server_whose_responses_are_lost() {
    let servers = start::<3>().await;
    let (address, set) = link(servers[2].address());
    let client = client([servers[0].address(), servers[1].address(), address]);
    wait_for_voting_uptime().await;
    let held = acquire(&client).await;
    client.release(&held).await.unwrap();
    for server in &servers[..2] {
        let () = query(server, "SET lock:a other PX 600000").await;
    }
    set(Network::RepliesLost);
    assert_eq!(try_acquire(&client, &claim()).await, None);
    set(Network::Healthy);
    until(async || !query::<bool>(&servers[2], "EXISTS lock:a").await).await;
    for server in &servers[..2] {
        assert_eq!(query::<String>(server, "GET lock:a").await, "other");
        let () = query(server, "DEL lock:a").await;
    }
    acquire(&client).await;
}

/// Field case A21 in tests/field-cases.md: the server accepts connections, and does not respond.
pub(crate) async fn a_stopped_server_does_not_delay_requests() {
    let servers = start::<3>().await;
    let client = client(servers.each_ref().map(lock_lab::Server::address));
    wait_for_voting_uptime().await;
    servers[0].stop().unwrap();
    let clock = Clock::system();
    let start = clock.now();
    for _ in 0..50 {
        let held = acquire(&client).await;
        client.extend(&held).await.unwrap();
        assert_eq!(client.release(&held).await.unwrap(), Release::Released);
    }
    let elapsed = clock.now().since(start);
    assert!(elapsed < Duration::from_secs(20), "150 calls took {elapsed:?}: each of them waits for the server");
}

/// Field case A12 in tests/field-cases.md.
pub(crate) async fn scripts_are_resent_after_one_server_flushes_its_cache() {
    let servers = start::<3>().await;
    let client = client(servers.each_ref().map(lock_lab::Server::address));
    for server in &servers {
        // All have to agree, since they are new.
        let held = acquire(&client).await;
        let () = query(server, "SCRIPT FLUSH").await;
        client.extend(&held).await.unwrap();
        let () = query(server, "SCRIPT FLUSH").await;
        assert_eq!(client.release(&held).await.unwrap(), Release::Released);
    }
}
