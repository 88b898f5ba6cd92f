//! Extensions that are sent together.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::{Backend, Claim, Extension};
use lock_etcd::EtcdBackend;
use lock_lab::acquires;
use tokio::time::{Instant, sleep};

use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, LONG, claim, config};

const LOCKS: usize = 40;

async fn acquire_all(backend: &EtcdBackend) -> Vec<Claim> {
    let mut claims = Vec::from_iter((0..LOCKS).map(|number| claim(&number.to_string())));
    for claim in &mut claims {
        acquires(backend, claim).await;
    }
    claims
}

/// Extends all claims concurrently, and returns the indices of those that are lost.
async fn extend_all(backend: &EtcdBackend, claims: &[Claim]) -> Vec<usize> {
    let extensions = join_all(claims.iter().map(|claim| backend.extend(claim))).await;
    (0..LOCKS).filter(|index| matches!(extensions[*index].as_ref().unwrap(), Extension::Lost)).collect()
}

async fn lease_of(etcd: &Etcd, claim: &Claim) -> i64 {
    let key = format!("lock/{}/{}", claim.name, claim.owner);
    etcd.plain.kv_client().get(key, None).await.unwrap().kvs()[0].lease()
}

pub(crate) async fn concurrent_extensions_share_streams_and_each_gets_its_own_result() {
    static STREAMS: AtomicUsize = AtomicUsize::new(0);
    let etcd = Etcd::start().await;
    let counted = Difference::Delays("/LeaseKeepAlive", Duration::ZERO, &STREAMS);
    let backend = EtcdBackend::new(config([relay(etcd.servers[0].address(), counted).await]));
    let claims = acquire_all(&backend).await;
    etcd.plain.lease_client().revoke(lease_of(&etcd, &claims[5]).await).await.unwrap();
    etcd.plain.kv_client().delete(format!("lock/6/{}", claims[6].owner), None).await.unwrap();
    sleep(Duration::from_secs(3)).await;

    let started = Instant::now();
    assert_eq!(extend_all(&backend, &claims).await, [5, 6]);
    assert!(STREAMS.load(Ordering::Relaxed) < LOCKS, "{STREAMS:?}");
    for claim in &claims[..5] {
        let lease = etcd.plain.lease_client().time_to_live(lease_of(&etcd, claim).await, None).await.unwrap();
        // The server rounds down.
        let remaining = Duration::from_secs(lease.ttl().unsigned_abs() + 1);
        assert!(remaining + started.elapsed() >= LONG, "{} was not renewed: {lease:?}", claim.name);
    }
}

pub(crate) async fn the_extensions_of_a_rejected_batch_are_sent_alone() {
    let etcd = Etcd::start_with(&["--max-txn-ops=3"]).await;
    let backend = etcd.backend();
    let claims = acquire_all(&backend).await;
    assert_eq!(extend_all(&backend, &claims).await, Vec::<usize>::new());
}
