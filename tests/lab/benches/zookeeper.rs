//! What a lock on ZooKeeper costs, side by side in one run with other ways to have one: `cargo bench -p lock-lab --bench zookeeper`.
//!
//! The three servers run on this machine too, so only the comparison of the contestants counts.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod cycles;
mod ensembles;
mod entry;

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::{Backend, LockClient, LockGuard};
use lock_lab::python_package;
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::oneshot;
use zookeeper_client::{Acls, Client, CreateMode, LockPrefix, OwnedLockClient};

use crate::cycles::{Contestant, Sides, TTL, compare, hand_over};

const TURNS: (usize, Duration) = (21, Duration::from_millis(400));

/// How long a holder holds before it hands over, and how often.
const HOLDS: [(Duration, usize); 2] = [(Duration::from_millis(20), 200), (Duration::from_millis(300), 40)];

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    Runtime::new().unwrap().block_on(async {
        let running = ensembles::start(lock_matrix::Kind::ZooKeeper).await;
        let running = running.servers();
        let servers = Vec::from_iter(running.iter().map(|server| server.address().to_string()));
        // All talk to the same ones: it makes a difference which of them leads.
        let (one, other) = (&servers[..1], &servers[1..2]);
        let contestants = [
            plain(one).await,
            backend(one).await,
            Contestant::of_client("client on a dedicated thread", own_thread(one).await),
            Contestant::of_client("client on the caller's runtime", on_this_runtime(one).await),
            recipe(one).await,
            kazoos("kazoo's Lock", Kazoo::start(one)),
        ];
        compare(&contestants, 0, TURNS).await;
        hand_overs([one, other]).await;
    });
}

fn open(servers: &[String]) -> ZooKeeperBackend {
    let servers = servers.iter().map(|server| server.rsplit_once(':').unwrap());
    ZooKeeperBackend::new(ZooKeeperConfig::new(servers.map(|(host, port)| (host, port.parse().unwrap()))))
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

async fn connect(servers: &[String]) -> Client {
    Client::connector().with_session_timeout(TTL).connect(&servers.join(",")).await.unwrap()
}

/// Makes the node of a lock once.
async fn directory(client: &Client, root: &str, lock: &str) -> String {
    let path = format!("/{root}/{lock}");
    // A container node would be removed between two turns, when it is empty.
    client.mkdir(&path, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    path
}

/// The simplest possible lock with a queue.
async fn plain(servers: &[String]) -> Contestant {
    let client = connect(servers).await;
    let made = Arc::new(Mutex::new(HashMap::<Arc<str>, String>::new()));
    Contestant::new("create a node, list them, delete it", move |lock| {
        let (client, made) = (client.clone(), Arc::clone(&made));
        async move {
            let known = made.lock().unwrap().get(&lock).cloned();
            let path = match known {
                Some(path) => path,
                None => {
                    let path = directory(&client, "plain", &lock).await;
                    made.lock().unwrap().insert(lock, path.clone());
                    path
                }
            };
            let node = format!("{path}/n-");
            let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
            let (_, number) = client.create(&node, b"me", &options).await.unwrap();
            assert_eq!(client.list_children(&path).await.unwrap().len(), 1);
            client.delete(&format!("{node}{number}"), None).await.unwrap();
        }
    })
}

async fn backend(servers: &[String]) -> Contestant {
    let backend = Arc::new(open(servers));
    backend.preflight(Duration::from_secs(30)).await;
    Contestant::of_backend("the backend", backend)
}

/// The client crate's own. It deletes in the background, and the next one waits for that.
async fn recipe(servers: &[String]) -> Contestant {
    let client = connect(servers).await;
    Contestant::new("zookeeper-client's recipe", move |lock| {
        let client = client.clone();
        async move { drop(by_recipe(&client, &lock).await) }
    })
}

async fn by_recipe(client: &Client, lock: &str) -> OwnedLockClient {
    let path = format!("/recipe/{lock}");
    let options = zookeeper_client::LockOptions::new(Acls::anyone_all())
        .with_ancestor_options(CreateMode::Container.with_acls(Acls::anyone_all()));
    let held = client.lock(LockPrefix::new_curator(&path, "lock-").unwrap(), b"", options.unwrap()).await;
    held.unwrap().into_owned()
}

/// Takes and gives locks as it is told, and says each time that it has done so.
const PROGRAM: &str = "
import sys
from concurrent.futures import ThreadPoolExecutor
from kazoo.client import KazooClient
client = KazooClient(hosts=sys.argv[1], timeout=20)
client.start()
held = {}
def do(line):
    what, name = line.rstrip('\\n').split(' ', 1)
    if what == 'take':
        lock = client.Lock('/kazoo/' + name)
        lock.acquire()
        held[name] = lock
    else:
        held.pop(name).release()
    sys.stdout.write(line)
    sys.stdout.flush()
with ThreadPoolExecutor(256) as pool:
    for line in sys.stdin:
        pool.submit(do, line)
";

struct Kazoo {
    orders: tokio::sync::Mutex<ChildStdin>,
    waiting: Arc<Mutex<HashMap<String, oneshot::Sender<()>>>>,
    _process: Child,
}

impl Kazoo {
    fn start(servers: &[String]) -> Arc<Self> {
        let package = python_package("kazoo", "2.10.0", Path::new(env!("CARGO_TARGET_TMPDIR"))).unwrap();
        let mut command = Command::new("python3");
        command.args(["-c", PROGRAM, &servers.join(",")]).env("PYTHONPATH", package).kill_on_drop(true);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut said = BufReader::new(process.stdout.take().unwrap()).lines();
        let waiting = Arc::new(Mutex::new(HashMap::<String, oneshot::Sender<()>>::new()));
        tokio::spawn({
            let waiting = Arc::clone(&waiting);
            async move {
                while let Ok(Some(line)) = said.next_line().await {
                    waiting.lock().unwrap().remove(&line).unwrap().send(()).unwrap();
                }
            }
        });
        Arc::new(Self { orders: process.stdin.take().unwrap().into(), waiting, _process: process })
    }

    async fn does(&self, what: String) {
        let (done, is_done) = oneshot::channel();
        self.waiting.lock().unwrap().insert(what.clone(), done);
        self.orders.lock().await.write_all(format!("{what}\n").as_bytes()).await.unwrap();
        is_done.await.unwrap();
    }
}

fn kazoos(name: &'static str, kazoo: Arc<Kazoo>) -> Contestant {
    Contestant::new(name, move |lock| {
        let kazoo = Arc::clone(&kazoo);
        async move {
            kazoo.does(format!("take {lock}")).await;
            kazoo.does(format!("give {lock}")).await;
        }
    })
}

/// The simplest possible lock with a queue, for two.
async fn by_hand(client: &Client) -> String {
    let path = directory(client, "by hand", "a").await;
    let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    let (_, number) = client.create(&format!("{path}/n-"), b"me", &options).await.unwrap();
    let (own, nodes) = (format!("n-{number}"), client.list_children(&path).await.unwrap());
    if let Some(other) = nodes.iter().find(|node| **node < own)
        && let Ok((_, end)) = client.list_and_watch_children(&format!("{path}/{other}")).await
    {
        end.changed().await;
    }
    format!("{path}/{own}")
}

async fn hand_overs([one, other]: [&[String]; 2]) {
    let clients = [connect(one).await, connect(other).await];
    let plain = Sides {
        name: "delete the node that the next one watches",
        take: async |side: usize| (side, by_hand(&clients[side]).await),
        give: async |(side, node): (usize, String)| clients[side].delete(&node, None).await.unwrap(),
    };
    let clients = [own_thread(one).await, own_thread(other).await];
    let ours = Sides {
        name: "two clients",
        take: async |side: usize| clients[side].lock("a").ttl(TTL).acquire().await.unwrap(),
        give: async |guard: LockGuard| _ = guard.release().await.unwrap(),
    };
    let clients = [connect(one).await, connect(other).await];
    let recipe = Sides {
        name: "zookeeper-client's recipe",
        take: async |side: usize| by_recipe(&clients[side], "a").await,
        give: async |held: OwnedLockClient| drop(held),
    };
    let both = [Kazoo::start(one), Kazoo::start(other)];
    let kazoos = Sides {
        name: "kazoo's Lock",
        take: async |side: usize| {
            both[side].does("take a".to_owned()).await;
            side
        },
        give: async |side: usize| both[side].does("give a".to_owned()).await,
    };
    hand_over(&[&plain, &ours, &recipe, &kazoos], HOLDS).await;
}
