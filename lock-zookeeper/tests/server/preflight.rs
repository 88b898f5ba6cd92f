//! What the preflight checks find, and the TTL that the servers' limit allows.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level};
use lock_lab::{Server, USUAL_TTL, refusal, soon};

use crate::support::{Ensemble, backend};

pub(crate) async fn preflight_reports_a_low_limit_a_foreign_server_and_a_failed_server() {
    let (ensemble, other) = tokio::join!(Ensemble::start_three(), Ensemble::start_with("maxSessionTimeout=60000\n"));
    let found = other.backend().preflight(USUAL_TTL).await;
    let remarks = Vec::from_iter(found.iter().filter(|finding| finding.level != Level::Good));
    assert!(matches!(remarks[..], [note] if note.level == Level::Note && note.check == "ensemble"), "{found:?}");
    assert_eq!(other.plain.list_children("/lock").await.unwrap(), [""; 0]);
    // The servers' default limit is below the default TTL.
    for (requested, level) in [(USUAL_TTL, Level::Warning), (Duration::from_secs(24), Level::Good)] {
        let found = ensemble.backend().preflight(requested).await;
        let ttl = found.iter().find(|finding| finding.check == "ttl").unwrap();
        assert!(ttl.level == level && ttl.found.contains("24s"), "{found:?}");
        assert_eq!(ttl.remedy.contains("maxSessionTimeout=50000"), level == Level::Warning, "{found:?}");
    }

    let mixed = [&ensemble.servers[0], &other.servers[0]].map(Server::address);
    let error = refusal(backend(mixed).preflight(USUAL_TTL).await).unwrap();
    assert!(error.to_string().contains("different ensembles"), "{error}");

    // The checks pass with one failed server of three. If it was the leader, the others first elect a new one, which
    // takes a while on a busy machine.
    let preflight = async || loop {
        let found = ensemble.backend().preflight(USUAL_TTL).await;
        match found.iter().find_map(|finding| finding.error.as_ref()) {
            Some(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
            None => return found,
        }
    };
    ensemble.servers[1].stop().unwrap();
    soon(preflight()).await;
    ensemble.servers[1].kill().unwrap();
    let found = soon(preflight()).await;
    let missing = found.iter().find(|finding| finding.check == "connection").unwrap();
    let address = ensemble.servers[1].address().to_string();
    assert!(missing.level == Level::Warning && missing.found.contains(&address), "{found:?}");
    other.servers[0].kill().unwrap();
    assert_eq!(refusal(other.backend().preflight(USUAL_TTL).await).unwrap().kind(), ErrorKind::Unavailable);
}

/// Field case A11. By default the servers limit the session timeout to 40 s.
pub(crate) async fn a_ttl_above_the_servers_limit_is_shortened_and_the_guard_reports_it() {
    let ensemble = Ensemble::start().await;
    let client = ensemble.client();
    for (requested, granted) in [(20, 20), (30, 24), (600, 24)] {
        let guard = client.lock("a").ttl(Duration::from_secs(requested)).acquire().await.unwrap();
        assert_eq!(guard.ttl(), Duration::from_secs(granted));
        guard.extend(Duration::from_secs(requested)).await.unwrap();
        guard.release().await.unwrap();
    }
}
