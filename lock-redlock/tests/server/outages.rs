//! Some of the servers fail, and the others don't.
use std::time::{Duration, UNIX_EPOCH};

use lock_conformance::Network;
use lock_core::{Backend, Clock, Release};
use lock_lab::{Data, link};
use tokio::time::sleep;

use crate::support::{LONGEST_LEASE, acquires, ask, claim, client, grow_old, start, tries, until};

/// The server that two majorities share forgets the first one.
pub(crate) async fn a_restarted_server_has_no_vote_until_what_it_forgot_has_ended() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(lock_lab::Server::address);
    let (one, other) = (client(addresses), client(addresses));
    grow_old().await;
    for (common, out) in [(0, 2), (1, 0)] {
        servers[out].stop().unwrap();
        let clock = Clock::system();
        let asked = clock.now();
        let held = acquires(&one).await;
        servers[common].restart(Data::Lost).await.unwrap();
        servers[out].continue_().unwrap();
        // It may also answer with an error, but not with yes.
        until(async || matches!(other.try_acquire(&claim()).await, Ok(lock_core::Attempt::Granted(_)))).await;
        let passed = clock.now().since(asked);
        assert!(passed >= LONGEST_LEASE, "{held:?} was granted, and after {passed:?} another one too");
        grow_old().await;
    }
}

/// The assumption behind the locks is broken: the server does not look as if it had forgotten anything.
pub(crate) async fn an_emptied_server_lets_a_second_holder_in_with_a_higher_token() {
    let servers = start::<4>().await;
    let [one, two, three, dead] = servers.each_ref().map(lock_lab::Server::address);
    servers[3].kill().unwrap();
    grow_old().await;
    // The first holder does not reach the third server.
    let (mut first, second) = (claim(), claim());
    first.ttl = Duration::from_secs(60);
    first.token = tries(&client([one, two, dead]), &first).await;
    // The tokens of new servers start ahead of the clock, by an amount that each client knows only to a second.
    let first_token = UNIX_EPOCH + Duration::from_micros(first.token.unwrap().as_u64());
    sleep(first_token.duration_since(Clock::wall()).unwrap_or_default()).await;
    let other = client([one, two, three]);
    assert_eq!(tries(&other, &second).await, None);
    let () = ask(&servers[0], "FLUSHALL").await;
    let token = tries(&other, &second).await;
    assert!(token > first.token, "{token:?} after {:?}", first.token);
}

/// It gets the request after the release: over another connection, or because nobody has taken it back from the network.
pub(crate) async fn what_a_silent_server_was_asked_before_the_release_leaves_nothing_there() {
    let servers = start::<3>().await;
    let (address, set) = link(servers[2].address());
    let client = client([servers[0].address(), servers[1].address(), address]);
    grow_old().await;
    acquires(&client).await;
    for _ in 0..5 {
        set(Network::Silent);
        let mut claim = claim();
        claim.name = "b".parse().unwrap();
        claim.token = Some(tries(&client, &claim).await.unwrap());
        assert_eq!(client.release(&claim).await.unwrap(), Release::Released);
        set(Network::Healthy);
        // Much shorter than the ttl, after which it would be gone anyway.
        sleep(LONGEST_LEASE / 5).await;
        let exists: bool = ask(&servers[2], "EXISTS lock:b").await;
        assert!(!exists);
    }
}

/// Field case A20.
pub(crate) async fn a_try_in_vain_leaves_nothing_at_a_server_whose_answers_get_lost() {
    let servers = start::<3>().await;
    let (address, set) = link(servers[2].address());
    let client = client([servers[0].address(), servers[1].address(), address]);
    grow_old().await;
    let held = acquires(&client).await;
    client.release(&held).await.unwrap();
    for server in &servers[..2] {
        let () = ask(server, "SET lock:a somebody PX 600000").await;
    }
    set(Network::RepliesLost);
    assert_eq!(tries(&client, &claim()).await, None);
    set(Network::Healthy);
    until(async || !ask::<bool>(&servers[2], "EXISTS lock:a").await).await;
    for server in &servers[..2] {
        assert_eq!(ask::<String>(server, "GET lock:a").await, "somebody");
        let () = ask(server, "DEL lock:a").await;
    }
    acquires(&client).await;
}

/// Field case A21: it lets clients connect, and does not answer.
pub(crate) async fn a_stopped_server_holds_up_nobody() {
    let servers = start::<3>().await;
    let client = client(servers.each_ref().map(lock_lab::Server::address));
    grow_old().await;
    servers[0].stop().unwrap();
    let clock = Clock::system();
    let start = clock.now();
    for _ in 0..50 {
        let held = acquires(&client).await;
        client.extend(&held).await.unwrap();
        assert_eq!(client.release(&held).await.unwrap(), Release::Released);
    }
    let took = clock.now().since(start);
    assert!(took < Duration::from_secs(20), "150 calls took {took:?}: each of them waits for the server");
}

/// Field case A12.
pub(crate) async fn scripts_that_one_server_has_forgotten_are_sent_again() {
    let servers = start::<3>().await;
    let client = client(servers.each_ref().map(lock_lab::Server::address));
    for server in &servers {
        // All have to agree, since they are new.
        let held = acquires(&client).await;
        let () = ask(server, "SCRIPT FLUSH").await;
        client.extend(&held).await.unwrap();
        let () = ask(server, "SCRIPT FLUSH").await;
        assert_eq!(client.release(&held).await.unwrap(), Release::Released);
    }
}
