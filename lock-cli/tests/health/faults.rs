//! Makes each service unable to grant locks. The clients have the default settings.
use std::time::Duration;

use lock_lab::Relay;
use lock_matrix::{Access, Deployment, Kind, Options, until};
use serde_json::json;

use super::admin;
use super::small_disk::{self, User};
use super::verdicts::{TIMEOUT, assert_both_follow};
use crate::support::{Locks, done};

pub(super) async fn refused_connections(kind: Kind) {
    let service = Deployment::relayed(kind).await;
    let set_fault = async |is_on| {
        service.each_relay(if is_on { Relay::refuse } else { Relay::heal });
        if is_on {
            service.each_relay(Relay::reset);
        }
    };
    assert_both_follow(service.url(), &["refused"], set_fault).await;
}

pub(super) async fn an_unresponsive_service(kind: Kind) {
    let service = Deployment::start(kind).await;
    let skipped = if kind == Kind::RedisCluster { 2 } else { 0 };
    let set_fault = async |is_on| {
        for server in &service.servers()[skipped..] {
            if is_on { server.stop() } else { server.continue_() }.unwrap();
        }
    };
    assert_both_follow(service.url(), &["no response", "timed out"], set_fault).await;
}

pub(super) async fn a_withdrawn_permission(kind: Kind, round_trip: Option<Duration>) {
    let options = Options { round_trip, has_password: kind != Kind::ZooKeeper, ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    let mut url = service.url();
    if !matches!(kind, Kind::ZooKeeper | Kind::S3) {
        let _creates_tables = lock_config::connect(&url).await.unwrap().lock("first").await.unwrap();
        service.add_users().await;
        let user = if kind == Kind::Kubernetes { "" } else { "successor" };
        url =
            service.url_for(Access { userinfo: Some(format!("{user}:hunter2-successor@")), ..service.access.clone() });
    }
    let causes = ["ACL", "permission", "denied", "forbidden", "SignatureDoesNotMatch"];
    assert_both_follow(url, &causes, async |is_on| admin::deny(&service, is_on).await).await;
}

pub(super) async fn a_full_service(kind: Kind) {
    let settings: &[&str] = if kind == Kind::ZooKeeper { &["enforceQuota=true"] } else { &[] };
    let service = Deployment::start_with(kind, Options { settings, ..Options::default() }).await.unwrap();
    let causes = ["memory", "space", "quota", "Quota"];
    assert_both_follow(service.url(), &causes, async |is_on| admin::fill(&service, is_on).await).await;
}

/// A database keeps granting the locks whose rows fit into its pages, so this starts from the first lock that fails.
pub(super) async fn a_database_on_a_full_disk(kind: Kind) {
    let test = format!("a_database_on_a_full_disk({})", kind.scheme());
    let Some(_disk) = small_disk::enter(&test, "400m", User::Nobody) else { return };
    // With a binary log, MySQL waits for space instead of failing, which is the case of an unresponsive service.
    let settings: &[&str] = if kind == Kind::MySql { &["--skip-log-bin"] } else { &[] };
    let service = Deployment::start_with(kind, Options { settings, ..Options::default() }).await.unwrap();
    let locks = lock_config::connect(&service.url()).await.unwrap();
    let doctor = async || done(&mut Locks::at(service.url()).lockctl(&["doctor"])).await;
    let cycle =
        async |number: usize| locks.lock(format!("orders/{number}")).wait(Duration::ZERO).run(async |_| ()).await;
    for number in 0..200 {
        cycle(number).await.unwrap();
    }
    locks.check_health(TIMEOUT).await.unwrap();
    assert!(matches!(doctor().await.status, Some(0 | 1)));

    small_disk::shell(small_disk::FILL);
    let mut number = 200;
    while cycle(number).await.is_ok() {
        number += 1;
    }
    for _ in 0..5 {
        let refusal = doctor().await;
        assert!(refusal.status == Some(69) && refusal.stdout.contains("free up space"), "{refusal:?}");
    }
    until(async || locks.check_health(TIMEOUT).await.is_err()).await;

    small_disk::shell(small_disk::FREE);
    until(async || cycle(number).await.is_ok()).await;
    locks.check_health(TIMEOUT).await.unwrap();
    assert!(matches!(doctor().await.status, Some(0 | 1)));
}

pub(super) async fn a_read_only_service(kind: Kind) {
    let mut options = Options::default();
    if kind == Kind::ZooKeeper {
        options = Options { is_large: true, environment: &[("JVMFLAGS", "-Dreadonlymode.enabled=true")], ..options };
    }
    let service = Deployment::start_with(kind, options).await.unwrap();
    let causes = ["read-only", "replicas", "quorum"];
    assert_both_follow(service.url(), &causes, async |is_on| admin::make_read_only(&service, is_on).await).await;
}

pub(super) async fn either_service_of_a_migration_is_full() {
    let (old, new) = tokio::join!(Deployment::start(Kind::Redis), Deployment::start(Kind::Etcd));
    for (full, cause) in [(&old, "memory"), (&new, "space")] {
        let config = json!({ "url": old.url(), "migrate_to": new.url(), "namespace": "shop" });
        assert_both_follow(config, &[cause], async |is_on| admin::fill(full, is_on).await).await;
    }
}
