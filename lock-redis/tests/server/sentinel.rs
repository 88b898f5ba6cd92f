//! Finding the primary through sentinels, and the preflight checks of that topology.
use std::fs;
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level, Password, Secret, Tls};
use lock_lab::{Port, Server, redis, redis_sentinel, refusal, soon, write_certificates};
use lock_redis::{RedisBackend, RedisConfig, SentinelConfig, parts};
use tempfile::TempDir;

use crate::support::{
    LONG, Redis, acquires, assert_fails, assert_refused, backend_at, claim, finding, plain, sentinel_group,
    sentinel_of, until,
};

pub(crate) async fn any_one_sentinel_is_enough_and_the_keys_are_unchanged() {
    let primary = Redis::start().await;
    let working = sentinel_of(&primary, "").await;
    let paused = sentinel_of(&primary, "").await;
    paused.stop().unwrap();
    let closed = Port::reserve().unwrap();
    let hosts = [paused.address(), closed.address(), working.address()].map(|it| it.to_string()).join(",");
    let backend = backend_at(&format!("redis+sentinel://{hosts}/main/2"));
    let direct = RedisBackend::new(primary.config().with_database(2));
    acquires(&backend, &claim("a")).await;
    assert_refused(&direct, &claim("a")).await;

    // A client that has found the primary does not depend on the sentinels.
    working.kill().unwrap();
    acquires(&direct, &claim("b")).await;
    assert_refused(&backend, &claim("b")).await;
    assert_eq!(backend.list("", None).await.unwrap().items.len(), 2);
}

pub(crate) async fn a_client_recovers_when_its_sentinel_starts_and_disconnects_on_close() {
    let primary = Redis::start().await;
    let port = Port::reserve().unwrap();
    let url = format!("redis+sentinel://{}/main", port.address());
    assert_fails(&url, ErrorKind::Unavailable, &format!("sentinel at {}", port.address())).await;
    let backend = backend_at(&url);
    backend.inspect(&claim("a").name).await.unwrap_err();
    let sentinel = Server::start(|_| redis_sentinel(port.clone(), primary.server.address())).await.unwrap();
    acquires(&backend, &claim("a")).await;

    let mut operator = plain(sentinel.address()).await;
    let mut has_clients = async |count: usize| {
        let info: String = redis::cmd("INFO").query_async(&mut operator).await.unwrap();
        info.contains(&format!("connected_clients:{count}\r"))
    };
    soon(async { while !has_clients(2).await {} }).await;
    backend.close().await;
    soon(async { while !has_clients(1).await {} }).await;
}

pub(crate) async fn the_sentinels_have_their_own_credentials() {
    let primary = Redis::start().await;
    let _: () = primary.command("ACL SETUSER app on >s3cret-app ~* &* +@all").await;
    let _: () = primary.command("ACL SETUSER default resetpass >s3cret-default").await;
    let directives = "requirepass s3cret-sentinel\nsentinel auth-pass main s3cret-default\n\
                      user watcher on >s3cret-watcher -@all +hello +sentinel\n";
    let sentinel = sentinel_of(&primary, directives).await;
    let file = sentinel.directory().join("password");
    fs::write(&file, "s3cret-watcher\n").unwrap();
    let url =
        |password: &str, options: &str| format!("redis+sentinel://app:{password}@{}/main{options}", sentinel.address());

    acquires(&backend_at(&url("s3cret-app", "?sentinel_password=s3cret-sentinel")), &claim("a")).await;
    let options = format!("?sentinel_username=watcher&sentinel_password_file={}", file.display());
    let restricted = backend_at(&url("s3cret-app", &options));
    assert_refused(&restricted, &claim("a")).await;
    assert_eq!(finding(&restricted.preflight(LONG).await, "events").level, Level::Warning);

    let misplaced = backend_at(&format!("redis://:s3cret-sentinel@{}", sentinel.address())).preflight(LONG).await;
    let advice = format!("use 'redis+sentinel://:PASSWORD@{}/main?sentinel_password=PASSWORD' ", sentinel.address());
    assert!(finding(&misplaced, "role").remedy.starts_with(&advice), "{misplaced:?}");

    // The sentinel would accept this password, if it were sent there.
    assert_fails(&url("s3cret-sentinel", "").replace("app:", ":"), ErrorKind::Denied, "sentinel_password").await;
    assert_fails(&url("s3cret-app", "?sentinel_password=s3cret-wrong"), ErrorKind::Denied, "sentinel at").await;
    assert_fails(&url("s3cret-wrong", "?sentinel_password=s3cret-sentinel"), ErrorKind::Denied, "redis at").await;
}

pub(crate) async fn tls_covers_the_sentinels_and_the_primary() {
    let files = TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| files.path().join(name).display().to_string());
    let primary_port = Port::reserve().unwrap();
    let sentinel_port = Port::reserve().unwrap();
    let tls = |port: &Port| {
        let port = port.number().to_string();
        ["--tls-port", &port, "--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key]
            .map(String::from)
    };
    let [primary, _sentinel] = Server::start_together(|[first, second]| {
        let sentinel = redis_sentinel(second, primary_port.address()).with_args(["--tls-replication", "yes"]);
        [redis(first).with_args(tls(&primary_port)), sentinel.with_args(tls(&sentinel_port))]
    })
    .await
    .unwrap();
    let url = format!("rediss+sentinel://{}/main?cert={cert}&key={key}", sentinel_port.address());
    acquires(&backend_at(&format!("{url}&ca={ca}")), &claim("a")).await;
    assert_refused(&backend_at(&format!("redis://{}", primary.address())), &claim("a")).await;
    assert_fails(&url, ErrorKind::Denied, "certificate").await;
}

pub(crate) async fn a_client_follows_a_sentinel_that_starts_over_at_epoch_0() {
    let old = Redis::start().await;
    let new = Redis::start().await;
    let sentinel = sentinel_of(&old, "sentinel current-epoch 5\nsentinel config-epoch main 5\n").await;
    let closed = Port::reserve().unwrap();
    let backend = backend_at(&format!("redis+sentinel://{},{}/main", sentinel.address(), closed.address()));
    acquires(&backend, &claim("a")).await;
    let mut reconfigure = redis::pipe();
    reconfigure.cmd("SENTINEL").arg(&["REMOVE", "main"]);
    reconfigure.cmd("SENTINEL").arg(&["MONITOR", "main", "127.0.0.1"]).arg(new.server.address().port()).arg(1);
    reconfigure.exec_async(&mut plain(sentinel.address()).await).await.unwrap();
    until(async || matches!(backend.inspect(&claim("a").name).await, Ok(None))).await;
    acquires(&backend, &claim("b")).await;
    assert!(new.command::<bool>("EXISTS lock:b").await);
}

pub(crate) async fn a_wrong_service_or_server_is_explained() {
    let primary = Redis::start().await;
    let sentinel = sentinel_of(&primary, "").await;
    let url = format!("redis+sentinel://{}/main", sentinel.address());
    let expected = "unknown service \"mainn\": expected one of main";
    assert_fails(&format!("{url}n"), ErrorKind::InvalidConfig, expected).await;
    assert_fails(&format!("redis://{}", sentinel.address()), ErrorKind::Unsupported, "use redis+sentinel://").await;
    let direct = format!("redis+sentinel://{}/main", primary.server.address());
    assert_fails(&direct, ErrorKind::InvalidConfig, "not a sentinel").await;
    let closed = Port::reserve().unwrap();
    let _: () = primary.command(&format!("REPLICAOF 127.0.0.1 {}", closed.number())).await;
    assert_fails(&url, ErrorKind::Unavailable, "it is not a primary").await;

    let none = RedisConfig::via_sentinel(SentinelConfig::new([("", 0); 0], "main"));
    let error = RedisBackend::new(none.clone()).try_acquire(&claim("a")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    // Redlock would otherwise ignore these settings.
    for config in [none, primary.config().with_replicas(1)] {
        let error = parts::Server::new(config).connection().await.unwrap_err();
        assert!(error.to_string().contains("Redlock needs independent servers"), "{error}");
    }
}

pub(crate) async fn a_sentinel_in_a_plain_url_gets_the_correct_url() {
    let group = sentinel_group().await;
    let sentinel = group.servers()[3].address();
    for (path, options) in [("", ""), ("/2", "?replicas=1")] {
        let findings = backend_at(&format!("redis://{sentinel}{path}{options}")).quick_preflight(LONG).await;
        let url = finding(&findings, "role").remedy.split(' ').nth(1).unwrap().to_owned();
        assert!(url.ends_with(&format!("/main{path}")), "{url}");
        assert!(group.servers()[3..].iter().all(|server| url.contains(&server.address().to_string())), "{url}");
        assert_eq!(refusal(findings).unwrap().kind(), ErrorKind::Unsupported);
        acquires(&backend_at(&url), &claim("a")).await;
    }
}

pub(crate) async fn the_preflight_reports_the_topology_the_failover_time_and_the_coverage() {
    let group = sentinel_group().await;
    let check =
        async |options: &str, ttl: Duration| backend_at(&format!("{}{options}", group.url())).preflight(ttl).await;
    let findings = check("", LONG * 2).await;
    assert!(findings.iter().all(|finding| finding.level <= Level::Note), "{findings:#?}");
    let topology = &finding(&findings, "topology").found;
    for (server, role) in group.servers().iter().zip(["primary", "replica", "replica"]) {
        assert!(topology.contains(&format!("{role} {}", server.address())), "{topology}");
    }
    assert_eq!(finding(&findings, "sentinels").found, "3 responded, of 3 that monitor the service with a quorum of 2");
    assert_eq!(finding(&findings, "replicas").found, "grants are not confirmed by replicas");

    let findings = check("?replicas=1&replica_timeout=2s", LONG).await;
    assert_eq!(finding(&findings, "failover").remedy, "use a TTL of at least 970s, or lower down-after-milliseconds");
    assert_eq!(finding(&findings, "replicas").level, Level::Warning);

    group.servers()[5].kill().unwrap();
    let findings = check("?replicas=2&replica_timeout=2s", LONG * 2).await;
    assert_eq!(finding(&findings, "replicas").found, "replicas=2 covers every connected replica");
    let sentinels = finding(&findings, "sentinels");
    assert!(sentinels.found.contains(&format!("sentinel at {}", group.servers()[5].address())), "{sentinels:?}");
    assert_eq!(sentinels.level, Level::Warning);
}

/// See <https://github.com/redis/redis-py/issues/1002>.
pub(crate) async fn the_setters_cover_the_sentinels_and_the_primary() {
    let files = TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| files.path().join(name).display().to_string());
    let primary_port = Port::reserve().unwrap();
    let sentinel_port = Port::reserve().unwrap();
    let tls = |port: &Port| {
        let port = port.number().to_string();
        ["--tls-port", &port, "--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key]
            .map(String::from)
    };
    let [primary, _sentinel] = Server::start_together(|[first, second]| {
        let primary =
            redis(first).with_args(["--user", "app", "on", ">s3cret", "allkeys", "allchannels", "allcommands"]);
        let sentinel = redis_sentinel(second, primary_port.address()).with_args([
            "--tls-replication",
            "yes",
            "--requirepass",
            "s3cret-sentinel",
        ]);
        [primary.with_args(tls(&primary_port)), sentinel.with_args(tls(&sentinel_port))]
    })
    .await
    .unwrap();
    let given = |password: &str| Password::Given(Secret::new(password));
    let open = |tls: Tls, sentinel_password: &str, password: &str| {
        let sentinels = SentinelConfig::new([("127.0.0.1", sentinel_port.number())], "main")
            .with_login("", given(sentinel_password));
        let config = RedisConfig::via_sentinel(sentinels).with_tls(tls.with_identity(&cert, &key));
        RedisBackend::new(config.with_login("app", given(password)))
    };
    let trusting = || Tls::new().with_ca(&ca);

    acquires(&open(trusting(), "s3cret-sentinel", "s3cret"), &claim("a")).await;
    assert_refused(&backend_at(&format!("redis://{}", primary.address())), &claim("a")).await;
    for (backend, cause) in [
        (open(Tls::new(), "s3cret-sentinel", "s3cret"), "certificate"),
        (open(trusting(), "s3cret-wrong", "s3cret"), "sentinel at"),
        (open(trusting(), "s3cret-sentinel", "s3cret-wrong"), "redis at"),
    ] {
        let error = backend.try_acquire(&claim("b")).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains(cause), "{error}");
    }
}
