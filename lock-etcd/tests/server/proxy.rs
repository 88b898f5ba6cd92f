//! Clients behind `etcd grpc-proxy`, and behind proxies that break watches.
use std::time::Duration;

use etcd_client::GetOptions;
use futures_util::future::join_all;
use lock_core::{Backend, ErrorKind, Extension, Level, LockClient, Watching};
use lock_etcd::EtcdBackend;
use lock_lab::{ETCD, Probe, Relay, Server, Setup, USUAL_TTL, acquires, is_refused, refusal, soon};
use tokio::time::{Instant, sleep};
use tonic::Code;

use crate::common::{PASSWORD, enable_auth};
use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, as_app, assert_watched, backend, claim, config, finding, hold};

async fn start_with_proxy() -> (Etcd, Server) {
    let etcd = Etcd::start_with(&["--bcrypt-cost", "4"]).await;
    let proxy = Server::start(|port| {
        let address = port.address().to_string();
        Setup::new(ETCD, port)
            .with_args(["grpc-proxy", "start", "--endpoints", &etcd.servers[0].address().to_string()])
            .with_args(["--listen-addr", &address, "--advertise-client-url", &address])
            .with_probe(Probe::new("GET /health HTTP/1.0\r\n\r\n", "\"health\":\"true\""))
    });
    let proxy = proxy.await.unwrap();
    (etcd, proxy)
}

pub(crate) async fn watches_notify_holders_and_waiters() {
    let (etcd, proxy) = start_with_proxy().await;
    let client = LockClient::new(EtcdBackend::new(config([proxy.address()])));
    // The proxy confirms concurrent watches in any order.
    let guards = join_all((0..30).map(async |number| hold(&client, &number.to_string()).await)).await;
    let operator = etcd.client();
    for guard in guards {
        assert_watched(&guard, &operator).await;
    }

    let guard = hold(&operator, "a").await;
    let backend = EtcdBackend::new(config([proxy.address()]));
    let mut waiter = claim("a");
    waiter.may_queue = true;
    is_refused(&backend, &mut waiter).await;
    let release = async {
        sleep(Duration::from_millis(500)).await;
        guard.release().await.unwrap();
    };
    tokio::join!(release, soon(backend.watch(&waiter, Watching::Turn)));
    acquires(&backend, &mut waiter).await;
    assert_eq!(finding(&backend.preflight(USUAL_TTL).await, "watch").level, Level::Good);
}

pub(crate) async fn preflight_warns_if_a_watch_does_not_deliver() {
    let etcd = Etcd::start().await;
    for difference in [Difference::DropsWatchEvents, Difference::Rejects("Watch", Code::Unimplemented, "no streams")] {
        let address = relay(etcd.servers[0].address(), difference).await;
        let findings = EtcdBackend::new(config([address])).preflight(USUAL_TTL).await;
        assert_eq!(finding(&findings, "watch").level, Level::Warning, "{difference:?}");
        assert!(refusal(findings).is_none());
    }
}

/// The proxy responds to serializable reads from its cache, whatever their token is.
pub(crate) async fn an_invalid_auth_token_is_replaced() {
    let (etcd, proxy) = start_with_proxy().await;
    enable_auth(&etcd.plain).await.unwrap();
    let name = "a".parse().unwrap();
    let relay = Relay::to(proxy.address()).await.unwrap();
    let backend = as_app(relay.address());
    backend.inspect(&name).await.unwrap();
    // A new connection checks the token with a read.
    relay.reset();
    backend.inspect(&name).await.unwrap();
    etcd.root().await.user_change_password("app", PASSWORD).await.unwrap();
    assert_eq!(backend.inspect(&name).await.unwrap(), None);
}

/// The proxy replaces the status code of most errors with `Unknown`.
pub(crate) async fn errors_keep_their_meaning() {
    let (mut etcd, proxy) = start_with_proxy().await;
    let proxied = EtcdBackend::new(config([proxy.address()]));
    let mut first = claim("a");
    acquires(&proxied, &mut first).await;
    proxied.release(&first).await.unwrap();
    for idle in etcd.plain.leases().await.unwrap().leases() {
        etcd.plain.lease_revoke(idle.id()).await.unwrap();
    }
    acquires(&proxied, &mut claim("a")).await;

    enable_auth(&etcd.plain).await.unwrap();
    for denied in [proxied, backend(&format!("etcd://app:s3cret%2F%40@{}/other", proxy.address()))] {
        let error = denied.inspect(&first.name).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
    }
}

/// The proxy forwards keep-alives without the auth token, which newer servers such as 3.5.30 reject. After 6 s it
/// responds as if it had renewed the lease.
pub(crate) async fn an_extension_counts_only_if_the_server_renewed_the_lease() {
    let (etcd, proxy) = start_with_proxy().await;
    enable_auth(&etcd.plain).await.unwrap();
    let backend = as_app(proxy.address());
    let mut holder = claim("a");
    acquires(&backend, &mut holder).await;
    let mut root = etcd.root().await;
    let lease = root.get("lock/a/", Some(GetOptions::new().with_prefix())).await.unwrap().kvs()[0].lease();

    join_all([0, 3, 4, 5].map(async |delay| {
        sleep(Duration::from_secs(delay)).await;
        let start = Instant::now();
        match backend.extend(&holder).await {
            Ok(Extension::Extended { ttl, .. }) => {
                let seconds = root.lease_client().time_to_live(lease, None).await.unwrap().ttl().unsigned_abs();
                assert!(Duration::from_secs(seconds + 1) + start.elapsed() >= ttl, "{seconds} s of {ttl:?} are left");
            }
            failed => assert_eq!(failed.unwrap_err().kind(), ErrorKind::Unavailable),
        }
    }))
    .await;
}
