//! What a lock on etcd costs, side by side in one run with other ways to have one: `cargo bench -p lock-lab --bench etcd`.
//!
//! The three servers run on this machine too, so only the comparison of the contestants counts.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod cycles;
mod ensembles;
mod entry;

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, LockOptions, PutOptions, Txn, TxnOp};
use futures_util::future::join_all;
use lock_core::{Attempt, Backend, Claim, Clock, LockClient, LockGuard};
use lock_etcd::{EtcdBackend, EtcdConfig};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::runtime::{Handle, Runtime};
use tokio::time::sleep;

use crate::cycles::{Contestant, Sides, compare, hand_over, heads_of, median};

const TURNS: (usize, Duration) = (21, Duration::from_millis(400));

/// How long a holder holds before it hands over, and how often.
const HOLDS: [(Duration, usize); 2] = [(Duration::from_millis(20), 60), (Duration::from_millis(300), 20)];

/// How many wait at once.
const CROWD: usize = 100;

const TTL: Duration = Duration::from_secs(30);

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    Runtime::new().unwrap().block_on(async {
        let running = ensembles::start(lock_matrix::Kind::Etcd).await;
        let running = running.servers();
        let servers = Vec::from_iter(running.iter().map(|server| server.address().to_string()));
        let contestants = [
            servers_lock(&servers).await,
            transactions(&servers).await,
            backend(&servers).await,
            client("client on a dedicated thread", own_thread(&servers).await),
            client("client on the caller's runtime", on_this_runtime(&servers).await),
            etcdctl(&servers),
        ];
        let compacting = tokio::spawn(compact(connect(&servers).await));
        compare(&contestants, 0, TURNS).await;
        compacting.abort();
        hand_overs(&servers).await;
    });
}

/// Compacts the history again and again, as operators let the servers do it: each look at a queue costs a little more
/// for each claim that was in it since.
async fn compact(client: Client) {
    let mut keys = client.kv_client();
    loop {
        sleep(Duration::from_millis(200)).await;
        let revision = keys.get("any", None).await.unwrap().header().unwrap().revision();
        // Perhaps nothing has changed since the last time.
        let _ = keys.compact(revision, None).await;
    }
}

fn open(servers: &[String]) -> EtcdBackend {
    let servers = servers.iter().map(|server| server.rsplit_once(':').unwrap());
    EtcdBackend::new(EtcdConfig::new(servers.map(|(host, port)| (host, port.parse().unwrap()))))
}

async fn on_this_runtime(servers: &[String]) -> LockClient {
    connected(LockClient::builder(open(servers)).on_runtime(Handle::current()).build()).await
}

async fn own_thread(servers: &[String]) -> LockClient {
    connected(LockClient::new(open(servers))).await
}

/// As `lock_config::connect` does it: it looks at the servers first.
async fn connected(locks: LockClient) -> LockClient {
    locks.preflight().await.unwrap();
    locks
}

/// As the client crate does it: it asks all servers in turn.
async fn connect(servers: &[String]) -> Client {
    Client::connect(servers, None).await.unwrap()
}

async fn lease(client: &Client) -> i64 {
    client.lease_client().grant(3600, None).await.unwrap().id()
}

/// The service that etcd has for locks, under one lease for all.
async fn servers_lock(servers: &[String]) -> Contestant {
    let client = connect(servers).await;
    let lease = lease(&client).await;
    Contestant::new("the server's lock and unlock, one lease for all", move |lock| {
        let mut locks = client.lock_client();
        async move {
            let held = locks.lock(&*lock, Some(LockOptions::new().with_lease(lease))).await.unwrap();
            locks.unlock(held.key()).await.unwrap();
        }
    })
}

/// The simplest possible lock: nobody could wait for it, and one lease ends all.
async fn transactions(servers: &[String]) -> Contestant {
    let client = connect(servers).await;
    let lease = lease(&client).await;
    Contestant::new("a transaction to put a key, another to delete it", move |lock| {
        let mut keys = client.kv_client();
        async move {
            let put = TxnOp::put(&*lock, "me", Some(PutOptions::new().with_lease(lease)));
            let free = Compare::create_revision(&*lock, CompareOp::Equal, 0);
            assert!(keys.txn(Txn::new().when([free]).and_then([put])).await.unwrap().succeeded());
            keys.txn(Txn::new().and_then([TxnOp::delete(&*lock, None)])).await.unwrap();
        }
    })
}

async fn backend(servers: &[String]) -> Contestant {
    let backend = Arc::new(open(servers));
    backend.preflight(Duration::from_secs(30)).await;
    Contestant::new("the backend", move |lock| {
        let backend = Arc::clone(&backend);
        async move {
            let mut claim = Claim::new(lock.parse().unwrap(), TTL);
            match backend.try_acquire(&claim).await.unwrap() {
                Attempt::Granted(grant) => (claim.token, claim.place) = (Some(grant.token), grant.place),
                Attempt::Contended(contention) => panic!("{contention:?}"),
            }
            backend.release(&claim).await.unwrap();
        }
    })
}

fn client(name: &'static str, locks: LockClient) -> Contestant {
    Contestant::new(name, move |lock| {
        let lock = locks.lock(&*lock);
        async move { _ = lock.acquire().await.unwrap().release().await.unwrap() }
    })
}

/// A process for each lock.
fn etcdctl(servers: &[String]) -> Contestant {
    let servers = servers.join(",");
    Contestant::new("etcdctl lock", move |lock| {
        let mut command = lock_command(&servers, &lock);
        async move { assert!(command.arg("true").status().await.unwrap().success()) }
    })
}

fn lock_command(servers: &str, lock: &str) -> Command {
    let mut command = Command::new("etcdctl");
    command
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", servers, "lock", lock])
        .stderr(Stdio::null())
        .kill_on_drop(true);
    command
}

async fn hand_overs(servers: &[String]) {
    let clients = [own_thread(servers).await, own_thread(servers).await];
    let ours = Sides {
        name: "two clients",
        take: async |side: usize| clients[side].lock("a").acquire().await.unwrap(),
        give: async |guard: LockGuard| _ = guard.release().await.unwrap(),
    };
    let client = connect(servers).await;
    let leases = [lease(&client).await, lease(&client).await];
    let give = async |key: Vec<u8>| _ = client.lock_client().unlock(key).await.unwrap();
    let by_servers = Sides {
        name: "the server's lock and unlock",
        take: async |side: usize| by_server(&client, leases[side]).await,
        give,
    };
    let addresses = servers.join(",");
    let etcdctl = Sides { name: "etcdctl lock", take: async |_| by_etcdctl(&addresses).await, give: end };
    hand_over(&[&ours, &by_servers, &etcdctl], HOLDS).await;

    println!("\n{}", heads_of(&format!("from holder to holder while {CROWD} wait"), ["p50".to_owned()]));
    let clients = join_all((0..CROWD).map(|_| on_this_runtime(servers))).await;
    let take = async |number: usize| clients[number].lock("crowd").acquire().await.unwrap();
    in_a_crowd("clients", take, async |guard| _ = guard.release().await.unwrap()).await;
    let leases = join_all((0..CROWD).map(|_| lease(&client))).await;
    let take = async |number: usize| by_server(&client, leases[number]).await;
    in_a_crowd("the server's lock and unlock", take, give).await;
    in_a_crowd("etcdctl lock", async |_| by_etcdctl(&addresses).await, end).await;
}

async fn by_server(client: &Client, lease: i64) -> Vec<u8> {
    let held = client.lock_client().lock("by server", Some(LockOptions::new().with_lease(lease))).await;
    held.unwrap().key().to_vec()
}

/// A command that runs as long as it has the lock, and says which process it is.
async fn by_etcdctl(servers: &str) -> (Child, Pid) {
    let mut command = lock_command(servers, "by etcdctl");
    let mut holder =
        command.args(["--", "sh", "-c", "echo $$; exec sleep 1000"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut said = BufReader::new(holder.stdout.take().unwrap()).lines();
    let process = said.next_line().await.unwrap().unwrap().parse().unwrap();
    (holder, Pid::from_raw(process).unwrap())
}

async fn end((mut holder, process): (Child, Pid)) {
    kill_process(process, Signal::TERM).unwrap();
    holder.wait().await.unwrap();
}

/// All wait for one lock, and each passes it on as soon as it has it.
async fn in_a_crowd<G>(name: &str, take: impl AsyncFn(usize) -> G, give: impl AsyncFn(G)) {
    let clock = Clock::system();
    let mut grants = join_all((0..CROWD).map(async |number| {
        let held = take(number).await;
        let had = clock.now();
        give(held).await;
        had
    }))
    .await;
    grants.sort_unstable();
    // The first ones get it while others still begin to wait.
    let late = &grants[CROWD / 2..];
    let apart = median(late.windows(2).map(|pair| pair[1].since(pair[0]).as_secs_f64() * 1000.0));
    println!("| {name} | {apart:.2} ms |");
}
