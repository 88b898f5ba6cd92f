//! Semaphores and leader election on each backend: `cargo bench -p lock-lab --bench primitives [BACKEND]`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "only the hand-over and the statistics are used")]
mod cycles;
mod ensembles;
mod entry;
mod services;

use std::env;
use std::future::pending;
use std::time::Duration;

use lock_core::{BootTime, Clock, Leader, LockGuard, Observer, Permit};
use tokio::process::Command;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cycles::{HandOver, Sides, hand_over, heads_of, median};
use crate::services::{Service, TTL, selected};

const PERMITS: [usize; 2] = [4, 100];

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let arguments = Vec::from_iter(env::args().skip(1));
    let runtime = Runtime::new().unwrap();
    match &arguments[..] {
        // A leader that waits to be killed.
        [flag, backend, location] if flag == entry::WORKER => {
            let election = Service { backend: backend.clone(), location: location.clone() }.client().election("leader");
            runtime.block_on(election.campaign(|_| pending::<()>())).unwrap();
        }
        _ => {
            for backend in selected(&["file", "redis", "redlock", "etcd", "zookeeper"]) {
                runtime.block_on(measure(backend));
            }
        }
    }
}

async fn measure(backend: &str) {
    let (service, _servers) = Service::start(backend).await;
    println!("\n## {backend}\n");
    free_permits(&service).await;
    saturated_hand_over(&service).await;
    failover(&service).await;
}

fn millis_since(time: BootTime) -> f64 {
    Clock::system().now().since(time).as_secs_f64() * 1000.0
}

/// Returns the mean duration in ms of the cycles of one task, over 500 ms.
async fn cycle_time(cycle: impl AsyncFn()) -> f64 {
    let started = Clock::system().now();
    let mut cycles = 0.0;
    while millis_since(started) < 500.0 {
        cycle().await;
        cycles += 1.0;
    }
    millis_since(started) / cycles
}

async fn free_permits(service: &Service) {
    let client = service.client();
    let lock = client.lock("free");
    let mut turns = Vec::new();
    for _ in 0..15 {
        let mut turn = vec![cycle_time(async || lock.acquire().await.unwrap().finish().await.unwrap()).await];
        for semaphore in PERMITS.map(|permits| client.semaphore("free", permits)) {
            turn.push(cycle_time(async || semaphore.acquire().await.unwrap().finish().await.unwrap()).await);
        }
        turns.push(turn);
    }
    // The first turns were a warm-up.
    let turns = &turns[4..];
    let ratios = [1, 2].map(|index| median(turns.iter().map(|turn| turn[index] / turn[0])));
    println!("{}", heads_of("lock cycle", PERMITS.map(|permits| format!("free permit of {permits}, in lock cycles"))));
    println!("| {:.3} ms | {:.2} | {:.2} |", median(turns.iter().map(|turn| turn[0])), ratios[0], ratios[1]);
}

/// Two clients pass on the last permit, while a third holds all others.
async fn saturated_hand_over(service: &Service) {
    let clients = &[service.client(), service.client()];
    let bystander = service.client();
    let mut others = Vec::new();
    for permits in PERMITS {
        for _ in 1..permits {
            others.push(bystander.semaphore(format!("full {permits}"), permits).await.unwrap());
        }
    }
    let semaphore = |name, permits: usize| Sides {
        name,
        take: async move |side: usize| clients[side].semaphore(format!("full {permits}"), permits).await.unwrap(),
        give: async |permit: Permit| permit.finish().await.unwrap(),
    };
    let lock = Sides {
        name: "a lock",
        take: async |side: usize| clients[side].lock("full").await.unwrap(),
        give: async |guard: LockGuard| guard.finish().await.unwrap(),
    };
    let sides: [&dyn HandOver; 3] = [&lock, &semaphore("4 permits", 4), &semaphore("100 permits", 100)];
    hand_over(&sides, [(Duration::from_millis(10), 101), (Duration::from_millis(700), 15)]).await;
    bystander.close(TTL).await;
}

async fn next_leader(observer: &mut Observer) {
    while !matches!(observer.next().await.unwrap(), Leader::Is(_)) {}
}

/// Returns the time in ms from `depose` until the successor works, and until an observer reports it.
async fn succession(service: &Service, depose: impl FnOnce()) -> [f64; 2] {
    let mut observer = service.client().lock("leader").observe();
    next_leader(&mut observer).await;
    let observe = async move {
        next_leader(&mut observer).await;
        Clock::system().now()
    };
    let mut observed = Some(tokio::spawn(observe));
    let campaign = service.client().election("leader").campaign(move |_| {
        let observed = observed.take().expect("the successor has one term");
        async { [Clock::system().now(), observed.await.unwrap()] }
    });
    let campaign = tokio::spawn(campaign);
    // Any phase of the leader's extensions is equally likely.
    sleep(Duration::from_millis(500) + TTL.mul_f64(fastrand::f64() / 3.0)).await;
    let deposed = Clock::system().now();
    depose();
    campaign.await.unwrap().unwrap().unwrap().map(|time| time.since(deposed).as_secs_f64() * 1000.0)
}

async fn failover(service: &Service) {
    let (mut resignations, mut crashes) = (Vec::new(), Vec::new());
    for _ in 0..7 {
        let election = service.client().election("leader");
        tokio::spawn(election.campaign(|_| pending::<()>()));
        resignations.push(succession(service, || election.resign()).await);

        let mut command = Command::new(env::current_exe().unwrap());
        let mut leader =
            command.args([entry::WORKER, &service.backend, &service.location]).kill_on_drop(true).spawn().unwrap();
        crashes.push(succession(service, || leader.start_kill().unwrap()).await);
    }
    let heads = ["until the successor works", "until an observer reports it"].map(str::to_owned);
    println!("\n{}", heads_of(&format!("median failover with a TTL of {TTL:?}"), heads));
    for (name, times) in [("resignation", resignations), ("SIGKILL", crashes)] {
        let [elected, observed] = [0, 1].map(|index| median(times.iter().map(|times| times[index])));
        println!("| {name} | {elected:.1} ms | {observed:.1} ms |");
    }
}
