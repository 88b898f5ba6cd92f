//! Measures what a lock costs the client, in counts that do not depend on the machine's load. It needs valgrind:
//! `cargo bench -p lock-core --bench cycle`.
//!
//! It fails if a count is more than 10 % above the one in `docs/backends/performance.md`.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

use std::process::{Command, exit};
use std::time::Duration;

use lock_core::{LockClient, MemoryBackend};
use tokio::runtime::{Builder, Handle};
use tokio::time::sleep;

const PAGE: &str = include_str!("../../docs/backends/performance.md");

/// The labels of the rows in `PAGE`, which say where the client runs.
const PLACES: [&str; 2] = [CALLERS_RUNTIME, DEDICATED_THREAD];
const CALLERS_RUNTIME: &str =
    if cfg!(feature = "metrics") { "with metrics, on the caller's runtime" } else { "on the caller's runtime" };
const DEDICATED_THREAD: &str =
    if cfg!(feature = "metrics") { "with metrics, on a dedicated thread" } else { "on a dedicated thread" };

// The numbers of locks in two runs. Everything else costs the same in both, so their difference is the locks' cost.
const FEW_LOCKS: usize = 1000;
const MANY_LOCKS: usize = 3000;

fn main() {
    let arguments = std::env::args().skip(1).collect::<Vec<_>>();
    if let [workload, place, locks] = &arguments[..] {
        // This is a child process under valgrind.
        run(workload == "cycles", place == CALLERS_RUNTIME, locks.parse().unwrap());
    } else if arguments.iter().any(|argument| argument == "--bench") {
        // `cargo test` also runs this program, but without `--bench`.
        compare();
    }
}

fn compare() {
    println!("| a client | instructions | allocations | system calls | bytes for a held lock |");
    println!("| --- | --- | --- | --- | --- |");
    let mut has_grown = false;
    for place in PLACES {
        let row = format!("| {place} |");
        let cells = PAGE.lines().find_map(|line| line.strip_prefix(&row)).expect("the page has this row");
        let documented = Vec::from_iter(cells.split('|').map_while(|cell| cell.trim().parse::<f64>().ok()));
        let costs = costs_per_lock(place);
        let [instructions, allocations, system_calls, bytes] = costs;
        println!("{row} {instructions:.0} | {allocations:.0} | {system_calls:.0} | {bytes:.0} |");
        assert_eq!(documented.len(), costs.len(), "the page has a number for each");
        // The 0.5 allows for rounding and noise in small counts.
        has_grown |= costs.iter().zip(documented).any(|(cost, documented)| *cost > documented * 1.1 + 0.5);
    }
    if has_grown {
        eprintln!("a count is over 10 % above docs/backends/performance.md: fix the regression, or justify it there");
        exit(1);
    }
}

/// Returns the results of [`count`] for a single lock.
fn costs_per_lock(place: &str) -> [f64; 4] {
    let few = count(place, FEW_LOCKS);
    let many = count(place, MANY_LOCKS);
    std::array::from_fn(|column| (many[column] - few[column]) / (MANY_LOCKS - FEW_LOCKS) as f64)
}

/// Returns valgrind on one CPU. There the client's thread does not poll, which would count as work.
fn pinned_valgrind() -> Command {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap();
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", allowed.trim().split([',', '-']).next().unwrap(), "valgrind"]);
    command
}

/// Returns the instructions, allocations and system calls for this many cycles, and the bytes for this many held locks.
fn count(place: &str, locks: usize) -> [f64; 4] {
    let callgrind = [
        "--tool=callgrind",
        "--callgrind-out-file=/dev/null",
        "--toggle-collect=*install_recorder",
        "--collect-atstart=yes",
    ];
    let instructions = valgrind("cycles", place, locks, &callgrind);
    let cycles = valgrind("cycles", place, locks, &["--trace-syscalls=yes"]);
    // Each system call has one line, and a blocking one a second line when it returns. Reading the clock is a system
    // call only under valgrind.
    let calls = cycles.lines().filter(|line| line.starts_with("SYSCALL[") && !line.contains("... [async] -->"));
    let calls = calls.filter(|line| !line.contains("sys_clock_gettime")).count();
    let holds = valgrind("holds", place, locks, &[]);
    [
        number_after(&instructions, "Collected :"),
        number_after(&cycles, "total heap usage:"),
        calls as f64,
        number_after(&holds, "in use at exit:"),
    ]
}

/// Runs this program under valgrind, and returns the report.
fn valgrind(workload: &str, place: &str, locks: usize, options: &[&str]) -> String {
    let this = std::env::current_exe().unwrap();
    let output = pinned_valgrind().args(options).arg(this).args([workload, place, &locks.to_string()]).output();
    let output = output.expect("valgrind is installed");
    let report = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{report}");
    report
}

fn number_after(text: &str, words: &str) -> f64 {
    let (_, text) = text.split_once(words).unwrap_or_else(|| panic!("no {words:?} in {text}"));
    let digits = text.trim_start().chars().take_while(|c| c.is_ascii_digit() || *c == ',');
    digits.filter(char::is_ascii_digit).collect::<String>().parse().unwrap()
}

/// Its instructions are not counted, since it calibrates a clock for a varying time.
#[cfg(feature = "metrics")]
#[inline(never)]
fn install_recorder() {
    metrics::set_global_recorder(metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder()).unwrap();
}

/// Runs this many acquire-release cycles if `in_cycles`. Otherwise, exits while holding this many locks.
fn run(in_cycles: bool, on_callers_runtime: bool, locks: usize) {
    #[cfg(feature = "metrics")]
    install_recorder();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    // In a task, as in most programs.
    let task = runtime.spawn(async move {
        let builder = LockClient::builder(MemoryBackend::new());
        let builder = if on_callers_runtime { builder.on_runtime(Handle::current()) } else { builder };
        let client = builder.build();
        if in_cycles {
            let lock = client.lock("orders/4711");
            for _ in 0..locks {
                lock.acquire().await.unwrap().release().await.unwrap();
            }
        } else {
            let mut held = Vec::with_capacity(MANY_LOCKS);
            for number in 0..locks {
                held.push(client.lock(format!("orders/{number:04}")).acquire().await.unwrap());
            }
            // Wait until all of them are watched, too.
            sleep(Duration::from_secs(1)).await;
            exit(0);
        }
    });
    runtime.block_on(task).unwrap();
}
