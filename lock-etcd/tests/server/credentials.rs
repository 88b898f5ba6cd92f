//! Holders keep their locks and watches while passwords, auth tokens and the auth setting change.
use std::fs;
use std::time::Duration;

use lock_core::{ErrorKind, Level, LockClient};
use lock_lab::{Relay, soon};
use tempfile::NamedTempFile;
use tokio::time::sleep;

use crate::common::{PASSWORD, enable_auth};
use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, LONG, as_app, assert_watched, backend, finding, hold};

/// Runs `test` on a server with simple auth tokens and on one with JWTs. They become invalid in different ways.
pub(crate) async fn with_each_token_type(token_seconds: &str, test: impl AsyncFn(Etcd)) {
    let key = NamedTempFile::new().unwrap();
    fs::write(&key, "signing key").unwrap();
    let jwt = format!("jwt,priv-key={},sign-method=HS256,ttl={token_seconds}s", key.path().display());
    let run = async |token: &str| {
        test(Etcd::start_with(&["--bcrypt-cost", "4", "--auth-token-ttl", token_seconds, "--auth-token", token]).await)
            .await;
    };
    tokio::join!(run("simple"), run(&jwt));
}

/// Returns a separate client, since a client notifies its own holders of a force-release without a watch.
fn operator(etcd: &Etcd) -> LockClient {
    LockClient::new(backend(&format!("etcd://root:s3cret%2F%40@{}", etcd.servers[0].address())))
}

pub(crate) async fn a_holder_survives_a_password_rotation() {
    with_each_token_type("600", async |etcd| {
        enable_auth(&etcd.plain).await.unwrap();
        let server = &etcd.servers[0];
        let relay = Relay::to(server.address()).await.unwrap();
        let file = server.directory().join("password");
        fs::write(&file, PASSWORD).unwrap();
        let client =
            LockClient::new(backend(&format!("etcd://app@{}?password_file={}", relay.address(), file.display())));
        let guard = hold(&client, "a").await;

        fs::write(&file, "second").unwrap();
        // A reconnect works before the server has the new password.
        relay.reset();
        guard.extend(LONG).await.unwrap();
        etcd.root().await.user_change_password("app", "second").await.unwrap();
        guard.extend(LONG).await.unwrap();

        // While the file is out of date, extensions fail and the lease stays valid.
        etcd.root().await.user_change_password("app", "third").await.unwrap();
        let error = guard.extend(LONG).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && !format!("{error:?}").contains("second"), "{error:?}");
        fs::write(&file, "third").unwrap();
        // A background retry may have just read the old file.
        soon(async { while guard.extend(LONG).await.is_err() {} }).await;

        assert_watched(&hold(&client, "b").await, &operator(&etcd)).await;
        assert_watched(&guard, &operator(&etcd)).await;
    })
    .await;
}

pub(crate) async fn old_and_new_watches_work_after_the_auth_token_expired() {
    with_each_token_type("2", async |etcd| {
        enable_auth(&etcd.plain).await.unwrap();
        let client = LockClient::new(as_app(etcd.servers[0].address()));
        let old = hold(&client, "old").await;
        sleep(Duration::from_secs(4)).await;
        let (a, b) = tokio::join!(hold(&client, "a"), hold(&client, "b"));
        for guard in [a, b, old] {
            assert_watched(&guard, &operator(&etcd)).await;
        }
    })
    .await;
}

pub(crate) async fn credentials_work_before_auth_enable_and_after_auth_disable() {
    with_each_token_type("600", async |etcd| {
        let client = LockClient::new(as_app(etcd.servers[0].address()));
        assert_eq!(finding(&client.preflight().await.unwrap(), "authentication").level, Level::Note);
        let guard = hold(&client, "a").await;

        enable_auth(&etcd.plain).await.unwrap();
        guard.extend(LONG).await.unwrap();
        assert_watched(&hold(&client, "b").await, &operator(&etcd)).await;
        assert!(client.preflight().await.unwrap().iter().all(|finding| finding.check != "authentication"));

        etcd.root().await.auth_disable().await.unwrap();
        guard.extend(LONG).await.unwrap();
        assert_watched(&hold(&client, "c").await, &operator(&etcd)).await;
        assert_watched(&guard, &operator(&etcd)).await;
    })
    .await;
}

pub(crate) async fn a_password_that_a_proxy_echoes_is_scrubbed() {
    let etcd = Etcd::start().await;
    let echo = Difference::Rejects("Authenticate", tonic::Code::Unauthenticated, "rejected password:hunter2");
    let address = relay(etcd.servers[0].address(), echo).await;
    let error = LockClient::new(backend(&format!("etcd://app:hunter2@{address}"))).list("").await.unwrap_err();
    assert!(
        error.to_string().contains("rejected password:***") && !format!("{error:?}").contains("hunter"),
        "{error:?}"
    );
}
