//! The throughput of each backend, alone and with a client: `cargo bench -p lock-lab --bench throughput`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "hand-offs are not measured here")]
mod cycles;
mod entry;

use std::time::Duration;

use lock_core::{LockClient, LockClientBuilder, MemoryBackend};
use lock_etcd::{EtcdBackend, EtcdConfig};
use lock_file::{FileBackend, FileConfig};
use lock_lab::{Server, etcd, redis, zookeeper};
use lock_redis::{RedisBackend, RedisConfig};
use lock_redlock::{Redis, RedlockBackend};
use lock_zookeeper::{ZooKeeperBackend, ZooKeeperConfig};
use tokio::runtime::{Handle, Runtime};

use crate::cycles::{Contestant, TTL, compare};

const TURNS: (usize, Duration) = (11, Duration::from_millis(150));

fn main() {
    entry::run(|| Runtime::new().unwrap().block_on(every_backend()));
}

async fn every_backend() {
    let server = Server::start(redis).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let others = Server::start_together(|[a, b]: [_; 2]| [a, b].map(redis)).await.unwrap();
    let [cluster] = Server::start_together(|[client, peer]| etcd([client], [peer])).await.unwrap();
    let [ensemble] = Server::start_together(|[a, b, c]| zookeeper([a], [b], [c])).await.unwrap();
    let host_and_port = |server: &Server| (server.address().ip().to_string(), server.address().port());
    let of = |name, backend: &dyn Fn() -> LockClientBuilder| {
        let own_thread = Contestant::of_client("client on a dedicated thread", backend().build());
        let callers =
            Contestant::of_client("client on the caller's runtime", backend().on_runtime(Handle::current()).build());
        [Contestant::of_backend(name, backend().into_backend()), own_thread, callers]
    };
    let memory = of("memory", &|| LockClient::builder(MemoryBackend::new()));
    let file = of("file", &|| LockClient::builder(FileBackend::new(FileConfig::new(directory.path()))));
    let redis = of("redis", &|| LockClient::builder(open(&server)));
    let redlock = of("redlock, three servers", &|| {
        let servers = [&server, &others[0], &others[1]].map(host_and_port);
        let servers = servers.map(|(host, port)| Redis::new(RedisConfig::new(host, port)));
        // A new server has no vote for as long as the longest ttl, and by their turn they are older than that.
        LockClient::builder(RedlockBackend::over(servers, TTL))
    });
    let etcd =
        of("etcd, one server", &|| LockClient::builder(EtcdBackend::new(EtcdConfig::new([host_and_port(&cluster)]))));
    let zookeeper = of("zookeeper, one server", &|| {
        LockClient::builder(ZooKeeperBackend::new(ZooKeeperConfig::new([host_and_port(&ensemble)])))
    });
    for contestants in [memory, file, redis, redlock, etcd, zookeeper] {
        println!();
        compare(&contestants, 0, TURNS).await;
    }
}

fn open(server: &Server) -> RedisBackend {
    RedisBackend::new(RedisConfig::new(server.address().ip().to_string(), server.address().port()))
}
