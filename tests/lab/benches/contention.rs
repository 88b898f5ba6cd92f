//! One contended lock on each backend, beside its peer: `cargo bench -p lock-lab --bench contention [BACKEND]`.
//!
//! The benchmark `redis` has the same for Redis.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod crowd;
#[expect(dead_code, reason = "only the statistics are used")]
mod cycles;
mod ensembles;
mod entry;

use std::fs::File;
use std::time::Duration;

use etcd_client::LockOptions;
use futures_util::future::join_all;
use lock_config::LockConfig;
use lock_core::LockClient;
use lock_file::{FileBackend, FileConfig};
use lock_lab::{Server, redis};
use lock_matrix::Kind;
use lock_redis::RedisConfig;
use lock_redlock::{Redis, RedlockBackend};
use tokio::runtime::Runtime;
use tokio::task::spawn_blocking;
use zookeeper_client::{Acls, CreateMode, LockPrefix};

use crate::crowd::{CLIENTS, Crowd, compare_crowds, hold, rslock_crowd};
use crate::cycles::TTL;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let only = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let runtime = Runtime::new().unwrap();
    for backend in ["file", "redlock", "etcd", "zookeeper"] {
        match backend {
            _ if only.as_ref().is_some_and(|only| only != backend) => {}
            "file" => runtime.block_on(on_files()),
            "redlock" => runtime.block_on(on_redlock()),
            "etcd" => runtime.block_on(on_etcd()),
            _ => runtime.block_on(on_zookeeper()),
        }
    }
}

fn host_and_port(server: &Server) -> (String, u16) {
    (server.address().ip().to_string(), server.address().port())
}

async fn on_files() {
    let directory = tempfile::tempdir().unwrap();
    let ours = Crowd::of_clients(CLIENTS, || LockClient::new(FileBackend::new(FileConfig::new(directory.path()))));
    let peer = Crowd::new("flock(2)", vec![directory.path().join("flock"); CLIENTS], |path| async move {
        let file = File::create(path).unwrap();
        let file = spawn_blocking(|| file.lock().map(|()| file)).await.unwrap().unwrap();
        let granted = hold().await;
        drop(file);
        granted
    });
    compare_crowds("file", &ours, &peer).await;
}

async fn on_redlock() {
    let servers = Server::start_together(|ports: [_; 3]| ports.map(redis)).await.unwrap();
    // A new server has no vote for as long as the longest TTL.
    tokio::time::sleep(TTL).await;
    let ours = Crowd::of_clients(CLIENTS, || {
        let servers = servers.iter().map(host_and_port).map(|(host, port)| Redis::new(RedisConfig::new(host, port)));
        LockClient::new(RedlockBackend::over(servers, TTL))
    });
    compare_crowds("Redlock", &ours, &rslock_crowd(&servers)).await;
}

async fn on_etcd() {
    let service = ensembles::start(Kind::Etcd).await;
    let ours = Crowd::of_clients(CLIENTS, || LockConfig::from(&service.url()).builder().unwrap().build());
    let addresses = Vec::from_iter(service.addresses().iter().map(ToString::to_string));
    let sessions = join_all((0..CLIENTS).map(async |_| {
        let client = etcd_client::Client::connect(&addresses, None).await.unwrap();
        (client.lock_client(), client.lease_client().grant(3600, None).await.unwrap().id())
    }));
    let peer = Crowd::new("the server's lock service", sessions.await, |(mut locks, lease)| async move {
        let held = locks.lock("crowd", Some(LockOptions::new().with_lease(lease))).await.unwrap();
        let granted = hold().await;
        locks.unlock(held.key()).await.unwrap();
        granted
    });
    // Without compaction, each read of a queue gets slower with every claim that has been in it.
    let mut keys = etcd_client::Client::connect(&addresses, None).await.unwrap().kv_client();
    let compact = async {
        loop {
            tokio::time::sleep(Duration::from_secs(4)).await;
            let revision = keys.get("any", None).await.unwrap().header().unwrap().revision();
            // Watches that are being set up need the latest revisions.
            let _ = keys.compact(revision - 200, None).await;
        }
    };
    tokio::select! {
        () = compare_crowds("etcd", &ours, &peer) => {}
        () = compact => {}
    }
}

async fn on_zookeeper() {
    let service = ensembles::start(Kind::ZooKeeper).await;
    let ours = Crowd::of_clients(CLIENTS, || LockConfig::from(&service.url()).builder().unwrap().build());
    let addresses = service.access.hosts();
    let connect = async |_| zookeeper_client::Client::connector().with_session_timeout(TTL).connect(&addresses).await;
    let sessions = join_all((0..CLIENTS).map(connect)).await.into_iter().map(Result::unwrap);
    let peer = Crowd::new("the recipe of zookeeper-client", sessions, |client| async move {
        let options = zookeeper_client::LockOptions::new(Acls::anyone_all())
            .with_ancestor_options(CreateMode::Container.with_acls(Acls::anyone_all()));
        let prefix = LockPrefix::new_curator("/recipe/crowd", "lock-").unwrap();
        let held = client.lock(prefix, b"", options.unwrap()).await.unwrap().into_owned();
        let granted = hold().await;
        drop(held);
        granted
    });
    compare_crowds("ZooKeeper", &ours, &peer).await;
}
