//! A holder restores its grant on a server that has lost it, until the grant ends.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Backend, LockClient, OwnerId, Release};
use lock_lab::{Data, Server, soon};
use lock_redlock::instance::Answer;
use lock_redlock::rules::{Action, Grant};
use lock_redlock::{Redis, RedlockBackend};
use redis::{Script, Value};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::{claim, client, config, now, query, raw_connection, send_action, start, try_acquire, until};

const LONG: Duration = Duration::from_secs(60);

pub(crate) async fn a_holder_with_waiters_survives_a_rolling_restart_of_3_and_5() {
    tokio::join!(rolling_restart::<3>(), rolling_restart::<5>());
}

async fn rolling_restart<const N: usize>() {
    const TTL: Duration = Duration::from_secs(5);
    let servers = start::<N>().await;
    let lock = || {
        let instances = servers.iter().map(|server| Redis::new(config(server.address())));
        LockClient::new(RedlockBackend::over(instances, TTL)).lock("a").ttl(TTL)
    };
    let guard = lock().acquire().await.unwrap();
    let mut waiters = JoinSet::new();
    for lock in [lock(), lock(), lock()] {
        waiters.spawn(async move { lock.acquire().await.unwrap().token() });
    }
    for server in &servers {
        sleep(TTL + Duration::from_secs(2)).await;
        server.restart(Data::Lost).await.unwrap();
        // A proposal reaches the server before the next extension.
        assert!(!matches!(lock().try_acquire().await, Ok(Some(_))));
        soon(until(async || {
            assert!(guard.is_held());
            let value: Option<String> = query(server, "GET lock:a").await;
            value.is_some_and(|value| value.starts_with(&guard.owner().to_string()))
        }))
        .await;
    }
    assert!(waiters.try_join_next().is_none());
    let token = guard.token();
    guard.release().await.unwrap();
    assert!(soon(waiters.join_all()).await.iter().all(|next| *next > token));
}

/// This happens on a server with persistence that is down for longer than the TTL.
pub(crate) async fn a_grant_that_expired_on_one_server_is_restored() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let mut claim = claim();
    claim.ttl = Duration::from_millis(50);
    let grant = Grant { owner: claim.owner, token: now() };
    assert!(matches!(send_action(&redis, &claim, Action::Acquire(grant)).await, Answer::Yes(_)));
    sleep(claim.ttl * 2).await;
    assert!(matches!(send_action(&redis, &claim, Action::Restore(grant)).await, Answer::Yes(_)));
}

pub(crate) async fn the_release_of_a_waiter_in_doubt_does_not_block_a_restore() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let holder = claim();
    let grant = Grant { owner: holder.owner, token: now() };
    let backend = client([server.address()]);
    let mut waiter = claim();
    let proposal = Grant { owner: waiter.owner, token: try_acquire(&backend, &waiter).await.unwrap().as_u64() };
    let () = query(&server, "FLUSHALL").await;
    waiter.unsure = true;
    assert_eq!(backend.release(&waiter).await.unwrap(), Release::NotHeld);
    assert_eq!(send_action(&redis, &waiter, Action::Acquire(proposal)).await, Answer::Below(proposal.token));
    assert!(matches!(send_action(&redis, &holder, Action::Restore(grant)).await, Answer::Yes(_)));
}

pub(crate) async fn run_old_script(server: &Server, script: &str, args: &[&str]) -> Value {
    let mut connection = raw_connection(server).await;
    Script::new(script).key("lock:a").key("lock:\tfence a").arg(args).invoke_async(&mut connection).await.unwrap()
}

pub(crate) async fn whatever_064b90e_may_have_ended_is_not_restored() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let mut claim = claim();
    claim.ttl = LONG;
    for is_force_release in [false, true] {
        let grant = Grant { owner: claim.owner, token: now() };
        let withdraw = |ahead| Action::Withdraw(Grant { owner: OwnerId::random(), token: grant.token + ahead });
        if is_force_release {
            send_action(&redis, &claim, Action::Acquire(grant)).await;
        }
        send_action(&redis, &claim, withdraw(1)).await;
        let last = if is_force_release { String::new() } else { (grant.token + 2).to_string() };
        let deleted = run_old_script(&server, include_str!("064b90e/end.lua"), &["", &last, "12000000"]).await;
        assert_eq!(deleted, Value::Int(is_force_release.into()));
        assert!(matches!(send_action(&redis, &claim, Action::Restore(grant)).await, Answer::Below(_)));
        // A current waiter does not erase the evidence.
        send_action(&redis, &claim, withdraw(3)).await;
        assert_eq!(send_action(&redis, &claim, Action::Restore(grant)).await, Answer::Below(grant.token + 3));
    }
}

pub(crate) async fn release_064b90e_reads_a_fence_with_a_fraction_exactly() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let claim = claim();
    let fence = now();
    send_action(&redis, &claim, Action::End(Grant { owner: claim.owner, token: fence - 1 })).await;
    send_action(&redis, &claim, Action::Withdraw(Grant { owner: claim.owner, token: fence })).await;
    let below = Value::Array(["below", &fence.to_string()].map(|word| Value::BulkString(word.into())).into());
    for (token, expected) in [(fence, below), (fence + 1, Value::Int(1000))] {
        let args = ["owner", &token.to_string(), "1000", "about", "10000000"];
        assert_eq!(run_old_script(&server, include_str!("064b90e/acquire.lua"), &args).await, expected);
    }
}

/// A release writes the fence, to block restores.
pub(crate) async fn a_server_that_is_out_of_memory_extends_and_releases() {
    let [server] = start().await;
    let redis = Arc::new(Redis::new(config(server.address())));
    let mut claim = claim();
    claim.ttl = LONG;
    let grant = Grant { owner: claim.owner, token: now() };
    for action in [Action::Acquire(grant), Action::Extend(grant), Action::End(grant)] {
        assert!(matches!(send_action(&redis, &claim, action).await, Answer::Yes(_)));
        let () = query(&server, "CONFIG SET maxmemory 1").await;
    }
}
