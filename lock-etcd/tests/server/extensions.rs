//! Extensions that are sent together, or by several clients.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::{Compare, CompareOp, PutOptions, Txn, TxnOp};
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

/// Acquires a lock, and returns the claim that a bearer of its ticket would send.
async fn detached(etcd: &Etcd) -> Claim {
    let mut claim = claim("a");
    acquires(&etcd.backend(), &mut claim).await;
    claim.place = None;
    claim.unsure = true;
    claim
}

/// A bearer that was killed may have sent a move, which arrives just before its new lease expires.
pub(crate) async fn an_extension_of_a_detached_lock_defeats_a_move_that_is_in_flight() {
    let etcd = Etcd::start().await;
    let claim = detached(&etcd).await;
    let key = format!("lock/a/{}", claim.owner);
    let bearer = etcd.backend();
    for _ in 0..3 {
        let expiring = etcd.plain.lease_client().grant(60, None).await.unwrap().id();
        let late_move = Txn::new()
            .when([Compare::lease(key.as_str(), CompareOp::Equal, lease_of(&etcd, &claim).await)])
            .and_then([TxnOp::put(key.as_str(), "", Some(PutOptions::new().with_lease(expiring).with_ignore_value()))]);
        assert_ne!(bearer.extend(&claim).await.unwrap(), Extension::Lost);
        etcd.plain.kv_client().txn(late_move).await.unwrap();
        etcd.plain.lease_client().revoke(expiring).await.unwrap();
        assert_eq!(etcd.keys("lock/a/").await, [key.as_str()]);
    }
}

pub(crate) async fn a_detached_lock_whose_key_is_being_moved_is_not_reported_as_lost() {
    static READS: AtomicUsize = AtomicUsize::new(0);
    let etcd = Etcd::start().await;
    let claim = detached(&etcd).await;
    let slow_read = Difference::Delays("/LeaseTimeToLive", Duration::from_millis(500), &READS);
    let slow = EtcdBackend::new(config([relay(etcd.servers[0].address(), slow_read).await]));
    let move_and_revoke = async {
        while READS.load(Ordering::Relaxed) == 0 {
            sleep(Duration::from_millis(5)).await;
        }
        let (old, new) = (lease_of(&etcd, &claim).await, etcd.plain.lease_client().grant(600, None).await.unwrap());
        let to_new = PutOptions::new().with_lease(new.id()).with_ignore_value();
        etcd.plain.kv_client().put(format!("lock/a/{}", claim.owner), "", Some(to_new)).await.unwrap();
        etcd.plain.lease_client().revoke(old).await.unwrap();
    };
    let (extension, ()) = tokio::join!(slow.extend(&claim), move_and_revoke);
    assert_ne!(extension.unwrap(), Extension::Lost);
}
