//! The throughput of each backend, alone and with a client: `cargo bench -p lock-lab --bench throughput`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "hand-offs are not measured here")]
mod cycles;
mod entry;

use std::time::Duration;

use lock_config::LockConfig;
use lock_matrix::{Deployment, Kind};
use tokio::runtime::{Handle, Runtime};

use crate::cycles::{Contestant, compare};

const TURNS: (usize, Duration) = (11, Duration::from_millis(150));

fn main() {
    entry::run(|| Runtime::new().unwrap().block_on(every_backend()));
}

async fn every_backend() {
    measure("memory", "memory:?private=true").await;
    for &kind in Kind::ALL {
        if let Some(reason) = kind.program().and_then(|program| program.reason_to_skip()) {
            println!("\n{} was not measured: {reason}", kind.scheme());
            continue;
        }
        let deployment = Deployment::start(kind).await;
        if kind == Kind::Redlock {
            // A new server has no vote for as long as the longest TTL.
            tokio::time::sleep(Duration::from_secs(62)).await;
        }
        measure(kind.scheme().leak(), &deployment.url()).await;
    }
}

async fn measure(name: &'static str, url: &str) {
    let backend = || LockConfig::from(url).builder().unwrap();
    let contestants = [
        Contestant::of_backend(name, backend().into_backend()),
        Contestant::of_client("client on a dedicated thread", backend().build()),
        Contestant::of_client("client on the caller's runtime", backend().on_runtime(Handle::current()).build()),
    ];
    println!();
    compare(&contestants, 0, TURNS).await;
}
