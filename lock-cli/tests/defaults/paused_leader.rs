//! The declared assumption is broken: etcd's leader resumes from a pause after another one was elected.
use std::collections::HashMap;
use std::iter;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use etcd_client::{Client, TxnOp, WatchFilterType, WatchOptions};
use lock_config::LockConfig;
use lock_core::{BootTime, Clock, Lease, LockGuard, LossReason};
use lock_fence::{Error, EtcdFence};
use lock_lab::{Server, etcd, soon};
use tokio::process::Command;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use super::ensemble::{Ensemble, ports};

const TTL: Duration = Duration::from_secs(12);

const FIXED: &str = "no lease was revoked in ten pauses; if etcd has fixed that, update the manual and doctor";

/// Runs the reproduction that needs nothing of this project.
pub(crate) async fn etcd_revokes_live_leases() {
    let ports = [ports(), ports()].concat();
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../lock-etcd/tests/resumed-leader.sh"));
    let output = script.args(ports.iter().map(|port| port.number().to_string())).output().await.unwrap();
    print!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(!output.status.success(), "{FIXED}");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

/// A holder that ignores the loss of its lock, and a standby that waits for it.
struct Pair {
    guard: LockGuard,
    notified: JoinHandle<(LossReason, BootTime)>,
    holder_writes: JoinHandle<u64>,
    standby_writes: JoinHandle<u64>,
}

pub(crate) async fn etcd_holders_are_notified_and_a_fence_rejects_their_writes() {
    let ensemble = Ensemble::etcd(&[]).await;
    let [store] = Server::start_together(|[client, peer]| etcd([client], [peer])).await.unwrap();
    let mut store = Client::connect([store.address().to_string()], None).await.unwrap();
    let mut pairs = Vec::new();
    for number in 0..20 {
        pairs.push(start_pair(&ensemble.url(), &number.to_string(), &store).await);
    }
    let deletions = watch_deletions(&ensemble).await;
    let key = |guard: &LockGuard| format!("lock/{}/{}", guard.name(), guard.owner());
    let deleted_at = |guard: &LockGuard| deletions.lock().unwrap().get(&key(guard)).copied();

    for pause in 1.. {
        assert!(pause <= 10, "{FIXED}");
        let leader = &ensemble.servers[ensemble.leader(None).await];
        leader.stop().unwrap();
        sleep(TTL + Duration::from_secs(1)).await;
        assert!(pairs.iter().all(|pair| pair.guard.is_held()), "a lock was lost before the leader resumed");
        leader.continue_().unwrap();
        // The resumed member may lose its first proposals, and goes on when they time out after 7 s.
        sleep(Duration::from_secs(9)).await;
        if pairs.iter().any(|pair| deleted_at(&pair.guard).is_some()) {
            break;
        }
    }

    let mut delays = Vec::new();
    for pair in pairs {
        let Some(deleted_at) = deleted_at(&pair.guard) else {
            pair.holder_writes.abort();
            pair.standby_writes.abort();
            continue;
        };
        let (reason, notified_at) = soon(pair.notified).await.unwrap();
        assert_eq!(reason, LossReason::Gone);
        delays.push(notified_at.since(deleted_at));
        // The holder's task ends only when the fence rejects it.
        let writes = soon(pair.holder_writes).await.unwrap() + soon(pair.standby_writes).await.unwrap();
        let counter = store.get(format!("{}/counter", pair.guard.name()), None).await.unwrap();
        assert_eq!(counter.kvs()[0].value_str().unwrap(), writes.to_string(), "an update was lost");
    }
    println!("{} of 20 locks were revoked; notified after at most {:?}", delays.len(), delays.iter().max().unwrap());
}

pub(crate) async fn etcd_successors_wait_for_a_takeover_delay() {
    let ensemble = Ensemble::etcd(&[]).await;
    let client = || LockConfig::from(&ensemble.url()).builder().unwrap().takeover_delay(TTL).unwrap().build();
    let mut takeovers = JoinSet::new();
    for number in 0..20 {
        let guard = soon(client().lock(number.to_string()).acquire()).await.unwrap();
        let standby = client().lock(number.to_string());
        takeovers.spawn(async move {
            let _successor = standby.acquire().await.unwrap();
            // The holder is notified earlier, but could rely on its deadline.
            assert!(Clock::system().now() >= guard.deadline(), "two leases overlap");
            guard.lost().await
        });
    }
    for _ in 0..10 {
        let leader = &ensemble.servers[ensemble.leader(None).await];
        leader.stop().unwrap();
        sleep(TTL + Duration::from_secs(1)).await;
        leader.continue_().unwrap();
        sleep(Duration::from_secs(9) + TTL).await;
        let losses = Vec::from_iter(iter::from_fn(|| takeovers.try_join_next()).map(Result::unwrap));
        if losses.contains(&LossReason::Gone) {
            return;
        }
    }
    panic!("{FIXED}");
}

async fn start_pair(url: &str, name: &str, store: &Client) -> Pair {
    let lock = || LockConfig::from(url).builder().unwrap().ttl(TTL).build().lock(name);
    let guard = soon(lock().acquire()).await.unwrap();
    let lease = guard.lease();
    let holder_writes = tokio::spawn(count(store.clone(), guard.lease(), u64::MAX));
    let notified = tokio::spawn(async move { (lease.lost().await, Clock::system().now()) });
    let standby = lock();
    let store = store.clone();
    let standby_writes = tokio::spawn(async move {
        let guard = standby.acquire().await.unwrap();
        count(store, guard.lease(), 5).await
    });
    Pair { guard, notified, holder_writes, standby_writes }
}

/// Increments a counter slowly, until the fence rejects the lease or `limit` is reached. Returns how often it did.
async fn count(store: Client, lease: Arc<Lease>, limit: u64) -> u64 {
    let counter = &format!("{}/counter", lease.name());
    let fence = EtcdFence::enter(&store, format!("{}/token", lease.name()), &lease).await.unwrap();
    for writes in 0..limit {
        let increment = async {
            let read = fence.read(counter.as_str(), None).await?;
            let value = read.kvs().first().map_or(0, |found| found.value_str().unwrap().parse::<u64>().unwrap());
            sleep(Duration::from_millis(300)).await;
            fence.write([TxnOp::put(counter.as_str(), (value + 1).to_string(), None)]).await
        };
        match increment.await {
            Err(Error::Stale { .. }) => return writes,
            result => drop(result.unwrap()),
        }
    }
    limit
}

/// Records when any member first reports the deletion of each key.
async fn watch_deletions(ensemble: &Ensemble) -> Arc<Mutex<HashMap<String, BootTime>>> {
    let deletions = Arc::new(Mutex::new(HashMap::new()));
    for member in 0..3 {
        let options = WatchOptions::new().with_prefix().with_filters([WatchFilterType::NoPut]);
        let mut watch = ensemble.etcd_client(member).await.watch("lock/", Some(options)).await.unwrap();
        let deletions = Arc::clone(&deletions);
        tokio::spawn(async move {
            while let Ok(Some(response)) = watch.message().await {
                for deleted in response.events().iter().filter_map(etcd_client::Event::kv) {
                    let key = deleted.key_str().unwrap().to_owned();
                    deletions.lock().unwrap().entry(key).or_insert_with(|| Clock::system().now());
                }
            }
        });
    }
    deletions
}
