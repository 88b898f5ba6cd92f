//! Clients and servers whose clocks are wrong.
use lock_core::{Backend, Level, LockClient};
use lock_lab::{Data, Server, USUAL_TTL, refusal, soon};
use tokio::runtime::Handle;

use crate::support::{acquires, ask, claim, client, grow_old, start, start_with_clocks, tries, until, with_fast_clock};

pub(crate) async fn a_refused_client_with_a_fast_clock_does_not_block_the_lock() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(Server::address);
    for seconds in [11, 60] {
        for server in &servers {
            let () = ask(server, "SET lock:a other").await;
        }
        with_fast_clock(seconds, async move {
            let fast = client(addresses);
            assert_eq!(tries(&fast, &claim()).await, None);
            fast.close().await;
        })
        .await;
        for server in &servers {
            let () = ask(server, "DEL lock:a").await;
        }
        acquires(&client(addresses)).await;
    }
}

pub(crate) async fn tokens_increase_after_all_servers_restart() {
    let servers = start::<3>().await;
    let addresses = servers.each_ref().map(Server::address);
    let mut last = with_fast_clock(9, async move { acquires(&client(addresses)).await.token }).await;
    for _ in 0..2 {
        for server in &servers {
            server.restart(Data::Lost).await.unwrap();
        }
        let next = acquires(&client(addresses)).await.token;
        assert!(next > last, "{next:?} after {last:?}");
        last = next;
    }
}

/// A clock that is set back also makes the uptime negative.
pub(crate) async fn a_server_with_a_wrong_clock_is_reported_and_outvoted() {
    let (servers, clocks) = start_with_clocks().await;
    let addresses = servers.each_ref().map(Server::address);
    grow_old().await;
    for (offset, expected) in [(8, "s ahead of"), (30, "s ahead of"), (-3600, "s behind")] {
        clocks.set_offset(0, offset).unwrap();
        // The server computes its uptime from a cached time.
        soon(until(async || ask::<String>(&servers[0], "INFO server").await.contains("seconds:-") == (offset < 0)))
            .await;
        let backend = client(addresses);
        let mut findings = backend.preflight(USUAL_TTL).await;
        assert_eq!(findings.iter().any(|finding| finding.check == "uptime"), offset < 0, "{findings:?}");
        findings.retain(|finding| finding.level > Level::Good && finding.check != "uptime");
        let [finding] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!((finding.level, finding.check), (Level::Warning, "clock"));
        assert!(finding.found.contains(expected) && finding.found.contains(&addresses[0].to_string()), "{finding:?}");
        backend.release(&acquires(&backend).await).await.unwrap();
    }
    clocks.set_offset(1, 30).unwrap();
    assert!(refusal(client(addresses).preflight(USUAL_TTL).await).is_some());
}

/// The third server is dead, and the client's clock is within the window of only one of the others.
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
