//! Shared locks beyond the conformance suite: the script, restores, distant clients, and unhealthy servers.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, ErrorKind, Level, Lock, LockClient, Mode, OwnerId};
use lock_lab::{Data, Direction, Flow, Relay, Server, USUAL_TTL, soon};
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::{Action, Decision, Grant, SharedRecord};
use lock_redlock::{Redis, RedlockBackend};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::restores::run_old_script;
use crate::support::{
    LONGEST_LEASE, acquire, claim, client, config, now, query, send_action, start, until, wait_for_voting_uptime,
};

const LONG: Duration = Duration::from_secs(60);

fn reader() -> Claim {
    let mut claim = claim();
    claim.mode = Mode::Shared;
    claim.ttl = LONG;
    claim
}

async fn send_shared(redis: &Arc<Redis>, action: Action, stamp: u64) -> Answer {
    Arc::clone(redis).ask_shared(Request::new(&reader(), action), stamp).await.unwrap().answer
}

async fn start_one() -> (Server, Arc<Redis>) {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    (server, redis)
}

/// Starts readers that repeatedly hold the lock for about `hold`.
fn churn(lock: &Lock, readers: u32, hold: Duration) -> JoinSet<()> {
    JoinSet::from_iter((0..readers).map(|number| {
        let lock = lock.clone().shared();
        async move {
            loop {
                // A restart can fail a release.
                let _ = lock.run(|_| sleep(hold + hold * number / readers)).await;
            }
        }
    }))
}

/// Sends random requests of readers and writers to both the server and the rules.
pub(crate) async fn the_scripts_match_the_rules_for_readers() {
    let (server, redis) = start_one().await;
    let seed = fastrand::u64(..);
    let mut random = fastrand::Rng::with_seed(seed);
    let mut seen = [0; 3];
    for _ in 0..150 {
        let () = query(&server, "FLUSHALL").await;
        let mut record = SharedRecord::default();
        let mut writer = claim();
        writer.ttl = LONG;
        let readers = [(); 3].map(|()| OwnerId::random());
        let start = now();
        for step in 0..24 {
            let token = start + step + random.u64(0..8);
            let stamp = start + step + random.u64(0..8);
            let is_reader = random.u8(0..4) > 0;
            let new = Grant { owner: if is_reader { readers[random.usize(0..3)] } else { writer.owner }, token };
            let held = record.reader(new.owner).map_or(new, |(token, _)| Grant { token, ..new });
            let action = match random.u8(0..20) {
                0..7 => Action::Acquire(new),
                7..9 => Action::Extend(held),
                9..12 => Action::Restore(new),
                12 => Action::Withdraw(new),
                13 => Action::Withdraw(held),
                14..17 => Action::End(held),
                17 => Action::TakeAway(None),
                18 => Action::TakeAway(Some(held.token)),
                _ => {
                    let is_waiting = random.bool();
                    record.set_intent(writer.owner, is_waiting.then_some(LONG));
                    Arc::clone(&redis).set_intent(Arc::new(writer.clone()), is_waiting).await.unwrap();
                    continue;
                }
            };
            let before = record.clone();
            let expected = if is_reader {
                record.decide_for_reader(action, stamp, LONG, now())
            } else {
                record.decide_for_writer(action, LONG, now())
            };
            let answer = if is_reader {
                send_shared(&redis, action, stamp).await
            } else {
                send_action(&redis, &writer, action).await
            };
            let kind = match (expected, &answer) {
                (Decision::Yes, Answer::Yes(_)) => 0,
                (Decision::No, Answer::No(_)) => 1,
                (Decision::Below(one), Answer::Below(other)) if one == *other => 2,
                _ => panic!("seed {seed}: {before:?}, {action:?}, {stamp}: expected {expected:?}, got {answer:?}"),
            };
            seen[kind] += 1;
        }
    }
    assert!(seen.iter().all(|times| *times > 50), "seed {seed}: {seen:?}");
}

pub(crate) async fn a_reader_survives_a_rolling_restart_while_others_come_and_go() {
    const TTL: Duration = Duration::from_secs(5);
    let servers = start::<3>().await;
    let lock = || {
        let instances = servers.iter().map(|server| Redis::new(config(server.address())));
        LockClient::new(RedlockBackend::over(instances, TTL)).lock("a").ttl(TTL)
    };
    let guard = lock().shared().acquire().await.unwrap();
    let others = churn(&lock(), 2, Duration::from_millis(50));
    for server in &servers {
        sleep(TTL + Duration::from_secs(2)).await;
        server.restart(Data::Lost).await.unwrap();
        soon(until(async || {
            assert!(guard.is_held());
            has_reader(server, guard.owner()).await
        }))
        .await;
    }
    drop(others);
    guard.finish().await.unwrap();
}

async fn has_reader(server: &Server, owner: OwnerId) -> bool {
    let holders = Arc::new(Redis::new(config(server.address()))).holders(claim().name).await.unwrap();
    holders.iter().any(|holder| holder.owner == owner.to_string())
}

pub(crate) async fn a_force_released_reader_is_not_restored() {
    let (server, redis) = start_one().await;
    for way in ["all", "by token", "064b90e"] {
        let grant = Grant { owner: OwnerId::random(), token: now() };
        assert!(matches!(send_shared(&redis, Action::Acquire(grant), 0).await, Answer::Yes(_)));
        match way {
            "all" => drop(send_action(&redis, &claim(), Action::TakeAway(None)).await),
            "by token" => drop(send_shared(&redis, Action::TakeAway(Some(grant.token)), 0).await),
            _ => drop(run_old_script(&server, include_str!("064b90e/end.lua"), &["", "", "12000000"]).await),
        }
        // A new group does not erase the evidence.
        let next = Grant { owner: OwnerId::random(), token: now() };
        assert!(matches!(send_shared(&redis, Action::Acquire(next), 0).await, Answer::Yes(_)));
        assert!(matches!(send_shared(&redis, Action::Restore(grant), now()).await, Answer::Below(_)), "{way}");
        assert_eq!(send_shared(&redis, Action::Extend(grant), 0).await, Answer::No(None), "{way}");
        send_shared(&redis, Action::End(next), 0).await;
    }
}

/// By the time its request arrives, readers with later tokens have ended.
pub(crate) async fn a_distant_reader_is_granted_while_others_come_and_go() {
    let servers = start::<3>().await;
    let mut relays = Vec::new();
    for server in &servers {
        let relay = Relay::to(server.address()).await.unwrap();
        relay.set(Direction::ToServer, Flow::Delay(Duration::from_millis(100)));
        relays.push(relay);
    }
    let near = LockClient::new(client(servers.each_ref().map(Server::address)));
    let _others = churn(&near.lock("a").ttl(LONGEST_LEASE), 1, Duration::from_millis(10));
    let distant = client(relays.iter().map(Relay::address));
    for _ in 0..3 {
        assert!(matches!(distant.try_acquire_shared(&reader()).await.unwrap(), Attempt::Granted(_)));
    }
}

pub(crate) async fn a_writer_that_cannot_reach_one_server_is_not_starved() {
    let servers = start::<3>().await;
    wait_for_voting_uptime().await;
    let addresses = servers.each_ref().map(Server::address);
    let relay = Relay::to(addresses[0]).await.unwrap();
    relay.refuse();
    let readers = LockClient::new(client(addresses)).lock("a").ttl(LONGEST_LEASE);
    let _stream = churn(&readers, 6, Duration::from_millis(300));
    let writer = LockClient::new(client([relay.address(), addresses[1], addresses[2]])).lock("a").ttl(LONGEST_LEASE);
    for _ in 0..3 {
        soon(until(async || readers.holders().await.unwrap().len() > 1)).await;
        soon(writer.acquire()).await.unwrap().finish().await.unwrap();
    }
}

pub(crate) async fn an_intent_does_not_arrive_after_its_release() {
    let (server, redis) = start_one().await;
    let mut writer = claim();
    writer.may_queue = true;
    writer.unsure = true;
    client([server.address()]).release(&writer).await.unwrap();
    Arc::clone(&redis).set_intent(Arc::new(writer), true).await.unwrap();
    let grant = Grant { owner: OwnerId::random(), token: now() };
    assert!(matches!(send_shared(&redis, Action::Acquire(grant), 0).await, Answer::Yes(_)));
}

pub(crate) async fn a_server_that_is_out_of_memory_extends_and_releases_readers() {
    let (server, redis) = start_one().await;
    let grants = [1, 2].map(|later| Grant { owner: OwnerId::random(), token: now() + later });
    for action in [Action::Acquire, Action::Extend, Action::End] {
        for grant in grants {
            assert!(matches!(send_shared(&redis, action(grant), 0).await, Answer::Yes(_)));
        }
        let () = query(&server, "CONFIG SET maxmemory 1").await;
    }
}

pub(crate) async fn only_readers_need_the_hash_commands() {
    let servers = start::<3>().await;
    let backend = client(servers.each_ref().map(Server::address));
    let mut held = reader();
    held.name = "b".parse().unwrap();
    assert!(matches!(backend.try_acquire_shared(&held).await.unwrap(), Attempt::Granted(_)));
    for server in &servers {
        let () = query(server, "ACL SETUSER default -@hash").await;
    }
    assert_eq!(backend.try_acquire_shared(&reader()).await.unwrap_err().kind(), ErrorKind::Denied);
    acquire(&backend).await;
    let listed = backend.list("", None).await.unwrap().items;
    assert_eq!(Vec::from_iter(listed.iter().map(|holder| holder.mode)), [Mode::Exclusive, Mode::Shared]);
    let findings = backend.preflight(USUAL_TTL).await;
    assert!(findings.iter().all(|finding| finding.level < Level::Warning), "{findings:?}");
    assert!(findings.iter().any(|finding| finding.found.contains("a shared lock was rejected")), "{findings:?}");
}
