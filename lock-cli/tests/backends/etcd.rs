//! lockctl over a real etcd cluster.

use lock_matrix::{Deployment, Kind};

use super::holders::start;
use crate::support::Locks;

pub(super) async fn the_doctor_says_what_an_old_version_means() {
    let service = start(Kind::Etcd).await;
    let (finding, status) = Locks::at(service.url()).diagnosis("version").await;
    // That is Debian's version. A newer one needs no fix.
    let is_old = finding["found"] == "etcd 3.4.23";
    let level = if is_old { "warning" } else { "good" };
    let expected_status = if is_old { 1 } else { 0 };
    assert_eq!((&finding["level"], status), (&level.into(), expected_status), "{finding}");
    assert_eq!(
        finding["consequence"].as_str().unwrap().contains("revoke the leases of held locks"),
        is_old,
        "{finding}"
    );
    assert_eq!(finding["remedy"].as_str().unwrap().contains("3.4.31"), is_old, "{finding}");
}

pub(super) async fn the_doctor_notes_the_risk_of_a_paused_leader_on_every_version() {
    let deployment = Deployment::start(Kind::Etcd).await;
    let (finding, _) = Locks::at(deployment.url()).diagnosis("leader").await;
    assert_eq!(finding["level"], "note", "{finding}");
    assert!(finding["found"].as_str().unwrap().contains("resumes from a pause"), "{finding}");
}
