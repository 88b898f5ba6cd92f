//! Clients and servers whose clocks are wrong.
use std::sync::Arc;

use lock_core::{Backend, Level, LockClient};
use lock_lab::{Data, Server, USUAL_TTL, refusal, soon};
use lock_redlock::Redis;
use lock_redlock::instance::Answer;
use lock_redlock::rules::{Action, Grant};
use tokio::runtime::Handle;

use crate::support::{
    acquire, claim, client, config, now, query, send_action, start, start_with_clocks, try_acquire, until,
    wait_for_voting_uptime, with_fast_clock,
};

pub(crate) async fn a_rejected_client_with_a_fast_clock_does_not_block_the_lock() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(Server::address);
    for seconds in [11, 60] {
        for server in &servers {
            let () = query(server, "SET lock:a other").await;
        }
        with_fast_clock(seconds, async move {
            let fast = client(addresses);
            assert_eq!(try_acquire(&fast, &claim()).await, None);
            fast.close().await;
        })
        .await;
        for server in &servers {
            let () = query(server, "DEL lock:a").await;
        }
        acquire(&client(addresses)).await;
    }
}

pub(crate) async fn tokens_increase_after_all_servers_restart() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(Server::address);
    let mut last = with_fast_clock(9, async move { acquire(&client(addresses)).await.token }).await;
    for _ in 0..2 {
        for server in &servers {
            server.restart(Data::Lost).await.unwrap();
        }
        let next = acquire(&client(addresses)).await.token;
        assert!(next > last, "{next:?} after {last:?}");
        last = next;
    }
}

/// A clock that is set back also makes the uptime negative.
pub(crate) async fn a_server_with_a_wrong_clock_is_reported_and_outvoted() {
    let (servers, clocks) = start_with_clocks().await;
    let addresses = servers.each_ref().map(Server::address);
    wait_for_voting_uptime().await;
    for (offset, expected) in [(8, "s ahead of"), (30, "s ahead of"), (-3600, "s behind")] {
        clocks.set_offset(0, offset).unwrap();
        // The server computes its uptime from a cached time.
        let is_set_back = offset < 0;
        let has_negative_uptime = async || query::<String>(&servers[0], "INFO server").await.contains("seconds:-");
        soon(until(async || has_negative_uptime().await == is_set_back)).await;
        let backend = client(addresses);
        let mut findings = backend.preflight(USUAL_TTL).await;
        assert_eq!(findings.iter().any(|finding| finding.check == "uptime"), offset < 0, "{findings:?}");
        findings.retain(|finding| finding.level > Level::Good && finding.check != "uptime");
        let [finding] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!((finding.level, finding.check), (Level::Warning, "clock"));
        assert!(finding.found.contains(expected) && finding.found.contains(&addresses[0].to_string()), "{finding:?}");
        backend.release(&acquire(&backend).await).await.unwrap();
    }
    clocks.set_offset(1, 30).unwrap();
    assert!(refusal(client(addresses).preflight(USUAL_TTL).await).is_some());
}

/// A time daemon often does this just after a reboot.
pub(crate) async fn a_clock_that_is_set_back_does_not_block_a_restore() {
    let (servers, clocks) = start_with_clocks().await;
    let redis = Arc::new(Redis::new(config(servers[0].address())));
    let holder = claim();
    let grant = Grant { owner: holder.owner, token: now() };
    for offset in [0, -5] {
        clocks.set_offset(0, offset).unwrap();
        let waiter = claim();
        let proposal = Grant { owner: waiter.owner, token: now() };
        for action in [Action::Acquire(proposal), Action::Withdraw(proposal)] {
            assert!(matches!(send_action(&redis, &waiter, action).await, Answer::Yes(_)));
        }
    }
    assert!(matches!(send_action(&redis, &holder, Action::Restore(grant)).await, Answer::Yes(_)));
}

/// The third server is dead, and the client's clock is within the window of only one of the others.
pub(crate) async fn one_attempt_finds_a_token_that_two_different_clocks_accept() {
    let (servers, clocks) = start_with_clocks().await;
    // This also raises both servers' uptime, so that their votes count and they have no token floors.
    clocks.set_offset(0, 100).unwrap();
    clocks.set_offset(1, 112).unwrap();
    servers[2].kill().unwrap();
    for server in &servers[..2] {
        soon(until(async || {
            let info: String = query(server, "INFO server").await;
            info.lines().any(|line| line.strip_prefix("uptime_in_seconds:").is_some_and(|uptime| uptime.len() > 2))
        }))
        .await;
    }
    let backend = client(servers.each_ref().map(Server::address));
    with_fast_clock(100, async move {
        let error = refusal(backend.preflight(USUAL_TTL).await);
        assert!(error.is_none(), "{error:?}");
        acquire(&backend).await;
    })
    .await;
}

/// The same, with a fast client.
pub(crate) async fn a_fast_client_finds_a_token_that_two_different_clocks_accept() {
    let (servers, clocks) = start_with_clocks().await;
    let addresses = servers.each_ref().map(Server::address);
    clocks.set_offset(0, -4).unwrap();
    servers[2].kill().unwrap();
    let acquired = with_fast_clock(8, async move {
        let locks = LockClient::builder(client(addresses)).on_runtime(Handle::current()).build();
        locks.lock("a").ttl(claim().ttl).wait(USUAL_TTL).acquire().await.map(drop)
    });
    acquired.await.unwrap();
}
