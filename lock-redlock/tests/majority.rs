//! The quorum logic with slow, dead or restarted servers: servers in memory, in paused time.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod memory;

use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Error, ErrorKind, Extension, FencingToken, Mode, Release, Watching};
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::{Action, Grant};
use lock_redlock::{RedlockBackend, RedlockConfig};
use tokio::time::{Instant, sleep, timeout};

use crate::memory::MemoryServer;

const NEVER: Duration = Duration::from_secs(3600);

/// Shorter than any wait.
const TICK: Duration = Duration::from_millis(1);

const TTL: Duration = Duration::from_secs(30);

fn new_servers<const SERVERS: usize>() -> [MemoryServer; SERVERS] {
    let mut names = ["one", "two", "three", "four", "five"].into_iter();
    std::array::from_fn(|_| MemoryServer::new(names.next().unwrap()))
}

/// Returns servers whose uptime is long enough for their votes to count.
async fn servers<const SERVERS: usize>() -> [MemoryServer; SERVERS] {
    let servers = new_servers();
    sleep(RedlockConfig::LONGEST_LEASE).await;
    servers
}

fn client(servers: &[MemoryServer]) -> RedlockBackend<MemoryServer> {
    RedlockBackend::over(servers.iter().cloned(), RedlockConfig::LONGEST_LEASE)
}

fn claim() -> Claim {
    Claim::new("a".parse().unwrap(), TTL)
}

/// Acquires the free lock on all servers that respond.
async fn acquire(client: &RedlockBackend<MemoryServer>) -> Claim {
    let mut claim = claim();
    claim.token = Some(expect_grant(client, &claim).await);
    sleep(Duration::from_nanos(1)).await;
    claim
}

async fn expect_grant(client: &RedlockBackend<MemoryServer>, claim: &Claim) -> FencingToken {
    match client.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => grant.token,
        Attempt::Contended(contention) => panic!("{contention:?}"),
    }
}

async fn expect_contention(client: &RedlockBackend<MemoryServer>) {
    let attempt = client.try_acquire(&claim()).await.unwrap();
    assert!(matches!(attempt, Attempt::Contended(_)), "{attempt:?}");
}

async fn expect_unavailable(client: &RedlockBackend<MemoryServer>) -> Error {
    let error = client.try_acquire(&claim()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    error
}

/// Returns how many servers store the claim's grant.
fn copies(claim: &Claim, servers: &[MemoryServer]) -> usize {
    let grants = servers.iter().filter_map(|server| server.stored(&claim.name));
    grants.filter(|stored| stored.belongs_to(claim.owner)).count()
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_minority_adds_no_latency() {
    let servers = servers::<5>().await;
    let client = client(&servers);
    servers[..2].iter().for_each(|server| server.delay(NEVER));
    let start = Instant::now();
    for _ in 0..10 {
        let claim = acquire(&client).await;
        expect_contention(&client).await;
        assert!(matches!(client.extend(&claim).await.unwrap(), Extension::Extended { .. }));
        assert!(client.inspect(&claim.name).await.unwrap().is_some());
        assert_eq!(client.list("", None).await.unwrap().items.len(), 1);
        assert_eq!(client.release(&claim).await.unwrap(), Release::Released);
        assert!(client.inspect(&claim.name).await.unwrap().is_none());
    }
    assert!(start.elapsed() < Duration::from_millis(100), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_server_that_missed_an_extension_does_not_shorten_the_remaining_time() {
    for mode in [Mode::Exclusive, Mode::Shared] {
        let servers = servers::<3>().await;
        let holder = client(&servers);
        let observer = client(&servers);
        let mut claim = claim();
        claim.mode = mode;
        let attempt = match mode {
            Mode::Shared => holder.try_acquire_shared(&claim).await,
            _ => holder.try_acquire(&claim).await,
        };
        let Ok(Attempt::Granted(grant)) = attempt else { panic!("{attempt:?}") };
        claim.token = Some(grant.token);
        sleep(TTL / 2).await;

        servers[0].delay(NEVER);
        assert!(matches!(holder.extend(&claim).await.unwrap(), Extension::Extended { .. }));
        sleep(TICK).await;
        servers[0].delay(Duration::ZERO);
        servers[2].delay(NEVER);
        assert_eq!(servers[0].stored(&claim.name).unwrap().left, Some(TTL / 2 - TICK));

        let inspected = observer.inspect(&claim.name).await.unwrap().unwrap();
        let listed = observer.list("", None).await.unwrap().items.remove(0);
        assert_eq!([inspected.remaining, listed.remaining], [Some(TTL - TICK); 2], "{mode:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_majority_is_an_outage_and_not_contention() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    servers[1..].iter().for_each(|server| server.delay(NEVER));
    assert!(expect_unavailable(&client).await.to_string().contains("1 of 3 servers responded, 2 required"));
    for error in [client.extend(&held).await.unwrap_err(), client.release(&held).await.unwrap_err()] {
        assert_eq!(error.kind(), ErrorKind::Unavailable);
    }
}

#[tokio::test(start_paused = true)]
async fn only_one_call_waits_for_an_unresponsive_server_with_the_deciding_vote() {
    let servers = servers::<3>().await;
    let one = client(&[servers[0].clone()]);
    let all = client(&servers);
    expect_grant(&one, &claim()).await;
    servers[1].delay(NEVER);
    let start = Instant::now();
    expect_contention(&all).await;
    let first = start.elapsed();
    assert!(first >= Duration::from_millis(500) && first < Duration::from_millis(700), "{first:?}");
    // Only the backoff after split votes remains.
    expect_contention(&all).await;
    assert!(start.elapsed() - first < Duration::from_millis(100), "{first:?} {:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn new_servers_grant_immediately_if_all_respond() {
    let servers = new_servers::<5>();
    let client = client(&servers);
    let claim = acquire(&client).await;
    assert!(matches!(client.extend(&claim).await.unwrap(), Extension::Extended { .. }));
    assert_eq!(client.release(&claim).await.unwrap(), Release::Released);
    servers[3].delay(NEVER);
    let error = expect_unavailable(&client).await;
    for part in ["3 of the 5 servers have been up for 60s", "another 60 s", "four: no response"] {
        assert!(error.to_string().contains(part), "{part}: {error}");
    }
    // The lock always looks free, but the waiter must not retry in a busy loop.
    let start = Instant::now();
    client.watch(&claim, Watching::Turn).await;
    assert_eq!(start.elapsed(), Duration::from_secs(1));
    sleep(error.retry_after().unwrap()).await;
    acquire(&client).await;
}

/// The server was part of the majority that granted the lock, and has lost the grant.
#[tokio::test(start_paused = true)]
async fn a_restarted_server_does_not_admit_a_second_holder() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    servers[2].delay(NEVER);
    let held = acquire(&client).await;
    servers[2].delay(Duration::ZERO);
    servers[0].restart();
    assert_eq!(copies(&held, &servers), 1);
    expect_contention(&client).await;
    assert_eq!(copies(&held, &servers), 1, "the failed proposal was not withdrawn");
    // The holder has no majority either, and its lease expires before another one can begin.
    assert!(client.extend(&held).await.is_err() || client.extend(&held).await.unwrap() == Extension::Lost);
    sleep(TTL).await;
    acquire(&client).await;
}

#[tokio::test(start_paused = true)]
async fn an_extension_restores_the_grant_on_a_restarted_server() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    for server in &servers {
        server.restart();
        assert_eq!(copies(&held, &servers), 2);
        assert!(matches!(client.extend(&held).await.unwrap(), Extension::Extended { .. }));
        sleep(TICK).await;
        assert_eq!(copies(&held, &servers), 3);
        // Until its vote counts again, the others have to stay up.
        for _ in 0..3 {
            sleep(TTL * 2 / 3).await;
            assert!(matches!(client.extend(&held).await.unwrap(), Extension::Extended { .. }));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_is_retried_until_an_unresponsive_server_recovers() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    servers[2].delay(NEVER);
    assert_eq!(client.release(&held).await.unwrap(), Release::Released);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(copies(&held, &servers), 1);
    servers[2].delay(Duration::ZERO);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(copies(&held, &servers), 0);
    // The retries stop after one has succeeded.
    let request_count = servers[2].request_count();
    sleep(TTL).await;
    assert_eq!(servers[2].request_count(), request_count);
}

/// The client has proposed no token itself, and the outcome of the claim's acquire is in doubt.
#[tokio::test(start_paused = true)]
async fn another_client_can_release_a_claim_without_its_token() {
    let servers = servers::<3>().await;
    let mut held = acquire(&client(&servers)).await;
    held.token = None;
    held.unsure = true;
    assert_eq!(client(&servers).release(&held).await.unwrap(), Release::Released);
    acquire(&client(&servers)).await;
}

/// The claim knows its token, so the release also rejects its requests in flight.
#[tokio::test(start_paused = true)]
async fn a_delayed_acquire_is_rejected_after_another_client_released_the_claim() {
    let servers = servers::<3>().await;
    let mut held = acquire(&client(&servers)).await;
    held.unsure = true;
    servers[2].restart();
    assert_eq!(client(&servers).release(&held).await.unwrap(), Release::Released);
    sleep(TICK).await;
    let delayed = Action::Acquire(Grant { owner: held.owner, token: held.token.unwrap().as_u64() });
    for server in servers {
        let vote = Arc::new(server).ask(Request::new(&held, delayed)).await.unwrap();
        assert!(matches!(vote.answer, Answer::Below(_)), "{vote:?}");
    }
}

/// One server misses a force-release without a token, and stores the next holder's grant once it has recovered.
#[tokio::test(start_paused = true)]
async fn a_failed_force_release_is_not_retried_against_the_next_holder() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    servers[2].delay(NEVER);
    assert_eq!(client.force_release(&held.name, None).await.unwrap(), Release::Released);
    sleep(Duration::from_secs(2)).await;
    servers[2].restart();
    servers[2].delay(Duration::ZERO);
    let next = acquire(&client).await;
    assert_eq!(copies(&next, &servers), 3);
    sleep(TTL / 3).await;
    assert_eq!(copies(&next, &servers), 3);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_is_woken_by_a_majority_and_not_by_one_server() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    let waiting = claim();
    let mut watch = std::pin::pin!(client.watch(&waiting, Watching::Turn));
    servers[0].restart();
    assert!(timeout(TTL / 2, &mut watch).await.is_err());
    client.release(&held).await.unwrap();
    timeout(TICK, &mut watch).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_of_many_concurrent_claims_acquires_the_lock_quickly() {
    for _ in 0..20 {
        let servers = servers::<5>().await;
        // They reach the servers in different orders, so no claim has a majority at first.
        servers.iter().for_each(|server| server.delay(Duration::from_millis(1)));
        let clients = (0..8).map(|_| {
            let client = client(&servers);
            tokio::spawn(async move { matches!(client.try_acquire(&claim()).await, Ok(Attempt::Granted(_))) })
        });
        let start = Instant::now();
        let mut granted = 0;
        for client in clients.collect::<Vec<_>>() {
            let is_granted = client.await.unwrap();
            if is_granted {
                granted += 1;
            }
        }
        assert_eq!(granted, 1);
        assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
    }
}

/// The lock stays free only because the clients keep outbidding each other.
#[tokio::test(start_paused = true)]
async fn a_claim_that_is_always_outbid_sees_contention_and_not_an_outage() {
    let servers = servers::<5>().await;
    let client = client(&servers);
    servers[..2].iter().for_each(|server| server.delay(NEVER));
    servers[2..].iter().for_each(MemoryServer::outbid);
    expect_contention(&client).await;
}

#[tokio::test(start_paused = true)]
async fn a_holder_survives_restarts_that_are_less_than_a_minute_apart() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let held = acquire(&client).await;
    for server in &servers {
        server.restart();
        expect_contention(&client).await;
        let wrong_token = FencingToken::new(held.token.unwrap().as_u64() + 1).ok();
        assert_eq!(client.force_release(&held.name, wrong_token).await.unwrap(), Release::NotHeld);
        assert!(!matches!(client.extend(&held).await, Ok(Extension::Lost)));
        sleep(TTL / 20).await;
        assert!(matches!(client.extend(&held).await.unwrap(), Extension::Extended { .. }));
    }
}

/// The next proposal could be the same token or a lower one, since the first was ahead of the clock.
#[tokio::test(start_paused = true)]
async fn a_delayed_withdrawal_does_not_delete_the_next_grant() {
    for (ahead, is_lower) in [(9_000_000, false), (9_000_000, true), (60_000_000, true)] {
        let servers = servers::<3>().await;
        let client = client(&servers);
        let first = acquire(&client).await;
        client.release(&first).await.unwrap();
        sleep(TICK).await;
        let mut claim = claim();
        claim.above = FencingToken::new(first.token.unwrap().as_u64() + ahead).ok();
        let proposal = Grant { owner: claim.owner, token: claim.above.unwrap().as_u64() + 1 };
        servers.iter().for_each(|server| server.delay(NEVER));
        client.try_acquire(&claim).await.unwrap_err();
        sleep(TICK).await;
        servers.iter().for_each(|server| server.delay(Duration::ZERO));
        if is_lower {
            claim.above = None;
        }
        expect_grant(&client, &claim).await;
        Arc::new(servers[0].clone()).ask(Request::new(&claim, Action::Acquire(proposal))).await.unwrap();
        sleep(TTL / 2).await;
        assert_eq!(copies(&claim, &servers), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn the_fence_of_one_server_does_not_choose_the_token() {
    let servers = servers::<3>().await;
    let client = client(&servers);
    let first = acquire(&client).await;
    client.release(&first).await.unwrap();
    sleep(TICK).await;
    let now = first.token.unwrap().as_u64();
    for (server, ahead) in servers.iter().zip([9_000_000, 5_000_000, 5_000_000]) {
        let withdraw = Action::Withdraw(Grant { owner: first.owner, token: now + ahead });
        Arc::new(server.clone()).ask(Request::new(&first, withdraw)).await.unwrap();
    }
    assert!(expect_grant(&client, &claim()).await.as_u64() < now + 9_000_000);
}

/// Limits the TTL that each server grants. A server with `None` does not respond.
fn grant_seconds(servers: &[MemoryServer], ttls: &[Option<u64>]) {
    for (server, seconds) in servers.iter().zip(ttls) {
        match seconds {
            Some(seconds) => server.limit_ttl(Duration::from_secs(*seconds)),
            None => server.delay(NEVER),
        }
    }
}

/// Returns the lease for a grant of `seconds`, which is shorter by the default drift of 1%.
fn lease_of(seconds: u64) -> Duration {
    Duration::from_millis(seconds * 990)
}

/// Checks that an acquire and an extension in both modes last for `shortest` seconds, if the servers grant `ttls`.
async fn assert_quorum_ttl(servers: &[MemoryServer], ttls: &[Option<u64>], shortest: u64) {
    let client = client(servers);
    for mode in [Mode::Exclusive, Mode::Shared] {
        let mut claim = Claim::new(format!("{mode:?}").parse().unwrap(), TTL);
        claim.mode = mode;
        grant_seconds(servers, ttls);
        let Attempt::Granted(grant) = claim.try_acquire_on(&client).await.unwrap() else { panic!("it is free") };
        assert_eq!(grant.ttl, lease_of(shortest), "{mode:?}, {ttls:?}");

        claim.token = Some(grant.token);
        claim.place = grant.place;
        grant_seconds(servers, &Vec::from_iter(ttls.iter().map(|ttl| ttl.map(|seconds| seconds + 1))));
        let Extension::Extended { ttl, .. } = client.extend(&claim).await.unwrap() else { panic!("it is held") };
        assert_eq!(ttl, lease_of(shortest + 1), "{mode:?}, {ttls:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lease_has_the_shortest_ttl_of_its_quorum() {
    let mut ttls = [Some(20), Some(24), Some(28), None, None];
    for _ in 0..ttls.len() {
        assert_quorum_ttl(&servers::<5>().await, &ttls, 20).await;
        ttls.rotate_left(1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_much_shorter_ttl_is_left_out_if_the_other_servers_are_a_quorum() {
    assert_quorum_ttl(&servers::<3>().await, &[Some(5), Some(28), Some(20)], 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_lease_on_new_servers_has_the_shortest_ttl_of_all() {
    assert_quorum_ttl(&new_servers::<3>(), &[Some(28), Some(5), Some(20)], 5).await;
}

#[tokio::test(start_paused = true)]
async fn a_server_votes_once_it_has_been_up_for_the_longest_lease() {
    for (uptime, has_quorum) in [(RedlockConfig::LONGEST_LEASE - TICK, false), (RedlockConfig::LONGEST_LEASE, true)] {
        let servers = new_servers::<3>();
        servers[2].delay(NEVER);
        sleep(uptime).await;
        let attempt = client(&servers).try_acquire(&claim()).await;
        assert_eq!(matches!(attempt, Ok(Attempt::Granted(_))), has_quorum, "{uptime:?}: {attempt:?}");
    }
}
