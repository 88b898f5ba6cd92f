//! The cost of confirming each grant on a replica: `cargo bench -p lock-lab --bench replicas`.
//!
//! Both clients use the same primary, so both pay for its replication.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "this benchmark measures no hand-off")]
mod cycles;
mod entry;

use std::time::Duration;

use lock_core::LockClient;
use lock_lab::{SentinelGroup, soon};
use lock_redis::{RedisBackend, RedisConfig};
use tokio::runtime::Runtime;

use crate::cycles::{Contestant, compare};

const TURNS: (usize, Duration) = (31, Duration::from_millis(150));

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    Runtime::new().unwrap().block_on(async {
        let group = soon(SentinelGroup::start(Duration::from_secs(600), |setup, _| setup)).await.unwrap();
        let contestants = [
            client("without Sentinel", &format!("redis://{}", group.servers()[0].address())),
            client("with Sentinel", &group.url()),
            client("replicas=1", &format!("{}?replicas=1", group.url())),
            client("replicas=2", &format!("{}?replicas=2", group.url())),
        ];
        compare(&contestants, 1, TURNS).await;
    });
}

fn client(name: &'static str, url: &str) -> Contestant {
    let locks = LockClient::new(RedisBackend::new(RedisConfig::from_url(&url.parse().unwrap()).unwrap()));
    Contestant::new(name, move |lock| {
        let lock = locks.lock(&*lock);
        async move { _ = lock.acquire().await.unwrap().release().await.unwrap() }
    })
}
