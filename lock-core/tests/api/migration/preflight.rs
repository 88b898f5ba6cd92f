//! The checks with which a migrating client connects.
use lock_core::{Backend, Claim, Error, ErrorKind, Finding, Level, Op, Place};

use super::services::{Services, TTL};
use super::spy::{Spy, migrate};
use crate::scripted::{locked, token};

fn levels(findings: &[Finding]) -> Vec<Level> {
    findings.iter().map(|finding| finding.level).collect()
}

#[tokio::test(start_paused = true)]
async fn a_finding_names_its_service_and_only_a_refusal_ends_the_checks() {
    let note = || Spy { findings: vec![Finding::note("disk", "slow", "")], ..Spy::default() };
    let (backend, _) = migrate([note(), note()]);
    let found = Vec::from_iter(backend.preflight(TTL).await.into_iter().map(|finding| finding.found));
    assert_eq!(found, ["old service: slow", "new service: slow", "not-switched"]);
    assert_eq!(levels(&backend.quick_preflight(TTL).await), [Level::Note; 2]);

    let refusal = Finding::refused("disk", Error::new(ErrorKind::Denied, "full"), "");
    let (backend, _) = migrate([note(), Spy { findings: vec![refusal], ..Spy::default() }]);
    let mut findings = backend.preflight(TTL).await;
    assert_eq!(levels(&findings), [Level::Note, Level::Refused]);
    assert_eq!(findings.remove(1).into_error().unwrap().to_string(), "new service: full");
}

#[tokio::test(start_paused = true)]
async fn the_quick_checks_tolerate_only_a_denied_inspection_and_an_unreadable_record() {
    for (quick_op, full_op, kind, quick_levels) in [
        (Op::Inspect, Op::Inspect, ErrorKind::Denied, vec![]),
        (Op::Inspect, Op::Inspect, ErrorKind::Unavailable, vec![Level::Refused]),
        (Op::ReadWatermark, Op::RaiseWatermark, ErrorKind::Unavailable, vec![]),
    ] {
        let services = Services::new().await;
        services.new.fail_next(quick_op, kind);
        assert_eq!(levels(&services.backend().quick_preflight(TTL).await), quick_levels, "{quick_op:?}, {kind}");
        services.new.fail_next(full_op, kind);
        assert_eq!(levels(&services.backend().preflight(TTL).await), [Level::Refused], "{full_op:?}, {kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn another_server_is_advised_only_if_the_two_are_known_to_be_the_same() {
    let services = Services::new().await;
    let backend = services.swapped().with_old(&services).backend();
    assert!(backend.preflight(TTL).await[0].remedy.starts_with("use another server"));
    services.old.fail_next(Op::Inspect, ErrorKind::Unavailable);
    assert_eq!(backend.preflight(TTL).await[0].remedy, "");
}

#[tokio::test(start_paused = true)]
async fn the_trial_lock_needs_no_second_session_and_is_released_with_its_token_and_place() {
    for (has_sessions, ttl) in [(true, TTL), (false, Claim::on_trial().ttl)] {
        let (backend, [old, _]) = migrate([Spy { has_sessions, ..Spy::default() }, Spy::default()]);
        backend.quick_preflight(TTL).await;
        let [acquired, released] = &locked(&old.claims).clone()[..] else { panic!("expected two requests") };
        assert_eq!(acquired.ttl, ttl);
        assert_eq!((released.token, &released.place), (Some(token(1)), &Some(Place::new("granted"))));
    }
}
