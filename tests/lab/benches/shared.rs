//! Shared locks on each backend: `cargo bench -p lock-lab --bench shared [BACKEND]`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "only the statistics are used")]
mod cycles;
mod ensembles;
mod entry;
mod services;

use std::time::Duration;

use lock_core::{Clock, Lock};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cycles::{heads_of, median};
use crate::services::{Service, TTL, selected};

const TURN: Duration = Duration::from_millis(200);

/// How many other readers hold the lock, in the measurement of a crowded lock.
const CROWDS: [usize; 2] = [100, 1000];

/// How long each reader of a stream holds the lock.
const HOLD: Duration = Duration::from_millis(50);

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let runtime = Runtime::new().unwrap();
    for backend in selected(&["memory", "file", "redis", "redlock", "etcd", "zookeeper"]) {
        runtime.block_on(async {
            let (service, _servers) = Service::start(backend).await;
            println!("\n## {backend}\n");
            cycles(&service).await;
            // The clients of the memory backend share no locks here.
            if backend != "memory" {
                writer_under_stream(&service).await;
            }
        });
    }
}

/// Returns the cycles per second of this many tasks, in one turn.
async fn rate(lock: &Lock, tasks: usize) -> f64 {
    let started = Clock::system().now();
    let task = |lock: Lock| async move {
        let mut cycles = 0.0;
        while Clock::system().now() < started + TURN {
            lock.acquire().await.unwrap().finish().await.unwrap();
            cycles += 1.0;
        }
        cycles
    };
    let cycles: f64 = JoinSet::from_iter((0..tasks).map(|_| task(lock.clone()))).join_all().await.into_iter().sum();
    cycles / Clock::system().now().since(started).as_secs_f64()
}

async fn cycles(service: &Service) {
    let client = service.client();
    let crowded = CROWDS.map(|count| client.lock(format!("crowd of {count}")).shared());
    let mut others = Vec::new();
    for (lock, count) in crowded.iter().zip(CROWDS) {
        // With a long TTL, their extensions hardly disturb the measurement.
        let lock = lock.clone().ttl(Duration::from_secs(3600).min(client.capabilities().ttl_max));
        others.extend(JoinSet::from_iter((0..count).map(|_| lock.acquire())).join_all().await);
    }
    assert!(others.iter().all(Result::is_ok));
    let mut turns = Vec::new();
    for number in 0..51 {
        // On etcd, a name gets slower with each cycle until the next compaction.
        let [exclusive, shared] = ["exclusive", "shared"].map(|name| client.lock(format!("{name} {number}")));
        let shared = shared.shared();
        let mut turn = Vec::new();
        for (lock, tasks) in [(&exclusive, 1), (&shared, 1), (&shared, 16), (&crowded[0], 1), (&crowded[1], 1)] {
            turn.push(rate(lock, tasks).await);
        }
        turns.push(turn);
    }
    // The first turns were a warm-up.
    let turns = &turns[10..];
    let heads = ["shared", "shared, 16 tasks"].map(str::to_owned);
    let crowds = CROWDS.map(|count| format!("beside {count} readers"));
    println!("{}", heads_of("exclusive cycles/s", heads.into_iter().chain(crowds)));
    let ratios = (1..5).map(|index| format!(" {:.2} |", median(turns.iter().map(|turn| turn[index] / turn[0]))));
    println!("| {:.0} |{}", median(turns.iter().map(|turn| turn[0])), String::from_iter(ratios));
    client.close(TTL).await;
}

/// Eight staggered readers on four clients keep the lock held, while a writer acquires it again and again.
async fn writer_under_stream(service: &Service) {
    let clients = [(); 4].map(|()| service.client());
    let mut readers = JoinSet::new();
    for (number, client) in (0..8).zip(clients.iter().cycle()) {
        let lock = client.lock("stream").shared();
        readers.spawn(async move {
            // A writer aligns the readers, and the different holds spread them out again.
            while lock.run(|_| sleep(HOLD - HOLD * number / 16)).await.is_ok() {}
        });
    }
    let writer = service.client().lock("stream");
    let mut waits = Vec::new();
    for _ in 0..41 {
        sleep(HOLD.mul_f64(4.0 + fastrand::f64())).await;
        let started = Clock::system().now();
        let guard = writer.acquire().await.unwrap();
        waits.push(Clock::system().now().since(started).as_secs_f64() * 1000.0);
        guard.finish().await.unwrap();
    }
    let longest = waits.iter().copied().fold(0.0, f64::max);
    println!("\n{}", heads_of("a reader's longest hold", ["a writer's median wait", "longest"].map(str::to_owned)));
    println!("| {HOLD:?} | {:.0} ms | {longest:.0} ms |", median(waits.into_iter()));
}
