//! Authentication, TLS and permissions, and servers that fail the preflight checks.
use std::fs;

use lock_core::{Backend, ErrorKind, Finding, Level, LockClient, Password, Secret, Tls};
use lock_lab::refusal;
use lock_matrix::{Certificate, Deployment, Kind, Options, PASSWORD};
use lock_redis::{RedisBackend, RedisConfig};

use crate::support::{Redis, acquires, assert_refused, backend_at, claim};

/// Asserts that a lock acquired through the first URL is held through all of them.
async fn assert_same_locks(urls: &[String]) {
    let holder = claim("a");
    acquires(&backend_at(&urls[0]), &holder).await;
    for url in urls {
        assert_refused(&backend_at(url), &claim("a")).await;
        let found = backend_at(url).inspect(&holder.name).await.unwrap().unwrap();
        assert_eq!(found.owner, holder.owner.to_string(), "{url}");
    }
}

async fn assert_rejected(url: &str, kind: ErrorKind) {
    let error = backend_at(url).inspect(&claim("a").name).await.unwrap_err();
    assert_eq!(error.kind(), kind, "{url}: {error}");
}

pub(crate) async fn every_form_of_url_reaches_the_same_locks() {
    let redis = Redis::start_with(&["--unixsocket", "redis.sock"]).await;
    let _: () = redis.command("ACL SETUSER app on >s3cret/@ ~* &* +@all").await;
    let address = redis.server.address();
    let directory = redis.server.directory();
    let socket = directory.join("redis.sock");
    let password = directory.join("password");
    fs::write(&password, "s3cret/@\n").unwrap();
    assert_same_locks(&[
        format!("redis://{address}/3"),
        format!("redis://app:s3cret%2F%40@{address}/3"),
        format!("redis://app@{address}/3?password_file={}", password.display()),
        format!("redis+unix://{}?db=3", socket.display()),
        format!("redis+unix://app:s3cret%2F%40@{}?db=3", socket.display()),
    ])
    .await;
    assert_rejected(&format!("redis://app@{address}?password_file=/no/such"), ErrorKind::InvalidConfig).await;
}

pub(crate) async fn each_tls_scheme_reaches_the_same_locks_and_verifies_the_server() {
    let service = Deployment::with_tls(Kind::Redis, &Certificate::signed()).await;
    let plain = format!("redis://{}", service.addresses()[0]);
    assert_same_locks(&[plain, service.url(), service.url().replace("rediss:", "valkeys:")]).await;
    assert_rejected(&service.url_with(""), ErrorKind::Denied).await;
}

pub(crate) async fn with_tls_and_with_login_secure_the_connection() {
    let certificate = Certificate::signed();
    let options = Options { tls: Some(&certificate), has_password: true, ..Options::default() };
    let service = Deployment::start_with(Kind::Redis, options).await.unwrap();
    let open = |tls: Tls, password: &str| {
        let config = RedisConfig::new(service.access.host, service.access.ports[0]);
        RedisBackend::new(config.with_tls(tls).with_login("app", Password::Given(Secret::new(password))))
    };
    let trusting = || Tls::new().with_ca(certificate.ca());

    acquires(&open(trusting(), PASSWORD), &claim("a")).await;
    for (backend, cause) in [(open(trusting(), "wrong"), "WRONGPASS"), (open(Tls::new(), PASSWORD), "certificate")] {
        let error = backend.try_acquire(&claim("b")).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains(cause), "{error}");
    }
}

pub(crate) async fn an_authentication_error_gives_advice_and_contains_no_secret() {
    let redis = Redis::start().await;
    let address = redis.server.address();
    let _: () = redis.command("ACL SETUSER default >hunter2 resetpass >hunter2").await;
    for userinfo in ["", "unknown@", "unknown:hunter3@", "default:hunter3@", ":hunter3@"] {
        let error = backend_at(&format!("redis://{userinfo}{address}")).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{userinfo}: {error}");
        assert!(error.to_string().contains("check the user and the password"), "{error}");
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
    }
    acquires(&backend_at(&format!("redis://:hunter2@{address}")), &claim("a")).await;
}

/// Returns the preflight findings for the user `app`, after giving it these ACL rules.
pub(crate) async fn findings(redis: &Redis, permissions: &str) -> Vec<Finding> {
    let _: () = redis.command(&format!("ACL SETUSER app reset resetchannels on nopass {permissions}")).await;
    let backend = RedisBackend::new(redis.config().with_user("app"));
    LockClient::new(backend).preflight().await.unwrap()
}

/// Field case A15 in tests/field-cases.md: the client must not acquire a lock that it cannot release.
pub(crate) async fn the_preflight_detects_a_missing_permission() {
    let redis = Redis::start().await;
    let keys = "~lock:* &lock:*";
    for denied in ["-@scripting", "-time", "-mget", "-del", "-pexpire", "-pttl", "-set"] {
        let error = refusal(findings(&redis, &format!("{keys} +@all {denied}")).await).expect(denied);
        assert_eq!(error.kind(), ErrorKind::Denied, "{denied}: {error}");
    }
    let error =
        refusal(findings(&redis, "~app:* &lock:* +@all").await).expect("the user has no permission for the keys");
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    // The permissions that the manual lists are enough.
    let minimal =
        "+eval +evalsha +mget +get +time +set +pttl +pexpire +del +publish +subscribe +unsubscribe +info +ping";
    let found = findings(&redis, &format!("{keys} {minimal} +scan")).await;
    assert!(found.iter().all(|finding| finding.level <= Level::Note), "{found:?}");
}

pub(crate) async fn a_missing_permission_for_notifications_is_only_a_warning() {
    let redis = Redis::start().await;
    for permissions in ["~lock:* +@all", "~lock:* &lock:* +@all -publish", "~lock:* &lock:* +@all -subscribe"] {
        let found = findings(&redis, permissions).await;
        let warnings = found.iter().filter(|finding| finding.level == Level::Warning).collect::<Vec<_>>();
        assert!(warnings.len() == 1 && warnings[0].check == "notification", "{permissions}: {found:?}");
        assert!(refusal(found).is_none());
    }
    let found = findings(&redis, "~lock:* &lock:* +@all -info").await;
    assert!(found.iter().any(|finding| finding.level == Level::Warning && finding.check == "settings"), "{found:?}");
    assert!(refusal(found).is_none());
}

pub(crate) async fn an_evicting_server_and_a_replica_fail_the_preflight() {
    let redis = Redis::start().await;
    let preflight_error = async |config| refusal(LockClient::new(RedisBackend::new(config)).preflight().await.unwrap());
    assert!(preflight_error(redis.config()).await.is_none());
    let _: () = redis.command("CONFIG SET maxmemory 1gb").await;
    let _: () = redis.command("CONFIG SET maxmemory-policy volatile-lru").await;
    let error = preflight_error(redis.config()).await.unwrap();
    assert!(error.to_string().contains("eviction=allowed"), "{error}");
    assert!(preflight_error(redis.config().with_eviction_allowed(true)).await.is_none());
    let _: () = redis.command("CONFIG SET maxmemory 0").await;
    let _: () = redis.command("REPLICAOF 127.0.0.1 1").await;
    let error = preflight_error(redis.config()).await.unwrap();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
}
