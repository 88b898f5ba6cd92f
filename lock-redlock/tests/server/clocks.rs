//! Clients and servers whose clocks are wrong.
use lock_core::{Backend, Level};
use lock_lab::{Data, Server, USUAL_TTL, refusal};

use crate::support::{acquires, ask, claim, client, grow_old, start, start_with_clocks, tries, with_fast_clock};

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
    for (offset, expected) in [(30, "s ahead of"), (-3600, "s behind")] {
        clocks.set_offset(0, offset).unwrap();
        let backend = client(addresses);
        let mut findings = backend.preflight(USUAL_TTL).await;
        findings.retain(|finding| finding.level > Level::Good);
        let [finding] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!((finding.level, finding.check), (Level::Warning, "clock"));
        assert!(finding.found.contains(expected) && finding.found.contains(&addresses[0].to_string()), "{finding:?}");
        backend.release(&acquires(&backend).await).await.unwrap();
    }
    clocks.set_offset(1, 30).unwrap();
    assert!(refusal(client(addresses).preflight(USUAL_TTL).await).is_some());
}
