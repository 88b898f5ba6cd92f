//! The server's limits on transactions, connections and znodes.
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use lock_core::{Backend, Claim, ErrorKind, Extension, LockClient, Release, Timeouts, Watching};
use lock_lab::{Data, PATIENCE, Relay, USUAL_TTL, acquires, is_refused, refusal, soon};
use lock_zookeeper::ZooKeeperBackend;
use tokio::time::sleep;
use zookeeper_client::{Acls, CreateMode};

use crate::support::{Ensemble, backend, four_letter_word, from_url};

const LONG_SESSIONS: &str = "maxSessionTimeout=600000\n";

/// Returns a claim that outlasts any test without being extended.
fn claim(name: &str) -> Claim {
    Claim::new(name.parse().unwrap(), Duration::from_secs(300))
}

/// Returns a backend whose paths are about 16 kB long, so that few locks reach the limits.
fn with_long_paths(address: SocketAddr) -> ZooKeeperBackend {
    let backend = from_url(&format!("zookeeper://{address}/{}", "r".repeat(16_000)));
    // The server needs milliseconds of CPU time for each request, so on a busy machine they queue for seconds.
    let mut timeouts = Timeouts::default();
    timeouts.op_timeout = PATIENCE;
    backend.set_timeouts(timeouts);
    backend
}

async fn acquire_many(backend: &dyn Backend, count: usize) -> Vec<Claim> {
    let acquire = |number| async move {
        let mut claim = claim(&format!("{number:05}"));
        acquires(backend, &mut claim).await;
        claim
    };
    stream::iter(0..count).map(acquire).buffered(32).collect().await
}

async fn until_metric(ensemble: &Ensemble, metric: &str, value: usize) {
    while !four_letter_word(&ensemble.servers[0], "mntr").await.contains(&format!("{metric}\t{value}\n")) {
        sleep(Duration::from_millis(100)).await;
    }
}

pub(crate) async fn a_server_restarts_after_a_client_with_3_mb_of_paths_has_closed() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let backend = with_long_paths(ensemble.servers[0].address());
    acquire_many(&backend, 200).await;
    backend.close().await;
    soon(until_metric(&ensemble, "zk_ephemerals_count", 0)).await;
    ensemble.servers[0].restart(Data::Kept).await.unwrap();
    acquires(&ensemble.backend(), &mut claim("a")).await;
}

pub(crate) async fn locks_and_watches_with_2_mb_of_paths_survive_a_reconnect() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let backend = with_long_paths(relay.address());
    let claims = acquire_many(&backend, 128).await;
    let watches = join_all(claims.iter().map(|claim| backend.watch(claim, Watching::Grant)));
    let reconnect = async {
        until_metric(&ensemble, "zk_watch_count", claims.len()).await;
        relay.reset();
        for claim in &claims {
            let extension = match backend.extend(claim).await {
                Err(_) => backend.extend(claim).await,
                extension => extension,
            };
            assert_ne!(extension.unwrap(), Extension::Lost);
        }
        until_metric(&ensemble, "zk_watch_count", claims.len()).await;
        for claim in &claims {
            assert_eq!(backend.force_release(&claim.name, None).await.unwrap(), Release::Released);
        }
    };
    tokio::join!(soon(watches), reconnect);
}

pub(crate) async fn a_client_is_refused_past_8_mib_of_paths_until_it_releases() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let backend = with_long_paths(ensemble.servers[0].address());
    let claims = acquire_many(&backend, 2).await;
    // Waiters count like holders, and need fewer requests.
    let wait = async |_| {
        let mut waiter = claim("00001");
        waiter.may_queue = true;
        is_refused(&backend, &mut waiter).await;
    };
    stream::iter(0..520).for_each_concurrent(8, wait).await;
    let error = backend.try_acquire(&claim("extra")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied);
    assert!(error.had_no_effect() && error.to_string().contains("8 MiB"), "{error}");
    backend.release(&claims[0]).await.unwrap();
    // A contended attempt frees its share too.
    is_refused(&backend, &mut claim("00001")).await;
    acquires(&backend, &mut claim("extra")).await;
}

pub(crate) async fn preflight_and_a_lock_need_one_connection_and_the_limit_is_named() {
    // The plain client has the other connection.
    let ensemble = Ensemble::start_with("maxClientCnxns=2\n").await;
    let client = ensemble.client();
    assert!(refusal(client.preflight().await.unwrap()).is_none());
    let _guard = client.lock("a").ttl(Duration::from_secs(20)).try_acquire().await.unwrap().unwrap();
    let error = refusal(ensemble.backend().preflight(USUAL_TTL).await).unwrap();
    assert!(error.to_string().contains("maxClientCnxns"), "{error}");
}

pub(crate) async fn ttls_with_the_same_timeout_share_a_session() {
    let ensemble = Ensemble::start_with("minSessionTimeout=20000\n").await;
    let relay = Relay::to(ensemble.servers[0].address()).await.unwrap();
    let client = LockClient::new(backend([relay.address()]));
    let acquire = async |ttl: u64| client.lock(ttl.to_string()).ttl(Duration::from_secs(ttl)).acquire().await.unwrap();
    let guards = join_all([6, 9, 18, 24, 30, 600].map(acquire)).await;
    assert_eq!(Vec::from_iter(guards.iter().map(|guard| guard.ttl().as_secs())), [12, 12, 18, 24, 24, 24]);
    assert_eq!(relay.counts().open, 3);
}

pub(crate) async fn empty_znodes_are_bounded_and_foreign_ones_are_kept() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
    ensemble.plain.mkdir("/lock/0", &persistent).await.unwrap();
    let backend = &ensemble.backend();
    let mut held = claim("held");
    acquires(backend, &mut held).await;
    let cycle = |number: usize| async move {
        let mut claim = claim(&number.to_string());
        acquires(backend, &mut claim).await;
        backend.release(&claim).await.unwrap();
    };
    stream::iter(0..1200).for_each_concurrent(32, cycle).await;
    let remaining = ensemble.plain.list_children("/lock").await.unwrap();
    assert!(remaining.len() < 600, "{} znodes", remaining.len());
    assert!(remaining.iter().any(|znode| znode == "0"));
    assert_eq!(backend.release(&held).await.unwrap(), Release::Released);
}

pub(crate) async fn closing_deletes_the_empty_znodes_that_the_client_created() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let backend = ensemble.backend();
    for claim in acquire_many(&backend, 2).await {
        backend.release(&claim).await.unwrap();
    }
    ensemble.plain.delete("/lock/00001", None).await.unwrap();
    ensemble.plain.mkdir("/lock/00001", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    backend.close().await;
    assert_eq!(ensemble.plain.list_children("/lock").await.unwrap(), ["00001"]);
}

pub(crate) async fn list_reads_the_root_once_and_does_not_write_for_each_name() {
    let ensemble = Ensemble::start_with(LONG_SESSIONS).await;
    let holder = ensemble.backend();
    let claims = acquire_many(&holder, 1100).await;
    // Every write consumes a zxid, even one that fails.
    let zxid = async || ensemble.plain.set_data("/lock", &[], None).await.unwrap().mzxid;
    let before = zxid().await;
    let listed = ensemble.client().list("0").await.unwrap();
    let writes = zxid().await - before;
    assert!(listed.iter().map(|holder| &holder.name).eq(claims.iter().map(|claim| &claim.name)));
    assert!(writes < 30, "{writes} writes");
    assert!(holder.list("", None).await.unwrap().next.is_none());
}
