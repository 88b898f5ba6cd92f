//! What a health check does to a service that works.
use std::process::Command;

use futures_util::future::try_join_all;
use lock_config::connect;
use lock_core::ErrorKind::Unavailable;
use lock_core::LockGuard;
use lock_matrix::{Deployment, Kind, assert_fails, until};

use super::verdicts::TIMEOUT;
use crate::support::Locks;
use crate::support::service::redis_command;

pub(super) async fn checks_of_many_clients_pass_beside_held_locks(kind: Kind) {
    let service = Deployment::start(kind).await;
    let url = service.url();
    let application = connect(&url).await.unwrap();
    let guards = try_join_all((0..50).map(|number| application.lock(format!("n{number}")).acquire())).await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..8 {
        clients.push(connect(&url).await.unwrap());
    }
    for _ in 0..5 {
        try_join_all(clients.iter().map(|locks| locks.check_health(TIMEOUT))).await.unwrap();
    }
    try_join_all(guards.into_iter().map(LockGuard::finish)).await.unwrap();
    // Redlock releases on a minority of its servers in the background.
    until(async || application.list("").await.unwrap().is_empty()).await;
}

pub(super) async fn file_checks_leave_nothing_that_grows() {
    let directory = Locks::new();
    let locks = connect(directory.url()).await.unwrap();
    let mut counts = Vec::new();
    for _ in 0..2 {
        for _ in 0..20 {
            locks.check_health(TIMEOUT).await.unwrap();
        }
        let files = Command::new("find").arg(directory.path("locks")).output().unwrap().stdout;
        counts.push(String::from_utf8(files).unwrap().lines().count());
    }
    assert!(counts[0] > 1 && counts[0] == counts[1], "{counts:?}");
}

/// etcd keeps each revision until an administrator compacts its history.
pub(super) async fn an_etcd_check_adds_no_revision_and_no_lease() {
    let service = Deployment::start(Kind::Etcd).await;
    let locks = connect(&service.url()).await.unwrap();
    let mut etcd = etcd_client::Client::connect([service.addresses()[0].to_string()], None).await.unwrap();
    let mut state = async || {
        let leases = etcd.leases().await.unwrap();
        (leases.header().unwrap().revision(), leases.leases().len())
    };
    let before = state().await;
    for _ in 0..10 {
        locks.check_health(TIMEOUT).await.unwrap();
    }
    assert_eq!(state().await, before);
    // The tokens of the checks are not stored, so they must not count as seen.
    locks.lock("a").await.unwrap().finish().await.unwrap();
}

pub(super) async fn a_check_does_not_start_a_lock_delay() {
    let service = Deployment::start(Kind::Redis).await;
    let with_delay = async |delay| connect(&service.url_with(&format!("lock_delay={delay}"))).await.unwrap();
    let locks = with_delay("1h").await;
    for _ in 0..2 {
        assert_fails(locks.check_health(TIMEOUT).await, Unavailable, "3600s from the next acquire");
    }
    locks.lock("a").try_acquire().await.unwrap_err();
    assert_fails(locks.check_health(TIMEOUT).await, Unavailable, "blocks new grants for another");

    redis_command(&service.servers()[0], "FLUSHALL").await;
    let locks = with_delay("2s").await;
    locks.lock("a").await.unwrap().finish().await.unwrap();
    locks.check_health(TIMEOUT).await.unwrap();
}
