//! The cost of many held locks, with and without a pause of the server:
//! `cargo bench -p lock-lab --bench held [BACKEND [LOCKS]]`. It fails if a lock is lost, or is not released.
//!
//! Each run has a new server, and a new process with one default client.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

#[expect(dead_code, reason = "only the table and the CPU time are used")]
mod cycles;
mod entry;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use futures_util::{StreamExt, stream};
use lock_config::LockConfig;
use lock_core::{Clock, LockGuard};
use lock_matrix::{Deployment, Kind, Options};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cycles::{cpu_time, heads_of};

/// The backend, the number of locks, and their TTL in seconds. One etcd server on two CPUs cannot extend 100,000 locks
/// with the default TTL.
const CASES: [(Kind, u32, u64); 6] = [
    (Kind::Redis, 10_000, 30),
    (Kind::Redis, 100_000, 30),
    (Kind::Postgres, 10_000, 30),
    (Kind::Postgres, 100_000, 30),
    (Kind::Etcd, 10_000, 30),
    (Kind::Etcd, 100_000, 300),
];

const CONCURRENT_ACQUIRES: usize = 256;

/// The rate at which a client starts the watches of its held locks. The measurement begins when all have started.
const WATCHES_PER_SECOND: u32 = 2000;

const PAUSE: Duration = Duration::from_millis(2500);

/// How long the CPU time is measured, from the start of the pause if there is one.
const WINDOW: Duration = Duration::from_secs(12);

/// What a worker prints when its measurement begins.
const READY: &str = "ready";

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let runtime = Runtime::new().unwrap();
    let mut arguments = Vec::from_iter(env::args().skip(1));
    if let [flag, case, url] = &arguments[..]
        && flag == entry::WORKER
    {
        return runtime.block_on(hold(CASES[case.parse::<usize>().unwrap()], url));
    }
    arguments.retain(|argument| !argument.starts_with('-'));
    let heads = ["locks", "TTL", "pause", "acquire", "CPU", "memory per lock", "peak", "lost", "close"];
    println!("{}", heads_of("backend", heads.map(str::to_owned)));
    for (case, (backend, locks, ttl)) in CASES.into_iter().enumerate() {
        if [backend.scheme(), locks.to_string()].starts_with(&arguments) {
            for pause in [Duration::ZERO, PAUSE] {
                let columns = runtime.block_on(run(case, pause));
                println!("| {} | {locks} | {ttl} s | {} s {columns}", backend.scheme(), pause.as_secs_f64());
            }
        }
    }
}

/// Returns the columns that the worker has measured.
async fn run(case: usize, pause: Duration) -> String {
    let kind = CASES[case].0;
    let settings: &[&str] = if kind == Kind::Etcd { &["--unsafe-no-fsync=false"] } else { &[] };
    let service = Deployment::start_with(kind, Options { settings, ..Options::default() }).await.unwrap();
    let server = &service.servers()[0];
    let mut worker = Command::new(env::current_exe().unwrap());
    worker.args([entry::WORKER, &case.to_string(), &service.url()]);
    let mut worker = worker.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(worker.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().as_deref(), Some(READY));
    if !pause.is_zero() {
        server.stop().unwrap();
        sleep(pause).await;
        server.continue_().unwrap();
    }
    let columns = lines.collect::<String>();
    assert!(worker.wait().unwrap().success(), "{columns}");
    columns
}

async fn hold((_, locks, ttl): (Kind, u32, u64), url: &str) {
    let client = LockConfig::from(url).builder().unwrap().ttl(Duration::from_secs(ttl)).build();
    client.lock("connect").run(|_| async {}).await.unwrap();
    let clock = Clock::system();
    let baseline = memory("VmRSS");
    let per_lock = |field| (memory(field) - baseline) / f64::from(locks) / 1000.0;

    let started = clock.now();
    let acquires = stream::iter(0..locks).map(|number| client.lock(format!("orders/{number}")).acquire());
    let guards: Vec<LockGuard> = acquires.buffer_unordered(CONCURRENT_ACQUIRES).map(Result::unwrap).collect().await;
    let acquire = clock.now().since(started).as_secs_f64();
    clock.sleep_until(started + Duration::from_secs(u64::from(locks / WATCHES_PER_SECOND))).await;
    sleep(Duration::from_secs(5)).await;

    println!("{READY}");
    let before = cpu_time();
    sleep(WINDOW).await;
    let cpu = cpu_time().saturating_sub(before).div_duration_f64(WINDOW) * 100.0;
    let (resident, peak) = (per_lock("VmRSS"), per_lock("VmHWM"));

    // The service confirms that each lock is still held, which the lease alone does not show.
    let checks = stream::iter(&guards).map(|guard| guard.extend(guard.ttl())).buffer_unordered(CONCURRENT_ACQUIRES);
    let lost = checks.fold(0, async |lost, check| lost + usize::from(check.is_err())).await;

    let started = clock.now();
    let unreleased = client.close(Duration::from_secs(300)).await.len();
    let close = clock.now().since(started).as_secs_f64();
    println!("| {acquire:.2} s | {cpu:.1} % | {resident:.1} KB | {peak:.1} KB | {lost} | {close:.2} s |");
    assert_eq!((lost, unreleased), (0, 0), "the lost and the unreleased locks");
}

/// Returns a field of `/proc/self/status` in bytes.
fn memory(field: &str) -> f64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.strip_suffix("kB"));
    value.unwrap().trim().parse::<f64>().unwrap() * 1024.0
}
