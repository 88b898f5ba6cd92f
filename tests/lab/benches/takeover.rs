//! The cost of `takeover_delay` in a cycle: `cargo bench -p lock-lab --bench takeover`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "only the comparison is used")]
mod cycles;
mod ensembles;
mod entry;

use std::net::SocketAddr;
use std::time::Duration;

use lock_config::LockConfig;
use lock_lab::{Direction, Flow, Relay};
use lock_matrix::Kind;
use tokio::runtime::Runtime;

use crate::cycles::{Contestant, TTL, compare};

const ROUND_TRIP: Duration = Duration::from_millis(10);

fn main() {
    entry::run(|| Runtime::new().unwrap().block_on(benchmark()));
}

async fn benchmark() {
    for kind in [Kind::Redis, Kind::Etcd, Kind::Postgres] {
        let service = ensembles::start(kind).await;
        println!("\n{} on loopback\n", kind.scheme());
        measure(&service.url()).await;

        let mut relays = Vec::new();
        for server in service.addresses() {
            relays.push(delaying_relay(server).await);
        }
        let mut addresses = relays.iter().map(Relay::address);
        println!("\n{} with a round trip of {ROUND_TRIP:?}\n", kind.scheme());
        measure(&service.url_via("", |_| addresses.next().unwrap())).await;
    }
}

async fn delaying_relay(server: SocketAddr) -> Relay {
    let relay = Relay::to(server).await.unwrap();
    relay.set(Direction::ToClient, Flow::Delay(ROUND_TRIP));
    relay
}

/// The ratio of the throughput without the delay is how many times as long a cycle takes with it.
async fn measure(url: &str) {
    let builder = || LockConfig::from(url).builder().unwrap();
    let contestants = [
        Contestant::of_client("default", builder().build()),
        Contestant::of_client("takeover_delay", builder().takeover_delay(TTL).unwrap().build()),
    ];
    compare(&contestants, 1, (5, Duration::from_millis(500))).await;
}
