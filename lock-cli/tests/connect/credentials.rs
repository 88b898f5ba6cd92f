//! Passwords that change while clients run.
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io};

use lock_config::LockConfig;
use lock_core::{Credentials, CredentialsProvider, ErrorKind};
use lock_lab::{Relay, Setup, psql};
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::time::sleep;

use crate::support::deployment::Kind;
use crate::support::service::{Security, Service};
use crate::support::{PATIENCE, within};

/// A service with the users `root`, whose password is "fixed", and `app`, whose password is "first".
async fn start(kind: Kind) -> Service {
    let service = Service::start_with(kind, Security::Open, |setup| match kind {
        Kind::ZooKeeper => with_sasl(setup, "first", "data"),
        Kind::Etcd => setup.with_args(["--bcrypt-cost", "4"]),
        Kind::Postgres => setup,
        _ => setup.with_args("--user root on >fixed ~* &* +@all --user app on >first ~* &* +@all".split(' ')),
    })
    .await;
    if matches!(kind, Kind::Etcd) {
        let mut etcd = etcd_client::Client::connect([service.servers[0].address().to_string()], None).await.unwrap();
        for (user, password) in [("root", "fixed"), ("app", "first")] {
            etcd.user_add(user, password, None).await.unwrap();
            etcd.user_grant_role(user, "root").await.unwrap();
        }
        etcd.auth_enable().await.unwrap();
    }
    if matches!(kind, Kind::Postgres) {
        execute(&service, "CREATE USER root SUPERUSER PASSWORD 'fixed'; CREATE USER app SUPERUSER PASSWORD 'first'");
    }
    service
}

fn execute(service: &Service, sql: &str) {
    assert!(psql(service.servers[0].address()).args(["-c", sql]).status().unwrap().success());
}

fn with_sasl(setup: Setup, password: &str, data: &str) -> Setup {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    setup
        .with_file("zoo.cfg", format!("authProvider.1={provider}\nsessionRequireClientSASLAuth=true\ndataDir={data}\n"))
        .with_file("jaas.conf", format!(r#"Server {{ {module} required user_app="{password}" user_root="fixed"; }};"#))
        .with_env("JVMFLAGS", "-Djava.security.auth.login.config=jaas.conf")
}

/// Changes the password of `app` to "second", and resets all connections.
async fn rotate(service: &mut Service) {
    let address = service.servers[0].address();
    match service.kind {
        Kind::ZooKeeper => {
            service.servers[0].kill().unwrap();
            let data = service.servers[0].directory().join("data").display().to_string();
            let new = Service::start_with(Kind::ZooKeeper, Security::Open, |it| with_sasl(it, "second", &data)).await;
            service.relays[0].point_to(new.servers[0].address());
            service.servers.extend(new.servers);
        }
        Kind::Etcd => {
            let root = etcd_client::ConnectOptions::new().with_user("root", "fixed");
            let mut etcd = etcd_client::Client::connect([address.to_string()], Some(root)).await.unwrap();
            etcd.user_change_password("app", "second").await.unwrap();
        }
        Kind::Postgres => execute(service, "ALTER USER app PASSWORD 'second'"),
        _ => {
            for server in &service.servers {
                let mut redis = redis::Client::open(format!("redis://{}", server.address())).unwrap();
                redis::cmd("ACL").arg(("SETUSER", "app", "resetpass", ">second")).exec(&mut redis).unwrap();
            }
        }
    }
    service.each_relay(Relay::reset);
}

fn config(service: &Service, userinfo: &str, option: &str) -> LockConfig {
    let common = match service.kind {
        Kind::ZooKeeper => "sasl=digest-md5&acl=open",
        Kind::Postgres => "schema=locks",
        _ => "prefix=lock/",
    };
    LockConfig::from(&service.url_at(userinfo, "127.0.0.1", &format!("?{common}{option}")))
}

pub(crate) async fn a_waiter_survives_a_lagging_password_file(kind: Kind) {
    let mut service = start(kind).await;
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, "first").unwrap();
    let app = config(&service, "app@", &format!("&password_file={}", file.path().display()));
    let root = config(&service, "root:fixed@", "").connect().await.unwrap();
    let held = root.lock("a").ttl(Duration::from_secs(60)).acquire().await.unwrap();
    let lock = app.connect().await.unwrap().lock("a").ttl(Duration::from_secs(2));
    let (acquired, ()) = tokio::join!(lock.acquire(), async {
        sleep(Duration::from_millis(500)).await;
        rotate(&mut service).await;
        // A client that has never authenticated gets no grace.
        assert_eq!(app.connect().await.unwrap_err().kind(), ErrorKind::Denied);
        // ZooKeeper retries within the session anyway, so the lag has to outlast that.
        sleep(Duration::from_secs(if matches!(kind, Kind::ZooKeeper) { 7 } else { 3 })).await;
        fs::write(&file, "second").unwrap();
        held.release().await.unwrap();
    });
    assert!(acquired.unwrap().is_held());
}

pub(crate) async fn a_provider_is_called_for_each_connection(kind: Kind) {
    let mut service = start(kind).await;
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
    let config = config(&service, "", "").with_credentials(provider);
    let error = config.connect().await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("the issuer is down"), "{error}");

    *token.lock().unwrap() = Some("first");
    let locks = config.connect().await.unwrap();
    let guard = locks.lock("a").acquire().await.unwrap();
    let extend = async || within(PATIENCE, async { while guard.extend(guard.ttl()).await.is_err() {} }).await;
    // The provider is ahead of the server, which still accepts the previous token.
    *token.lock().unwrap() = Some("second");
    service.each_relay(Relay::reset);
    extend().await;
    rotate(&mut service).await;
    extend().await;
    let debug = format!("{config:?} {locks:?}");
    assert!(!debug.contains("first") && !debug.contains("second"), "{debug}");
}

pub(crate) async fn each_service_of_a_migration_has_its_own_provider() {
    let start = async |password| {
        let service = Service::start(Kind::Redis).await;
        let mut redis = redis::Client::open(format!("redis://{}", service.servers[0].address())).unwrap();
        redis::cmd("CONFIG").arg(("SET", "requirepass", password)).exec(&mut redis).unwrap();
        service
    };
    let (old, new) = tokio::join!(start("old"), start("new"));
    let provider =
        |password| CredentialsProvider::new(move || async move { io::Result::Ok(Credentials::new(password)) });
    let only_old = LockConfig::from(&old.url("")).with_credentials(provider("old"));
    let only_new = LockConfig::from(&new.url("")).with_credentials(provider("new"));
    let both: LockConfig = serde_json::from_value(json!({ "url": old.url(""), "migrate_to": new.url("") })).unwrap();
    let both = both.with_credentials(provider("old"));
    assert_eq!(both.connect().await.unwrap_err().kind(), ErrorKind::Denied);

    let locks = both.with_migration_credentials(provider("new")).connect().await.unwrap();
    let _guard = locks.lock("a").acquire().await.unwrap();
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
