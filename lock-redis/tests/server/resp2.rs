//! Servers without RESP3.

use lock_core::{Backend, ErrorKind, Level, LockClient, Watching};
use lock_lab::{Server, redis, soon};

use crate::support::{LONG, Redis, acquires, assert_fails, assert_refused, backend_at, claim, sentinel_group, until};

async fn start_without_hello() -> (Redis, String) {
    let redis = Redis::start_with(&["--rename-command", "HELLO", ""]).await;
    let url = format!("redis://{}", redis.server.address());
    (redis, url)
}

async fn wait_for_a_subscriber(redis: &Redis) {
    until(async || redis.subscribers("lock:a").await == 1).await;
}

pub(crate) async fn a_server_without_hello_names_the_option_and_works_with_it() {
    let (redis, url) = start_without_hello().await;
    assert_fails(&url, ErrorKind::Unsupported, "protocol=resp2").await;
    let backend = backend_at(&format!("{url}/1?protocol=resp2"));
    let findings = backend.preflight(LONG).await;
    assert!(findings.iter().all(|finding| finding.level <= Level::Note), "{findings:#?}");
    acquires(&backend, &claim("a")).await;
    let _: () = redis.command("SELECT 1").await;
    let _: () = redis.command("HSET lock:another-type field value").await;
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 1);
}

pub(crate) async fn a_second_connection_is_opened_only_for_subscriptions() {
    let (redis, url) = start_without_hello().await;
    let backend = backend_at(&format!("{url}?protocol=2"));
    let clients = async || redis.command::<String>("CLIENT LIST").await.lines().count();
    let held = claim("a");
    acquires(&backend, &held).await;
    assert_eq!(clients().await, 2);
    let waiting = claim("a");
    // A watch returns when either connection breaks, and otherwise only for a message.
    for event in ["CLIENT KILL TYPE pubsub", "CLIENT KILL TYPE normal", "release"] {
        let cause = async {
            wait_for_a_subscriber(&redis).await;
            until(async || redis.calls("get").await != 0).await;
            assert_eq!(clients().await, 3, "{event}");
            match event {
                "release" => _ = backend.release(&held).await.unwrap(),
                _ => redis.command::<()>(event).await,
            }
        };
        let _: () = redis.command("CONFIG RESETSTAT").await;
        soon(async { tokio::join!(backend.watch(&waiting, Watching::Turn), cause) }).await;
        backend.inspect(&held.name).await.unwrap();
        until(async || event == "release" || clients().await <= 2).await;
    }
}

pub(crate) async fn both_connections_authenticate_and_no_error_shows_the_password() {
    let server = Server::start(redis).await.unwrap();
    let mut admin = crate::support::plain(server.address()).await;
    redis::cmd("CONFIG").arg(&["SET", "requirepass", "s3cret"]).exec_async(&mut admin).await.unwrap();
    let url = |userinfo: &str| format!("redis://{userinfo}{}?protocol=resp2", server.address());
    assert_fails(&url(""), ErrorKind::Denied, "NOAUTH").await;
    let error = backend_at(&url(":wrong-s3cret@")).try_acquire(&claim("a")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && !format!("{error:?}").contains("s3cret"), "{error:?}");
    let findings = backend_at(&url(":s3cret@")).preflight(LONG).await;
    assert!(findings.iter().any(|it| it.check == "notification" && it.level == Level::Good), "{findings:#?}");
}

pub(crate) async fn sentinels_and_replicas_use_resp2_too() {
    let group = sentinel_group().await;
    let backend = backend_at(&format!("{}?protocol=resp2&replicas=1&replica_timeout=60s", group.url()));
    let _guard = soon(LockClient::new(backend).lock("a").ttl(LONG).acquire()).await.unwrap();
    soon(group.wait_until(3, "CLIENT LIST", |clients| clients.contains(" sub=2 "))).await;
    for server in [0, 3] {
        assert!(!group.command(server, "INFO commandstats").await.unwrap().contains("cmdstat_hello"));
    }
    assert_refused(&backend_at(&group.url()), &claim("a")).await;
    let sentinel = backend_at(&format!("redis://{}?protocol=resp2", group.servers()[3].address()));
    assert!(sentinel.preflight(LONG).await[0].remedy.contains("redis+sentinel://"));
}
