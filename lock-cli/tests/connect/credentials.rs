//! Passwords that change while clients run.
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use futures_util::future::try_join_all;
use lock_config::LockConfig;
use lock_core::{Credentials, CredentialsProvider, ErrorKind};
use lock_lab::{Relay, USUAL_TTL};
use lock_matrix::{Access, Certificate, Deployment, Kind, Options, PASSWORD};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::time::sleep;

use crate::support::{TEST_TIMEOUT, within};

pub(super) const NEW_PASSWORD: &str = "hunter2-second";

async fn start(kind: Kind) -> Deployment {
    Deployment::start_with(kind, Options { has_password: true, ..Options::relayed() }).await.unwrap()
}

/// Changes the password on the servers, and resets all connections.
async fn rotate(service: &Deployment) {
    service.set_password(NEW_PASSWORD).await;
    service.each_relay(Relay::reset);
}

pub(super) fn with_password_file(service: &Deployment) -> (LockConfig, NamedTempFile) {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, PASSWORD).unwrap();
    let url = service.url_for(Access { userinfo: Some("app@".into()), ..service.access.clone() });
    (serde_json::from_value(json!({ "url": url, "password_file": file.path() })).unwrap(), file)
}

/// With TLS, a round trip of 70 ms, and the default TTL and timeouts.
pub(crate) async fn distant_holders_survive_an_early_password_file(kind: Kind) {
    let certificate = Certificate::signed();
    let round_trip = Some(Duration::from_millis(70));
    let options = Options { tls: Some(&certificate), has_password: true, round_trip, ..Options::default() };
    let service = Deployment::start_with(kind, options).await.unwrap();
    let (config, file) = with_password_file(&service);
    let locks = config.connect().await.unwrap();
    let guards = try_join_all((0..100).map(|number| locks.lock(format!("n{number}")).acquire())).await.unwrap();
    fs::write(&file, NEW_PASSWORD).unwrap();
    service.each_relay(Relay::reset);
    // The clients of HTTP services read the file once a minute.
    sleep(Duration::from_secs(65) + USUAL_TTL).await;
    for guard in guards {
        guard.finish().await.unwrap();
    }
}

pub(crate) async fn a_waiter_survives_a_lagging_password_file(kind: Kind) {
    let service = start(kind).await;
    let (app, file) = with_password_file(&service);
    let (holder, punctual_file) = with_password_file(&service);
    let held = holder.connect().await.unwrap().lock("a").ttl(Duration::from_secs(60)).acquire().await.unwrap();
    let lock = app.connect().await.unwrap().lock("a").ttl(Duration::from_secs(2));
    let (acquired, ()) = tokio::join!(lock.acquire(), async {
        sleep(Duration::from_millis(500)).await;
        fs::write(&punctual_file, NEW_PASSWORD).unwrap();
        rotate(&service).await;
        // A client that has never authenticated gets no grace.
        assert_eq!(app.connect().await.unwrap_err().kind(), ErrorKind::Denied);
        // ZooKeeper retries within the session anyway, so the lag has to outlast that.
        sleep(Duration::from_secs(if matches!(kind, Kind::ZooKeeper) { 7 } else { 3 })).await;
        fs::write(&file, NEW_PASSWORD).unwrap();
        held.release().await.unwrap();
    });
    assert!(acquired.unwrap().is_held());
}

pub(crate) async fn a_provider_is_called_for_each_connection(kind: Kind) {
    let service = start(kind).await;
    let token = Arc::new(Mutex::new(None::<&str>));
    let provider = CredentialsProvider::new({
        let token = Arc::clone(&token);
        move || {
            let token = *token.lock().unwrap();
            async move {
                sleep(Duration::from_millis(10)).await;
                let token = token.ok_or_else(|| io::Error::other("the issuer is down"))?;
                io::Result::Ok(Credentials::new(token).with_user("app"))
            }
        }
    });
    let url = service.url_for(Access { userinfo: Some(String::new()), ..service.access.clone() });
    let config = LockConfig::from(&url).with_credentials(provider);
    let schemes = lock_config::Schemes::builtin();
    let error = schemes.connect_with(&config, |client| client.op_timeout(Duration::from_secs(1))).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("the issuer is down"), "{error}");

    *token.lock().unwrap() = Some(PASSWORD);
    let locks = config.connect().await.unwrap();
    let guard = locks.lock("a").acquire().await.unwrap();
    let extend = async || within(TEST_TIMEOUT, async { while guard.extend(guard.ttl()).await.is_err() {} }).await;
    // The provider is ahead of the server, which still accepts the previous token.
    *token.lock().unwrap() = Some(NEW_PASSWORD);
    service.each_relay(Relay::reset);
    extend().await;
    rotate(&service).await;
    extend().await;
    let debug = format!("{config:?} {locks:?}");
    assert!(!debug.contains("hunter2"), "{debug}");
}

pub(crate) async fn each_service_of_a_migration_has_its_own_provider() {
    let start = async |password| {
        let service = Deployment::relayed(Kind::Redis).await;
        let mut redis = redis::Client::open(format!("redis://{}", service.addresses()[0])).unwrap();
        redis::cmd("CONFIG").arg(("SET", "requirepass", password)).exec(&mut redis).unwrap();
        service
    };
    let (old, new) = tokio::join!(start("old"), start("new"));
    let provider =
        |password| CredentialsProvider::new(move || async move { io::Result::Ok(Credentials::new(password)) });
    let only_old = LockConfig::from(&old.url()).with_credentials(provider("old"));
    let only_new = LockConfig::from(&new.url()).with_credentials(provider("new"));
    let both: LockConfig = serde_json::from_value(json!({ "url": old.url(), "migrate_to": new.url() })).unwrap();
    let both = both.with_credentials(provider("old"));
    assert_eq!(both.connect().await.unwrap_err().kind(), ErrorKind::Denied);

    let locks = both.with_migration_credentials(provider("new")).connect().await.unwrap();
    let _guard = locks.lock("a").acquire().await.unwrap();
    let set_later = only_old.clone().with_migration_credentials(provider("new")).with_migrate_to(new.url());
    assert!(set_later.connect().await.unwrap().lock("a").try_acquire().await.unwrap().is_none());
    for config in [only_old, only_new] {
        // Without `migrate_to`, this provider is not used.
        let single = config.with_migration_credentials(provider("wrong")).connect().await.unwrap();
        assert!(single.lock("a").try_acquire().await.unwrap().is_none());
    }
}

pub(crate) async fn a_provider_is_refused_where_it_would_be_ignored() {
    let provider = CredentialsProvider::new(|| async { io::Result::Ok(Credentials::new("unused")) });
    for (url, message) in [
        ("memory:", "does not accept a credentials provider"),
        ("redis://:word@unused", "keep one of them"),
        ("etcd://app@unused?password_file=/unused", "keep one of them"),
    ] {
        let error = LockConfig::from(url).with_credentials(provider.clone()).builder().unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(message), "{error}");
    }
}
