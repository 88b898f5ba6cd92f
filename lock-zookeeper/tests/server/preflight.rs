//! What the preflight checks find, and the TTL that the servers' limit allows.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level};
use lock_lab::{Server, USUAL_TTL, refusal, soon};

use crate::support::{Ensemble, backend};

pub(crate) async fn a_look_at_the_ensemble_finds_what_is_wrong_with_it() {
    let (ensemble, other) = tokio::join!(Ensemble::start_three(), Ensemble::start_with("maxSessionTimeout=60000\n"));
    let found = other.backend().preflight(USUAL_TTL).await;
    assert!(found.iter().all(|finding| finding.level == Level::Good), "{found:?}");
    assert_eq!(other.plain.list_children("/lock").await.unwrap(), [""; 0]);
    // By default the servers allow less than a lock asks for.
    for (asked, level) in [(USUAL_TTL, Level::Warning), (Duration::from_secs(24), Level::Good)] {
        let found = ensemble.backend().preflight(asked).await;
        let ttl = found.iter().find(|finding| finding.check == "ttl").unwrap();
        assert!(ttl.level == level && ttl.found.contains("24s"), "{found:?}");
        assert_eq!(ttl.remedy.contains("maxSessionTimeout=50000"), level == Level::Warning, "{found:?}");
    }

    let strangers = [&ensemble.servers[0], &other.servers[0]].map(Server::address);
    let error = refusal(backend(strangers).preflight(USUAL_TTL).await).unwrap();
    assert!(error.to_string().contains("different ensembles"), "{error}");

    // One dead server of three is no reason to refuse. If it was the leader, the others elect a new one first, which
    // takes a while on a busy machine.
    let look = async || loop {
        let found = ensemble.backend().preflight(USUAL_TTL).await;
        match found.iter().find_map(|finding| finding.error.as_ref()) {
            Some(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
            None => return found,
        }
    };
    ensemble.servers[1].stop().unwrap();
    soon(look()).await;
    ensemble.servers[1].kill().unwrap();
    let found = soon(look()).await;
    let missing = found.iter().find(|finding| finding.check == "connection").unwrap();
    let address = ensemble.servers[1].address().to_string();
    assert!(missing.level == Level::Warning && missing.found.contains(&address), "{found:?}");
    other.servers[0].kill().unwrap();
    assert_eq!(refusal(other.backend().preflight(USUAL_TTL).await).unwrap().kind(), ErrorKind::Unavailable);
}

/// Field case A11. By default the servers end a session after 40 s at most.
pub(crate) async fn a_ttl_that_is_too_long_for_the_servers_is_shortened_and_the_holder_told() {
    let ensemble = Ensemble::start().await;
    let client = ensemble.client();
    for (asked, granted) in [(20, 20), (30, 24), (600, 24)] {
        let guard = client.lock("a").ttl(Duration::from_secs(asked)).acquire().await.unwrap();
        assert_eq!(guard.ttl(), Duration::from_secs(granted));
        guard.extend(Duration::from_secs(asked)).await.unwrap();
        guard.release().await.unwrap();
    }
}
