//! One client with 30,000 locks on three servers. Run by `scripts/test --full slow`.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use lock_core::LockClient;
use lock_lab::{Data, Relay, Server, soon, zookeeper};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

const LOCKS: usize = 30_000;

/// Leads to 1500 extensions per second, which three servers and a debug build sustain on two cores.
const TTL: Duration = Duration::from_secs(60);

/// Set to the servers' addresses in the child process that holds the locks.
const HOLDER: &str = "LOCK_TEST_HOLDER";

const READY: &str = "all locks survived the reconnect";

fn client(addresses: impl Iterator<Item = SocketAddr>) -> LockClient {
    let config = ZooKeeperConfig::new(addresses.map(|address| (address.ip().to_string(), address.port())));
    LockClient::builder(ZooKeeperBackend::new(config)).ttl(TTL).build()
}

async fn hold_through_a_reconnect(addresses: &str) {
    let relays = join_all(addresses.split(' ').map(async |to| Relay::to(to.parse().unwrap()).await.unwrap())).await;
    let client = client(relays.iter().map(Relay::address));
    let acquire = async |number| client.lock(format!("orders/{number:06}")).acquire().await.unwrap();
    let guards = stream::iter(0..LOCKS).map(acquire).buffer_unordered(64).collect::<Vec<_>>().await;
    relays.iter().for_each(Relay::reset);
    // Only leases that are extended after the reconnect last this long.
    sleep(TTL).await;
    assert_eq!(guards.iter().filter(|guard| guard.is_held()).count(), LOCKS);
    println!("{READY}");
    // Until the parent kills this process.
    sleep(TTL * 5).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes several minutes"]
async fn the_servers_restart_after_a_holder_of_30_000_locks_is_killed() {
    if let Ok(addresses) = std::env::var(HOLDER) {
        return hold_through_a_reconnect(&addresses).await;
    }
    let servers = Server::start_together(|[a, b, c, u, v, w, x, y, z]| {
        // Without snapshots, a restart has to read the transactions that closed the sessions.
        let lines = "tickTime=2000\nmaxSessionTimeout=100000\nmaxClientCnxns=60\nsnapCount=10000000\n";
        zookeeper([a, b, c], [u, v, w], [x, y, z])
            .map(|setup| setup.with_file("zoo.cfg", lines).with_env("_JAVA_OPTIONS", "-Xmx512m"))
    });
    let servers = servers.await.unwrap();
    let mut holder = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--nocapture"])
        .env(HOLDER, servers.each_ref().map(|server| server.address().to_string()).join(" "))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut output = BufReader::new(holder.stdout.take().unwrap()).lines();
    let ready = async { while !output.next_line().await.unwrap().expect("the holder failed").ends_with(READY) {} };
    timeout(TTL * 8, ready).await.unwrap();

    let observer = client(servers.iter().map(Server::address));
    let bystander = observer.lock("bystander").acquire().await.unwrap();
    assert_eq!(observer.list("orders/").await.unwrap().len(), LOCKS);
    holder.kill().await.unwrap();
    let expired = async {
        while !observer.list("orders/").await.is_ok_and(|held| held.is_empty()) {
            sleep(Duration::from_secs(5)).await;
        }
    };
    timeout(TTL * 4, expired).await.unwrap();
    bystander.extend(TTL).await.unwrap();

    servers.iter().for_each(|server| server.kill().unwrap());
    join_all(servers.iter().map(async |server| server.restart(Data::Kept).await.unwrap())).await;
    for server in &servers {
        let client = client([server.address()].into_iter());
        soon(client.lock("orders/000000").acquire()).await.unwrap().release().await.unwrap();
    }
}
