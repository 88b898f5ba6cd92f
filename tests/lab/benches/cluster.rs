//! The cost of routing by slot: `cargo bench -p lock-lab --bench cluster`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "this benchmark measures no hand-off")]
mod cycles;
mod entry;

use std::time::Duration;

use lock_core::LockClient;
use lock_lab::{RedisCluster, Server, redis, soon};
use lock_redis::{RedisBackend, RedisConfig};
use tokio::runtime::Runtime;

use crate::cycles::{Contestant, compare};

const TURNS: (usize, Duration) = (61, Duration::from_millis(150));

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    Runtime::new().unwrap().block_on(async {
        let single = Server::start(redis).await.unwrap();
        let shard = soon(RedisCluster::start(1, 0, |setup, _| setup)).await.unwrap();
        let contestants = [
            client("one server", &format!("redis://{}", single.address())),
            client("a cluster of one shard", &shard.url()),
            // With a hash tag, the single-server backend can use the same node. This separates the client's cost from
            // that of the server's cluster mode.
            client("that node as one server", &format!("redis://{}?prefix={{a}}:", shard.servers()[0].address())),
        ];
        compare(&contestants, 0, TURNS).await;
    });
}

fn client(name: &'static str, url: &str) -> Contestant {
    let locks = LockClient::new(RedisBackend::new(RedisConfig::from_url(&url.parse().unwrap()).unwrap()));
    Contestant::new(name, move |lock| {
        let lock = locks.lock(&*lock);
        async move { _ = lock.acquire().await.unwrap().release().await.unwrap() }
    })
}
