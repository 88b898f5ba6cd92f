//! Grants and extensions that replicas confirm, without Sentinel.
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Backend, Error, ErrorKind, Extension, LockClient, Release};
use lock_lab::{Relay, Server, redis, refusal, soon};
use lock_redis::RedisBackend;

use crate::support::{LONG, Redis, acquires, assert_refused, claim, config, plain, until};

/// A primary and its replica. Pausing the replica stops the confirmations.
struct Pair {
    primary: Redis,
    replica: Server,
}

impl Pair {
    async fn start() -> Self {
        let primary = Redis::start_with(&["--repl-diskless-sync-delay", "0", "--repl-timeout", "600"]).await;
        let port = primary.server.address().port().to_string();
        let replica = Server::start(|it| redis(it).with_args(["--replicaof", "127.0.0.1", &port])).await.unwrap();
        let _: () = primary.command("SET synchronized yes").await;
        soon(async { while primary.command::<u32>("WAIT 1 100").await == 0 {} }).await;
        Self { primary, replica }
    }

    fn backend(&self, replica_timeout: Duration) -> RedisBackend {
        RedisBackend::new(self.primary.config().with_replicas(1).with_replica_timeout(replica_timeout))
    }

    /// Returns a client whose `WAIT` outlasts the test.
    fn client(&self) -> LockClient {
        LockClient::builder(self.backend(LONG)).op_timeout(LONG * 10).build()
    }

    async fn wait_until_blocked(&self) {
        until(async || self.primary.command::<String>("INFO clients").await.contains("blocked_clients:1")).await;
    }
}

fn assert_unconfirmed(error: &Error) {
    assert_eq!((error.kind(), error.had_no_effect()), (ErrorKind::Unavailable, false), "{error}");
    assert!(error.to_string().contains("only 0 of 1 required replicas confirmed"), "{error}");
}

pub(crate) async fn a_grant_or_extension_counts_only_after_its_confirmation() {
    let pair = Pair::start().await;
    let held = claim("held");
    let token = acquires(&pair.backend(LONG), &held).await;
    let stored: String =
        redis::cmd("GET").arg("lock:held").query_async(&mut plain(pair.replica.address()).await).await.unwrap();
    assert!(stored.contains(&token.to_string()), "{stored}");

    pair.replica.stop().unwrap();
    // Each has a new connection, on which WAIT succeeds unless the script has written.
    let backend = || pair.backend(Duration::from_millis(50));
    let unconfirmed = claim("unconfirmed");
    assert_unconfirmed(&backend().try_acquire(&unconfirmed).await.unwrap_err());
    let mut shorter = unconfirmed.clone();
    shorter.ttl /= 2;
    assert_unconfirmed(&backend().try_acquire(&shorter).await.unwrap_err());
    assert_unconfirmed(&backend().extend(&shorter).await.unwrap_err());
    assert_unconfirmed(&backend().extend(&held).await.unwrap_err());
    // A refusal needs no confirmation, and the backend has not released the lock.
    assert_refused(&backend(), &claim("unconfirmed")).await;
    assert!(matches!(backend().extend(&claim("held")).await, Ok(Extension::Lost)));

    pair.replica.continue_().unwrap();
    let token = backend().inspect(&unconfirmed.name).await.unwrap().unwrap().token;
    assert_eq!(Some(acquires(&pair.backend(LONG), &unconfirmed).await), token);
}

pub(crate) async fn a_client_releases_a_grant_that_was_not_confirmed() {
    let pair = Pair::start().await;
    pair.replica.stop().unwrap();
    let locks = LockClient::new(pair.backend(Duration::from_millis(50)));
    assert_eq!(locks.lock("a").ttl(LONG).try_acquire().await.unwrap_err().kind(), ErrorKind::Unavailable);
    soon(async { while pair.primary.command("EXISTS lock:a").await {} }).await;

    let findings = locks.preflight().await.unwrap();
    let refused = findings.iter().filter(|finding| finding.error.is_some());
    assert_eq!(Vec::from_iter(refused.map(|finding| finding.check)), ["replicas"]);
    assert_unconfirmed(&refusal(findings).unwrap());
    assert!(locks.list("").await.unwrap().is_empty());
}

pub(crate) async fn a_blocked_wait_does_not_delay_releases_or_inspection() {
    let pair = Pair::start().await;
    let locks = pair.client();
    let other = locks.lock("other").ttl(LONG).acquire().await.unwrap();
    let extended = locks.lock("extended").ttl(LONG).acquire().await.unwrap();
    let _forced = locks.lock("forced").ttl(LONG).acquire().await.unwrap();
    pair.replica.stop().unwrap();
    let (extension, ()) = soon(async {
        tokio::join!(extended.extend(LONG), async {
            pair.wait_until_blocked().await;
            assert!(locks.lock("other").inspect().await.unwrap().is_some());
            assert_eq!(locks.list("").await.unwrap().len(), 3);
            assert_eq!(other.release().await.unwrap(), Release::Released);
            assert_eq!(locks.lock("forced").force_release(None).await.unwrap(), Release::Released);
            assert_eq!(extended.release().await.unwrap(), Release::Released);
        })
    })
    .await;
    extension.unwrap_err();
    soon(pair.wait_until_blocked()).await;
}

pub(crate) async fn concurrent_grants_share_a_wait() {
    let pair = Pair::start().await;
    let backend = pair.backend(LONG);
    acquires(&backend, &claim("first")).await;
    let before = pair.primary.calls("wait").await;
    let claims = Vec::from_iter((0..100).map(|number| claim(&number.to_string())));
    join_all(claims.iter().map(|claim| acquires(&backend, claim))).await;
    let waits = pair.primary.calls("wait").await - before;
    assert!((1..=10).contains(&waits), "{waits}");
}

pub(crate) async fn a_denied_wait_is_refused_and_leaves_no_lock() {
    let redis = Redis::start().await;
    let _: () = redis.command("ACL SETUSER app on nopass ~* &* +@all -wait").await;
    let backend = || RedisBackend::new(redis.config().with_user("app").with_replicas(1));
    let error = refusal(backend().quick_preflight(LONG).await).unwrap();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("replicas= needs WAIT"), "{error}");
    let locks = LockClient::new(backend());
    assert_eq!(locks.lock("a").ttl(LONG).acquire().await.unwrap_err().kind(), ErrorKind::Denied);
    soon(async { while !locks.list("").await.unwrap().is_empty() {} }).await;
}

pub(crate) async fn both_connections_follow_a_failover_behind_one_address() {
    let old = Pair::start().await;
    let new = Pair::start().await;
    let relay = Relay::to(old.primary.server.address()).await.unwrap();
    let backend = RedisBackend::new(config(relay.address()).with_replicas(1).with_replica_timeout(LONG));
    acquires(&backend, &claim("old")).await;
    relay.point_to(new.primary.server.address());
    // The demoted server keeps its connections, and never receives the new primary's data.
    let _: () = old.primary.command(&format!("REPLICAOF 127.0.0.1 {}", old.replica.address().port())).await;
    let claim = claim("new");
    backend.try_acquire(&claim).await.unwrap_err();
    acquires(&backend, &claim).await;
    assert_eq!(backend.release(&claim).await.unwrap(), Release::Released);
}

pub(crate) async fn a_watermark_is_raised_only_with_a_confirmation() {
    let pair = Pair::start().await;
    let name = claim("a").name;
    assert_eq!(pair.backend(LONG).raise_watermark(&name, 7).await.unwrap(), 7);
    let mut replica = plain(pair.replica.address()).await;
    assert_eq!(redis::cmd("GET").arg("lock:\twatermark a").query_async(&mut replica).await, Ok(7));

    pair.replica.stop().unwrap();
    // The retry finds the value unchanged, and has a new connection.
    for _ in 0..2 {
        assert_unconfirmed(&pair.backend(Duration::from_millis(50)).raise_watermark(&name, 8).await.unwrap_err());
    }
}
