//! Redis Cluster in a steady state: routing, keys, addresses, listing and the preflight.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Level, LockClient, Secret, Tls};
use lock_lab::{Port, RedisCluster, USUAL_TTL, refusal, soon, write_certificates};
use lock_redis::{RedisBackend, RedisConfig};
use tempfile::TempDir;

use crate::support::{
    LONG, NAMES, Redis, SLOT, acquires, assert_fails, assert_refused, backend_at, claim, cluster, finding,
};

async fn names(backend: &RedisBackend) -> Vec<String> {
    backend.list("", None).await.unwrap().items.iter().map(|holder| holder.name.to_string()).collect()
}

pub(crate) async fn any_name_works_with_one_request_to_its_primary() {
    let cluster = cluster(3, 0).await;
    // All names of up to four of these characters: each of the 40 shorter ones is extended in three ways.
    let mut all = vec![String::new()];
    for index in 0..40 {
        all.extend(["{", "}", "é"].map(|next| format!("{}{next}", all[index])));
    }
    all.remove(0);
    all.sort();
    for prefix in ["lock:", "a}", "{locks}:", ""] {
        let backend = backend_at(&format!("{}?prefix={prefix}", cluster.url()));
        let mut claims = Vec::from_iter(all.iter().map(|name| claim(name)));
        for claim in &claims {
            acquires(&backend, claim).await;
        }
        assert_eq!(names(&backend).await, all, "{prefix}");
        let mut used = 0;
        for node in 0..3 {
            if cluster.command(node, "DBSIZE").await.unwrap() != ":0\r\n" {
                used += 1;
            }
            cluster.command(node, "CONFIG RESETSTAT").await.unwrap();
        }
        assert_eq!(used, if prefix == "{locks}:" { 1 } else { 3 }, "{prefix}");
        for claim in &mut claims {
            acquires(&backend, claim).await;
            claim.unsure = true;
            backend.release(claim).await.unwrap();
        }
        let mut scripts = 0;
        for node in 0..3 {
            let stats = cluster.command(node, "INFO everything").await.unwrap();
            assert!(!stats.contains("errorstat_MOVED") && !stats.contains("cmdstat_cluster"), "{stats}");
            let calls = stats.split_once("cmdstat_evalsha:calls=").map_or("0,", |(_, calls)| calls);
            scripts += calls.split(',').next().unwrap().parse::<usize>().unwrap();
            cluster.command(node, "FLUSHALL").await.unwrap();
        }
        assert_eq!(scripts, 2 * all.len(), "{prefix}");
    }
}

pub(crate) async fn plain_clients_exclude_and_are_excluded() {
    let cluster = cluster(3, 0).await;
    let backend = RedisBackend::new(RedisConfig::in_cluster([("127.0.0.1", cluster.servers()[1].address().port())]));
    for (node, name) in NAMES.into_iter().enumerate() {
        let set = format!("SET lock:{name} other NX PX 600000");
        assert_eq!(cluster.command(node, &set).await.unwrap(), "+OK\r\n");
        assert_refused(&backend, &claim(name)).await;
        backend.force_release(&name.parse().unwrap(), None).await.unwrap();
        acquires(&backend, &claim(name)).await;
        assert_eq!(cluster.command(node, &set).await.unwrap(), "$-1\r\n");
    }
}

pub(crate) async fn announced_host_names_and_unknown_endpoints_are_followed() {
    let cluster = cluster(3, 0).await;
    let seed = cluster.servers()[0].address();
    // The last node announces none.
    for node in 0..2 {
        if !cluster.command(node, "CONFIG SET cluster-announce-hostname localhost").await.unwrap().starts_with("+OK") {
            assert!(cluster.command(node, "INFO server").await.unwrap().contains("redis_version:6."));
            return;
        }
    }
    // Each node sends its host name with its next ping, and they ping one random node each second.
    soon(cluster.wait_until(0, "CLUSTER NODES", |nodes| nodes.matches(",localhost").count() == 2)).await;
    for (endpoint_type, host, slot_owner) in [("hostname", "localhost", 1), ("unknown-endpoint", "127.0.0.1", 0)] {
        for node in 0..3 {
            cluster
                .command(node, &format!("CONFIG SET cluster-preferred-endpoint-type {endpoint_type}"))
                .await
                .unwrap();
        }
        let backend = backend_at(&format!("redis+cluster://{seed}?prefix={endpoint_type}:"));
        let findings = backend.preflight(LONG).await;
        let topology = &finding(&findings, "topology").found;
        assert!(topology.contains(&format!("{host}:{}", cluster.servers()[1].address().port())), "{topology}");
        assert!(refusal(findings).is_none());
        // `{b}` is in slot 3300, which moves to `slot_owner`.
        let held = claim("{b}");
        let token = acquires(&backend, &held).await;
        soon(cluster.begin_migration(SLOT, 1 - slot_owner, slot_owner)).await;
        soon(cluster.move_keys(SLOT, 1 - slot_owner, slot_owner)).await;
        assert_eq!(backend.inspect(&held.name).await.unwrap().unwrap().token, Some(token));
        soon(cluster.finish_migration(SLOT, 1 - slot_owner, slot_owner)).await;
        assert_eq!(acquires(&backend, &held).await, token);
    }
}

pub(crate) async fn tls_and_credentials_apply_to_every_node() {
    let files = TempDir::new().unwrap();
    write_certificates(files.path()).unwrap();
    let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| files.path().join(name).display().to_string());
    let ports = [(); 3].map(|()| Port::reserve().unwrap());
    let cluster = RedisCluster::start(3, 0, |setup, node| {
        let port = ports[node].number().to_string();
        setup
            .with_args(["--tls-port", &port, "--cluster-announce-port", &port, "--tls-auth-clients", "no"])
            .with_args(["--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key])
            .with_args(["--user", "app", "on", ">s3cret", "allkeys", "allchannels", "allcommands"])
    });
    let cluster = soon(cluster).await.unwrap();
    for port in &ports {
        soon(cluster.wait_until(0, "CLUSTER NODES", |nodes| nodes.contains(&port.number().to_string()))).await;
    }
    let seed = ports[0].address();
    for protocol in ["resp3", "resp2"] {
        let backend = backend_at(&format!("rediss+cluster://app:s3cret@{seed}?ca={ca}&protocol={protocol}"));
        let findings = backend.preflight(LONG).await;
        assert!(finding(&findings, "rights").found.starts_with("all 3 primaries"), "{findings:#?}");
        assert_eq!(finding(&findings, "notification").level, Level::Good, "{findings:#?}");
    }
    assert_fails(&format!("rediss+cluster://app:wrong@{seed}?ca={ca}"), ErrorKind::Denied, "WRONGPASS").await;
    assert_fails(&format!("rediss+cluster://app:s3cret@{seed}"), ErrorKind::Denied, "certificate").await;

    // The same without a URL. The client learns of two of the three nodes from its seed.
    let over_tls = |tls| {
        let config = RedisConfig::in_cluster_over_tls([("127.0.0.1", seed.port())], tls);
        RedisBackend::new(config.with_user("app").with_password(Secret::new("s3cret")))
    };
    let backend = over_tls(Tls::new().with_ca(&ca));
    for (node, name) in NAMES.into_iter().enumerate() {
        acquires(&backend, &claim(name)).await;
        assert_eq!(cluster.command(node, &format!("EXISTS lock:{name}")).await.unwrap(), ":1\r\n");
    }
    let error = over_tls(Tls::new()).try_acquire(&claim("a")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("certificate"), "{error}");
}

pub(crate) async fn list_and_the_preflight_cover_every_primary_or_fail() {
    let cluster = cluster(3, 0).await;
    let backend = backend_at(&cluster.url());
    for name in NAMES {
        acquires(&backend, &claim(name)).await;
    }
    assert_eq!(names(&backend).await.len(), 3);
    let findings = backend.preflight(Duration::from_secs(2000)).await;
    assert!(findings.iter().all(|finding| finding.level <= Level::Note), "{findings:#?}");
    assert_eq!(finding(&backend.preflight(USUAL_TTL).await, "failover").level, Level::Warning);

    let last = cluster.servers()[2].address().to_string();
    cluster.command(2, "CONFIG SET maxmemory-policy allkeys-lru").await.unwrap();
    cluster.command(2, "CONFIG SET maxmemory 1gb").await.unwrap();
    // A quick preflight does not wait long for a primary.
    let error = soon(async {
        loop {
            if let Some(error) = refusal(backend.quick_preflight(LONG).await) {
                break error;
            }
        }
    });
    let error = error.await;
    assert!(error.to_string().starts_with(&format!("{last}: the server evicts keys")), "{error}");

    cluster.servers()[2].kill().unwrap();
    let error = backend.list("", None).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains(&last), "{error}");
    assert!(refusal(backend.preflight(LONG).await).unwrap().to_string().contains(&last));
    // Clients still connect, for the locks of the other shards.
    let findings = backend.quick_preflight(LONG).await;
    assert_eq!(finding(&findings, "connection").level, Level::Warning, "{findings:#?}");
    assert!(refusal(findings).is_none());
    assert_refused(&backend, &claim(NAMES[0])).await;
}

pub(crate) async fn a_primary_that_may_have_been_replaced_is_not_listed() {
    let cluster = cluster(3, 0).await;
    let backend = backend_at(&format!("redis+cluster://{}?prefix={{b}}:", cluster.servers()[0].address()));
    assert!(names(&backend).await.is_empty());
    for server in &cluster.servers()[1..] {
        server.kill().unwrap();
    }
    cluster.command(0, "CONFIG SET cluster-node-timeout 200").await.unwrap();
    soon(cluster.wait_until(0, "CLUSTER INFO", |info| info.contains("cluster_state:fail"))).await;
    let error = backend.list("", None).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("a majority"), "{error}");
}

pub(crate) async fn a_slot_without_a_primary_fails_only_its_own_locks_and_the_list() {
    let start = RedisCluster::start(1, 0, |setup, _| setup.with_args(["--cluster-require-full-coverage", "no"]));
    let cluster = soon(start).await.unwrap();
    cluster.command(0, "CLUSTER DELSLOTS 3300").await.unwrap();
    let backend = backend_at(&cluster.url());
    acquires(&backend, &claim("a")).await;
    let errors = [
        backend.try_acquire(&claim("{b}")).await.unwrap_err(),
        backend.list("", None).await.unwrap_err(),
        refusal(backend.preflight(LONG).await).unwrap(),
    ];
    for error in errors {
        assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("slot 3300"), "{error}");
    }
    cluster.command(0, "CLUSTER ADDSLOTS 3300").await.unwrap();
    acquires(&backend, &claim("{b}")).await;
}

pub(crate) async fn one_working_seed_is_enough_and_wrong_seeds_are_explained() {
    let (cluster, other, single) = tokio::join!(cluster(3, 0), cluster(1, 0), Redis::start());
    let closed = Port::reserve().unwrap();
    let [good, stopped] = [0, 1].map(|node| cluster.servers()[node].address());
    cluster.servers()[1].stop().unwrap();
    let url = format!("redis+cluster://{},{stopped},{},{good}", closed.address(), single.server.address());
    soon(LockClient::new(backend_at(&url)).lock(NAMES[0]).acquire()).await.unwrap().finish().await.unwrap();
    cluster.servers()[1].continue_().unwrap();
    assert_eq!(finding(&backend_at(&url).preflight(LONG).await, "seeds").level, Level::Warning);

    let url = format!("redis+cluster://{good},{}", other.servers()[0].address());
    let error = refusal(backend_at(&url).preflight(LONG).await).unwrap();
    assert!(error.to_string().contains("belongs to another cluster"), "{error}");
    let url = format!("redis+cluster://{}", single.server.address());
    assert_fails(&url, ErrorKind::InvalidConfig, "remove +cluster").await;
    assert_fails(&format!("redis+cluster://{}", closed.address()), ErrorKind::Unavailable, "refused").await;
    for config in [
        RedisConfig::in_cluster(Vec::<(String, u16)>::new()),
        RedisConfig::in_cluster([("127.0.0.1", good.port())]).with_prefix("a{"),
        RedisConfig::in_cluster([("127.0.0.1", good.port())]).with_database(1),
    ] {
        let error = RedisBackend::new(config).try_acquire(&claim("a")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    }
}

pub(crate) async fn a_node_in_a_plain_url_gets_the_correct_url() {
    let cluster = cluster(3, 0).await;
    for (node, rest) in [(0, ""), (0, "?protocol=resp2"), (1, "?prefix={b}:")] {
        let address = cluster.servers()[node].address();
        let backend = backend_at(&format!("redis://{address}{rest}"));
        let errors = [
            backend.list("", None).await.unwrap_err(),
            backend.try_acquire(&claim(NAMES[0])).await.unwrap_err(),
            backend.inspect(&NAMES[2].parse().unwrap()).await.unwrap_err(),
            refusal(backend.preflight(LONG).await).unwrap(),
        ];
        for error in errors {
            assert_eq!(error.kind(), ErrorKind::Unsupported, "{rest}: {error}");
            assert!(error.to_string().contains(&format!("use redis+cluster://{address} ")), "{rest}: {error}");
        }
    }
    let url = format!("redis://{}/1", cluster.servers()[0].address());
    let error = backend_at(&url).list("", None).await.unwrap_err().to_string();
    // Valkey 9 can have several databases in a cluster.
    assert!(error.contains("but without the database") || error.contains("the database does not exist"), "{error}");
    cluster.command(0, "ACL SETUSER reader on nopass ~lock:jobs/* +@all").await.unwrap();
    for protocol in ["resp2", "resp3"] {
        let reader = backend_at(&format!("redis://reader@{}?protocol={protocol}", cluster.servers()[0].address()));
        assert!(reader.list("jobs/", None).await.unwrap_err().to_string().contains("use redis+cluster://"));
    }
    // The node that serves the prefix's hash tag has all locks, under the keys of a single server.
    let direct = backend_at(&format!("redis://{}?prefix={{b}}:", cluster.servers()[0].address()));
    let token = acquires(&direct, &claim("a")).await;
    assert_refused(&backend_at(&format!("{}?prefix={{b}}:", cluster.url())), &claim("a")).await;
    assert_eq!(names(&direct).await, ["a"]);
    assert!(cluster.command(0, r#"GET "{b}:\thighest token""#).await.unwrap().contains(&token.to_string()));
}
