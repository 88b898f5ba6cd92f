//! Measures the cost of many held locks. The client runs in a child process, so that the measured CPU time and memory
//! are the client's alone.
use std::env;
use std::process::Stdio;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use lock_config::LockConfig;
use lock_core::LockGuard;
use lock_matrix::{Deployment, Kind, Options};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep, sleep_until};

use super::Settings;
use crate::process::{cpu_time, memory};
use crate::table::{number, print_head, print_row};

/// The option that makes this program the child process.
pub(crate) const WORKER: &str = "hold";

const URL_VARIABLE: &str = "LOCK_BENCH_URL";

const CONCURRENT_CALLS: usize = 256;

/// The rate at which a client starts the watches of its held locks. The measurement begins when all watches have
/// started.
const WATCHES_PER_SECOND: u32 = 2000;

/// How long the CPU time is measured. With the default TTL, each lock is extended once in this time.
const WINDOW: Duration = Duration::from_secs(10);

/// How long a server is paused after the CPU time has been measured.
const PAUSE: Duration = Duration::from_millis(2500);

pub(crate) async fn run(settings: &Settings) {
    print_head(&["backend", "locks", "acquire all", "CPU", "memory per lock", "peak with a pause", "`close`"]);
    for &kind in &settings.backends {
        let locks = match kind {
            Kind::File | Kind::MySql | Kind::Kubernetes | Kind::S3 => 200,
            _ => 10_000,
        };
        let options = Options { round_trip: settings.round_trip, ..Options::default() };
        let deployment = Deployment::start_with(kind, options).await.unwrap();
        let mut command = Command::new(env::current_exe().unwrap());
        command.arg(format!("--{WORKER}={locks}")).env(URL_VARIABLE, deployment.url());
        let mut worker = command.stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(worker.stdout.take().unwrap()).lines();
        let before_pause = lines.next_line().await.unwrap().expect("the worker has failed");
        if let Some(server) = deployment.servers().first() {
            server.stop().unwrap();
            sleep(PAUSE).await;
            server.continue_().unwrap();
        }
        let after_pause = lines.next_line().await.unwrap().expect("the worker has failed");
        print_row(kind, &[locks.to_string(), before_pause, after_pause]);
    }
}

/// Runs in the child process, and holds `locks` locks. It prints one line of table cells before the parent pauses the
/// server, and another line afterwards. Panics if a lock is lost.
pub(crate) async fn run_worker(locks: u32) {
    let client = LockConfig::from(&env::var(URL_VARIABLE).unwrap()).connect().await.unwrap();
    let baseline = memory("VmRSS");
    let per_lock = |field: &str| number(memory(field).saturating_sub(baseline) as f64 / f64::from(locks) / 1000.0);

    let started = Instant::now();
    let acquires = stream::iter(0..locks).map(|number| client.lock(format!("orders/{number}")).acquire());
    let guards: Vec<LockGuard> = acquires.buffer_unordered(CONCURRENT_CALLS).map(Result::unwrap).collect().await;
    let acquire_seconds = started.elapsed().as_secs_f64();
    let all_watches_started = started + Duration::from_secs(u64::from(locks / WATCHES_PER_SECOND));
    sleep_until(all_watches_started).await;
    // Let the client reach a steady state before the measurement.
    sleep(WINDOW / 2).await;

    let before = cpu_time();
    sleep(WINDOW).await;
    let cpu_percent = (cpu_time() - before).div_duration_f64(WINDOW) * 100.0;
    println!("{acquire_seconds:.1} s | {cpu_percent:.1} % | {} KB", per_lock("VmRSS"));
    // The parent pauses the server during this sleep.
    sleep(WINDOW).await;
    let peak = per_lock("VmHWM");

    // Extend each lock, so that the service confirms that it is still held. The client's own view of the lease does not
    // prove that.
    let checks = stream::iter(&guards).map(|guard| guard.extend(guard.ttl())).buffer_unordered(CONCURRENT_CALLS);
    checks.for_each(async |check| check.expect("a lock was lost")).await;

    let started = Instant::now();
    assert_eq!(client.close(Duration::from_secs(300)).await.len(), 0, "locks were not released");
    println!("{peak} KB | {:.1} s", started.elapsed().as_secs_f64());
}
