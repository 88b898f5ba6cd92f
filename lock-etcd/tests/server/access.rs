//! Permissions, TLS, and clusters that fail the preflight checks.
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType};
use lock_core::{Backend, ErrorKind, Finding, Level, LockClient};
use lock_etcd::EtcdBackend;
use lock_lab::{Server, USUAL_TTL, acquires, is_refused, refusal, soon};
use lock_matrix::{Certificate, Deployment, Kind, Options};
use tokio::time::sleep;

use crate::common::enable_auth;
use crate::support::{Etcd, backend, claim, config};

/// Starts a server with `root`, and a user with permissions on the prefix `lock/`.
async fn with_users() -> Etcd {
    // An auth token expires after a second without a request. Authentication must be cheap, or on a busy machine it can
    // take longer than that.
    let etcd = Etcd::start_with(&["--auth-token-ttl", "1", "--bcrypt-cost", "4"]).await;
    enable_auth(&etcd.plain).await.unwrap();
    etcd
}

pub(crate) async fn an_authentication_error_gives_the_reason_but_not_the_password() {
    let etcd = with_users().await;
    let address = etcd.servers[0].address();
    for credentials in ["", "nobody:hunter3@", "app:hunter3@"] {
        let error = backend(&format!("etcd://{credentials}{address}")).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{credentials}: {error}");
        assert!(error.to_string().contains("check the user and the password"), "{error}");
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
    }
    let file = etcd.servers[0].directory().join("password");
    std::fs::write(&file, "s3cret/@\n").unwrap();
    for url in
        [format!("etcd://app:s3cret%2F%40@{address}"), format!("etcd://app@{address}?password_file={}", file.display())]
    {
        let backend = backend(&url);
        let mut ours = claim("a");
        acquires(&backend, &mut ours).await;
        backend.release(&ours).await.unwrap();
    }
}

/// Field case A15.
pub(crate) async fn a_user_needs_permissions_only_on_the_prefix() {
    let etcd = with_users().await;
    let url = format!("etcd://app:s3cret%2F%40@{}", etcd.servers[0].address());
    let found = backend(&url).preflight(USUAL_TTL).await;
    assert!(found.iter().all(|finding| finding.error.is_none()), "{found:?}");
    // Waiting and listing need no further permissions.
    let backend = backend(&url);
    let mut ours = claim("a");
    let mut waiter = claim("a");
    waiter.may_queue = true;
    acquires(&backend, &mut ours).await;
    is_refused(&backend, &mut waiter).await;
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 1);
    let error = refusal(self::backend(&format!("{url}/other")).preflight(USUAL_TTL).await)
        .expect("the user has no permission for this prefix");
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    assert!(error.to_string().contains("a role with readwrite permission"), "{error}");
    backend.release(&ours).await.unwrap();
}

/// The server invalidates an auth token after a second without a request, and all tokens when any permission changes.
pub(crate) async fn holders_and_waiters_continue_when_they_have_to_authenticate_again() {
    let etcd = with_users().await;
    let address = etcd.servers[0].address().to_string();
    let open = || LockClient::new(backend(&format!("etcd://app:s3cret%2F%40@{address}")));
    let holder = open();
    let waiter = open();
    let root = etcd.root().await;
    for fault in ["expired", "changed"] {
        let guard = holder.lock("a").acquire().await.unwrap();
        let waiting = tokio::spawn({
            let lock = waiter.lock("a");
            async move { lock.acquire().await }
        });
        sleep(Duration::from_secs(4)).await;
        if fault == "changed" {
            root.auth_client().role_add("another").await.unwrap();
        }
        guard.extend(guard.ttl()).await.unwrap();
        guard.release().await.unwrap();
        soon(waiting).await.unwrap().unwrap().release().await.unwrap();
    }
}

pub(crate) async fn with_mutual_tls_both_sides_verify_certificates() {
    let certificate = Certificate::signed();
    let options = Options { tls: Some(&certificate), ..Options::default() };
    let mutual = Deployment::start_with(Kind::Etcd, Options { is_mutual: true, ..options }).await.unwrap();
    let ignoring = Deployment::start_with(Kind::Etcd, Options { has_password: true, ..options }).await.unwrap();
    let tls = format!("ca={}&{}", certificate.ca(), certificate.identity());
    let mut ours = claim("a");
    acquires(&backend(&mutual.url_with(&tls)), &mut ours).await;
    // Calls move on from a member that ignores client certificates, or whose own is for another name. Each backend
    // starts at a random member.
    let misnamed = format!("localhost:{}", mutual.access.ports[0]);
    let url = format!("etcds://{},{misnamed},{}?{tls}", ignoring.access.hosts(), mutual.access.hosts());
    for _ in 0..20 {
        assert!(backend(&url).inspect(&ours.name).await.unwrap().is_some());
    }
    let without_ca = backend(&mutual.url_with(&certificate.identity()));
    assert_eq!(without_ca.inspect(&ours.name).await.unwrap_err().kind(), ErrorKind::Denied);
}

pub(crate) async fn preflight_reports_mixed_clusters_unavailable_members_and_alarms() {
    let (etcd, other) = tokio::join!(Etcd::start_three(), Etcd::start());
    let preflight = async |backend: EtcdBackend| backend.preflight(USUAL_TTL).await;
    let found = preflight(etcd.backend()).await;
    let is_expected =
        |finding: &Finding| finding.level == Level::Good || ["version", "clock", "leader"].contains(&finding.check);
    assert!(found.iter().all(is_expected), "{found:?}");
    let mixed = [&etcd.servers[0], &other.servers[0]].map(Server::address);
    let error = refusal(preflight(EtcdBackend::new(config(mixed))).await).unwrap();
    assert!(error.to_string().contains("different clusters"), "{error}");

    etcd.servers[1].stop().unwrap();
    assert!(refusal(preflight(etcd.backend()).await).is_none());
    etcd.servers[1].kill().unwrap();
    let found = preflight(etcd.backend()).await;
    let connection = found.iter().find(|finding| finding.check == "connection").unwrap();
    assert!(
        connection.level == Level::Warning && connection.found.contains(&etcd.servers[1].address().to_string()),
        "{found:?}"
    );
    assert!(refusal(found).is_none());

    let member = other.plain.maintenance_client().status().await.unwrap().header().unwrap().member_id();
    let mut alarm = etcd_client::AlarmOptions::new();
    alarm.with_member(member);
    other.plain.maintenance_client().alarm(AlarmAction::Activate, AlarmType::Nospace, Some(alarm)).await.unwrap();
    let error = refusal(preflight(other.backend()).await).unwrap();
    assert!(error.to_string().contains("NOSPACE alarm") && error.to_string().contains("defragment"), "{error}");
    other.servers[0].kill().unwrap();
    assert_eq!(refusal(preflight(other.backend()).await).unwrap().kind(), ErrorKind::Unavailable);
}
