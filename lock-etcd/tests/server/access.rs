//! Logins and TLS, and which clusters are unfit for locks.
use std::time::Duration;

use etcd_client::{AlarmAction, AlarmType};
use lock_core::{Backend, ErrorKind, Finding, Level, LockClient};
use lock_etcd::EtcdBackend;
use lock_lab::{Server, USUAL_TTL, acquires, etcd, is_refused, refusal, soon, write_certificates};
use tokio::time::sleep;

use crate::common::enable_auth;
use crate::support::{Etcd, backend, claim, config};

/// A server with an operator, and a user who may use all keys that begin with `lock/`.
async fn with_users() -> Etcd {
    // After a second without a request the client has to log in again.
    // A login must be cheap, or on a busy machine it can take longer than its token lasts.
    let etcd = Etcd::start_with(&["--auth-token-ttl", "1", "--bcrypt-cost", "4"]).await;
    enable_auth(&etcd.plain).await.unwrap();
    etcd
}

pub(crate) async fn a_refused_client_is_told_why_and_no_secret() {
    let etcd = with_users().await;
    let address = etcd.servers[0].address();
    for login in ["", "nobody:hunter3@", "app:hunter3@"] {
        let error = backend(&format!("etcd://{login}{address}")).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{login}: {error}");
        assert!(error.to_string().contains("check the user and the password"), "{error}");
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
    }
    let file = etcd.servers[0].directory().join("password");
    std::fs::write(&file, "s3cret/@\n").unwrap();
    for url in
        [format!("etcd://app:s3cret%2F%40@{address}"), format!("etcd://app@{address}?password_file={}", file.display())]
    {
        let (backend, mut ours) = (backend(&url), claim("a"));
        acquires(&backend, &mut ours).await;
        backend.release(&ours).await.unwrap();
    }
}

/// Field case A15.
pub(crate) async fn a_user_needs_no_rights_but_those_of_the_prefix() {
    let etcd = with_users().await;
    let url = format!("etcd://app:s3cret%2F%40@{}", etcd.servers[0].address());
    let found = backend(&url).preflight(USUAL_TTL).await;
    assert!(found.iter().all(|finding| finding.error.is_none()), "{found:?}");
    // Waiting and looking need no more.
    let (backend, mut ours, mut waiter) = (backend(&url), claim("a"), claim("a"));
    waiter.may_queue = true;
    acquires(&backend, &mut ours).await;
    is_refused(&backend, &mut waiter).await;
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 1);
    let error = refusal(self::backend(&format!("{url}/other")).preflight(USUAL_TTL).await)
        .expect("it has no right to these keys");
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    assert!(error.to_string().contains("a role with readwrite permission"), "{error}");
    backend.release(&ours).await.unwrap();
}

/// The servers forget a login after a second without a request, and all logins when any permission changes.
pub(crate) async fn a_client_that_has_to_log_in_again_goes_on_holding_and_waiting() {
    let etcd = with_users().await;
    let address = etcd.servers[0].address().to_string();
    let open = || LockClient::new(backend(&format!("etcd://app:s3cret%2F%40@{address}")));
    let (holder, waiter) = (open(), open());
    let root = etcd.root().await;
    for trouble in ["forgotten", "changed"] {
        let guard = holder.lock("a").acquire().await.unwrap();
        let waiting = tokio::spawn({
            let lock = waiter.lock("a");
            async move { lock.acquire().await }
        });
        sleep(Duration::from_secs(4)).await;
        if trouble == "changed" {
            root.auth_client().role_add("another").await.unwrap();
        }
        guard.extend(guard.ttl()).await.unwrap();
        guard.release().await.unwrap();
        soon(waiting).await.unwrap().unwrap().release().await.unwrap();
    }
}

/// Starts a server with a second client port for TLS, and returns that port's address.
async fn start_with_tls(args: &[&str]) -> (Server, String) {
    let tls = std::sync::Mutex::new(String::new());
    let server = Server::start_together(|[client, peer, secret]| {
        let urls = format!("http://{},https://{}", client.address(), secret.address());
        *tls.lock().unwrap() = secret.address().to_string();
        etcd([client], [peer])
            .map(|setup| setup.with_args(["--listen-client-urls", &urls]).with_args(args).with_port(secret.clone()))
    });
    let [server] = server.await.unwrap();
    (server, tls.into_inner().unwrap())
}

pub(crate) async fn with_tls_both_sides_know_each_other() {
    let files = tempfile::TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let path = |file: &str| files.path().join(file).to_str().unwrap().to_owned();
    let (ca, certificate, key) = (path("ca.pem"), path("cert.pem"), path("key.pem"));
    let (server, address) = start_with_tls(&[
        "--cert-file",
        &certificate,
        "--key-file",
        &key,
        "--trusted-ca-file",
        &ca,
        "--client-cert-auth",
    ])
    .await;
    let (plain, mut ours) = (EtcdBackend::new(config([server.address()])), claim("a"));
    acquires(&backend(&format!("etcds://{address}?ca={ca}&cert={certificate}&key={key}")), &mut ours).await;
    is_refused(&plain, &mut claim("a")).await;
    // Calls move on from a member that ignores client certificates, or whose own is for another name. Each backend
    // starts at a random member.
    let (other, ignoring) = start_with_tls(&["--cert-file", &certificate, "--key-file", &key]).await;
    enable_auth(&etcd_client::Client::connect([other.address().to_string()], None).await.unwrap()).await.unwrap();
    let misnamed = address.replace("127.0.0.1", "localhost");
    for _ in 0..20 {
        let backend = backend(&format!("etcds://{ignoring},{misnamed},{address}?ca={ca}&cert={certificate}&key={key}"));
        assert!(backend.inspect(&ours.name).await.unwrap().is_some());
    }
    // A server without a trusted certificate, a client without one, and files that contain none.
    for (options, kind) in [
        (format!("cert={certificate}&key={key}"), ErrorKind::Denied),
        (format!("ca={ca}"), ErrorKind::Denied),
        ("ca=/no/such".to_owned(), ErrorKind::InvalidConfig),
    ] {
        let error = backend(&format!("etcds://{address}?{options}")).inspect(&ours.name).await.unwrap_err();
        assert_eq!(error.kind(), kind, "{options}: {error}");
    }
}

pub(crate) async fn a_look_at_the_cluster_finds_what_is_wrong_with_it() {
    let (etcd, other) = tokio::join!(Etcd::start_three(), Etcd::start());
    let look = async |backend: EtcdBackend| backend.preflight(USUAL_TTL).await;
    let found = look(etcd.backend()).await;
    let is_expected =
        |finding: &Finding| finding.level == Level::Good || ["version", "leader"].contains(&finding.check);
    assert!(found.iter().all(is_expected), "{found:?}");
    let strangers = [&etcd.servers[0], &other.servers[0]].map(Server::address);
    let error = refusal(look(EtcdBackend::new(config(strangers))).await).unwrap();
    assert!(error.to_string().contains("different clusters"), "{error}");

    etcd.servers[1].stop().unwrap();
    assert!(refusal(look(etcd.backend()).await).is_none());
    etcd.servers[1].kill().unwrap();
    let found = look(etcd.backend()).await;
    let missing = found.iter().find(|finding| finding.check == "connection").unwrap();
    assert!(
        missing.level == Level::Warning && missing.found.contains(&etcd.servers[1].address().to_string()),
        "{found:?}"
    );
    assert!(refusal(found).is_none());

    let member = other.plain.maintenance_client().status().await.unwrap().header().unwrap().member_id();
    let mut alarm = etcd_client::AlarmOptions::new();
    alarm.with_member(member);
    other.plain.maintenance_client().alarm(AlarmAction::Activate, AlarmType::Nospace, Some(alarm)).await.unwrap();
    let error = refusal(look(other.backend()).await).unwrap();
    assert!(error.to_string().contains("NOSPACE alarm") && error.to_string().contains("defragment"), "{error}");
    other.servers[0].kill().unwrap();
    assert_eq!(refusal(look(other.backend()).await).unwrap().kind(), ErrorKind::Unavailable);
}
