//! Notifications by watches, recovery from interrupted watches, and the granted TTL.
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::{Client, DeleteOptions};
use lock_core::{Attempt, Backend, Claim, LockClient, LossReason, Watching};
use lock_etcd::EtcdBackend;
use lock_lab::{PeerNetwork, Relay, acquires, soon};
use lock_matrix::until;
use tokio::time::{sleep, timeout};

use crate::grpc_relay::{Difference, relay};
use crate::support::{Etcd, LONG, claim, config};

/// Field cases A5 and A35. The notification does not wait for the next extension, which is minutes away.
pub(crate) async fn a_holder_is_notified_immediately_when_its_key_is_deleted() {
    let etcd = Etcd::start().await;
    let client = etcd.client();
    let other = etcd.client();
    for cause in ["deleted", "revoked", "force-released"] {
        let guard = client.lock("a").ttl(LONG).acquire().await.unwrap();
        // A lock that is held only briefly is not watched.
        sleep(Duration::from_millis(500)).await;
        match cause {
            "deleted" => {
                let all = DeleteOptions::new().with_prefix();
                assert_eq!(etcd.plain.kv_client().delete("lock/a/", Some(all)).await.unwrap().deleted(), 1);
            }
            "revoked" => {
                let found = etcd.keys("lock/a/").await;
                let found = etcd.plain.kv_client().get(&*found[0], None).await.unwrap();
                etcd.plain.lease_client().revoke(found.kvs()[0].lease()).await.unwrap();
            }
            _ => {
                other.lock("a").force_release(None).await.unwrap();
            }
        }
        assert_eq!(soon(guard.lost()).await, LossReason::Gone, "{cause}");
        soon(other.lock("a").acquire()).await.unwrap().release().await.unwrap();
    }
}

/// Field cases A16 and A32.
pub(crate) async fn a_waiter_acquires_after_a_compaction_a_reset_or_a_restart() {
    let etcd = Etcd::start().await;
    let relay = Relay::to(etcd.servers[0].address()).await.unwrap();
    let holder = etcd.client();
    let waiter = LockClient::new(EtcdBackend::new(config([relay.address()])));
    for fault in ["none", "compacted", "reset", "restarted"] {
        let guard = holder.lock("a").ttl(LONG).acquire().await.unwrap();
        let waiting = tokio::spawn({
            let lock = waiter.lock("a").ttl(LONG);
            async move { lock.acquire().await }
        });
        while etcd.keys("lock/a/").await.len() < 2 {}
        sleep(Duration::from_millis(200)).await;
        match fault {
            "compacted" => {
                let revision = etcd.plain.kv_client().put("any", "", None).await.unwrap().header().unwrap().revision();
                etcd.plain.kv_client().compact(revision, None).await.unwrap();
            }
            "reset" => relay.reset(),
            "restarted" => etcd.servers[0].restart(lock_lab::Data::Kept).await.unwrap(),
            _ => {}
        }
        soon(async { while guard.release().await.is_err() {} }).await;
        let next = soon(waiting).await.unwrap().unwrap_or_else(|error| panic!("{fault}: {error}"));
        next.release().await.unwrap();
    }
}

/// Field case A11.
pub(crate) async fn a_grant_reports_the_ttl_that_the_server_granted() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    for (requested, granted) in [(2000, 2), (2001, 3), (29_500, 30)] {
        let mut claim = claim(&format!("for {requested} ms"));
        claim.ttl = Duration::from_millis(requested);
        assert_eq!(acquires(&backend, &mut claim).await.ttl, Duration::from_secs(granted));
        let guard = etcd.client().lock("a").ttl(claim.ttl).acquire().await.unwrap();
        assert_eq!(guard.ttl(), Duration::from_secs(granted));
        guard.release().await.unwrap();
        backend.release(&claim).await.unwrap();
    }
}

/// Returns a claim that waits for the lock `a`.
async fn enqueue(backend: &EtcdBackend) -> Claim {
    let mut waiter = claim("a");
    waiter.may_queue = true;
    assert!(!retry(backend, &mut waiter).await);
    waiter
}

/// Returns whether the lock was granted.
async fn retry(backend: &EtcdBackend, claim: &mut Claim) -> bool {
    match backend.try_acquire(claim).await.unwrap() {
        Attempt::Granted(grant) => {
            claim.token = Some(grant.token);
            claim.place = grant.place;
        }
        Attempt::Contended(contention) => {
            claim.token = None;
            claim.place = contention.place;
        }
    }
    claim.token.is_some()
}

/// Queues a waiter behind `ahead` claims, and releases those while it watches. Returns how many reads the watch needs,
/// and asserts that the acquire needs none.
async fn requests_behind(ahead: usize, requests: &'static AtomicUsize) -> usize {
    let etcd = Etcd::start().await;
    let counted = relay(etcd.servers[0].address(), Difference::Delays(".KV/", Duration::ZERO, requests)).await;
    let backend = EtcdBackend::new(config([counted]));
    let others = etcd.backend();
    let mut claims = vec![claim("a")];
    acquires(&others, &mut claims[0]).await;
    for _ in 1..ahead {
        claims.push(enqueue(&others).await);
    }
    let mut waiter = enqueue(&backend).await;
    requests.store(0, Ordering::Relaxed);
    let started = tokio::time::Instant::now();
    let release_all = async {
        until(async || requests.load(Ordering::Relaxed) > 0).await;
        for claim in &claims {
            others.release(claim).await.unwrap();
        }
    };
    soon(async { tokio::join!(backend.watch(&waiter, Watching::Turn), release_all) }).await;
    let to_watch = requests.swap(0, Ordering::Relaxed);
    assert!(retry(&backend, &mut waiter).await);
    let to_acquire = requests.load(Ordering::Relaxed);
    // After a wait of 500 ms, as on an overloaded machine, the waiter has to read again.
    assert!(to_acquire == 0 || started.elapsed() > Duration::from_millis(500), "{to_acquire} requests to acquire");
    assert_eq!(others.inspect(&waiter.name).await.unwrap().unwrap().token, waiter.token);
    to_watch
}

pub(crate) async fn a_waiter_reads_to_watch_and_acquires_without_a_request() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    assert_eq!(requests_behind(3, &REQUESTS).await, 1);
    assert_eq!(requests_behind(8, &REQUESTS).await, 2);
}

pub(crate) async fn a_waiter_waits_for_the_holder_whichever_claims_between_give_up() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    for between in [1, 4, 9] {
        let mut holder = claim("a");
        acquires(&backend, &mut holder).await;
        let mut leaving = Vec::new();
        for _ in 0..between {
            leaving.push(enqueue(&backend).await);
        }
        let mut waiter = enqueue(&backend).await;
        while let Some(claim) = leaving.pop() {
            backend.release(&claim).await.unwrap();
            let _ = timeout(Duration::from_millis(50), backend.watch(&waiter, Watching::Turn)).await;
            assert!(!retry(&backend, &mut waiter).await);
        }
        assert!(timeout(Duration::from_millis(300), backend.watch(&waiter, Watching::Turn)).await.is_err());
        backend.release(&holder).await.unwrap();
        soon(backend.watch(&waiter, Watching::Turn)).await;
        assert!(retry(&backend, &mut waiter).await);
        backend.release(&waiter).await.unwrap();
    }
}

/// `etcdctl del --prefix` deletes the keys in their sort order, so the holder's may be reported before the waiter's.
pub(crate) async fn a_watching_waiter_is_not_first_if_its_key_is_deleted_with_the_holders() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let delete_all = async || etcd.plain.kv_client().delete("lock/a/", Some(DeleteOptions::new().with_prefix())).await;
    for _ in 0..8 {
        acquires(&backend, &mut claim("a")).await;
        let mut waiter = enqueue(&backend).await;
        {
            let mut watch = backend.watch(&waiter, Watching::Turn);
            assert!(timeout(Duration::from_millis(100), &mut watch).await.is_err());
            delete_all().await.unwrap();
            soon(watch).await;
        }
        acquires(&backend, &mut claim("a")).await;
        assert!(!retry(&backend, &mut waiter).await);
        delete_all().await.unwrap();
    }
}

pub(crate) async fn a_waiter_that_was_force_released_during_a_pause_does_not_acquire() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut holder = claim("a");
    acquires(&backend, &mut holder).await;
    let mut paused = enqueue(&backend).await;
    backend.release(&holder).await.unwrap();
    soon(backend.watch(&paused, Watching::Turn)).await;
    sleep(Duration::from_millis(501)).await;
    backend.force_release(&paused.name, None).await.unwrap();
    acquires(&backend, &mut claim("a")).await;
    assert!(!retry(&backend, &mut paused).await);
}

pub(crate) async fn a_waiter_that_was_first_before_its_lease_expired_does_not_acquire() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    let mut holder = claim("a");
    acquires(&backend, &mut holder).await;
    let mut paused = claim("a");
    paused.may_queue = true;
    paused.ttl = Duration::from_secs(2);
    assert!(!retry(&backend, &mut paused).await);
    backend.release(&holder).await.unwrap();
    soon(backend.watch(&paused, Watching::Turn)).await;
    until(async || etcd.keys("lock/a/").await.is_empty()).await;
    acquires(&backend, &mut claim("a")).await;
    assert!(!retry(&backend, &mut paused).await);
}

pub(crate) async fn a_waiter_whose_key_was_deleted_does_not_acquire_beside_a_later_claim() {
    let etcd = Etcd::start().await;
    let backend = etcd.backend();
    acquires(&backend, &mut claim("a")).await;
    let mut waiter = enqueue(&backend).await;
    etcd.plain.kv_client().delete("lock/a/", Some(DeleteOptions::new().with_prefix())).await.unwrap();
    acquires(&backend, &mut claim("a")).await;
    assert!(!retry(&backend, &mut waiter).await);
}

pub(crate) async fn a_waiter_on_a_lagging_member_is_not_refused_after_the_release() {
    // The partition is much shorter than the election timeout, so the follower keeps serving serializable reads.
    let (network, servers) = PeerNetwork::etcd(|setup, _| setup.with_args(["--election-timeout=5000"])).await.unwrap();
    let mut is_leader = Vec::new();
    for server in &servers {
        let status = Client::connect([server.address().to_string()], None).await.unwrap().status().await.unwrap();
        is_leader.push(status.leader() == status.header().unwrap().member_id());
    }
    let leader = is_leader.iter().position(|is_leader| *is_leader).unwrap();
    let follower = (leader + 1) % servers.len();
    let on_leader = EtcdBackend::new(config([servers[leader].address()]));
    let on_follower = EtcdBackend::new(config([servers[follower].address()]));

    let mut holder = claim("a");
    acquires(&on_leader, &mut holder).await;
    let mut waiter = enqueue(&on_follower).await;
    network.partition(follower);
    on_leader.release(&holder).await.unwrap();
    let heal = async {
        sleep(Duration::from_millis(300)).await;
        network.heal();
    };
    let (is_granted, ()) = tokio::join!(retry(&on_follower, &mut waiter), heal);
    assert!(is_granted);
}
