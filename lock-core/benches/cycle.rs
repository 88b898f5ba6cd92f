//! What a lock costs the client, in numbers that nothing else on the machine can raise: `cargo bench -p lock-core --bench cycle`. It needs
//! valgrind, which counts.
//!
//! It fails if a number has grown by more than a tenth over what `docs/performance.md` says.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

use std::process::{Command, exit};
use std::time::Duration;

use lock_core::{LockClient, MemoryBackend};
use tokio::runtime::{Builder, Handle};
use tokio::time::sleep;

const PAGE: &str = include_str!("../../docs/performance.md");

/// Where the client runs.
#[cfg(not(feature = "metrics"))]
const PLACES: [&str; 2] = ["on the caller's runtime", "on a dedicated thread"];
#[cfg(feature = "metrics")]
const PLACES: [&str; 2] = ["with metrics, on the caller's runtime", "with metrics, on a dedicated thread"];

/// The numbers of locks in two runs. Everything else costs the same in both.
const LOCKS: [usize; 2] = [1000, 3000];

fn main() {
    let arguments = std::env::args().skip(1).collect::<Vec<_>>();
    match &arguments[..] {
        [what, place, locks] => run(what == "cycles", place == PLACES[0], locks.parse().unwrap()),
        // Without arguments of cargo's it would run in `cargo test` too.
        _ if arguments.iter().any(|argument| argument == "--bench") => compare(),
        _ => {}
    }
}

fn compare() {
    println!("| a client | instructions | allocations | system calls | bytes for a held lock |");
    println!("| --- | --- | --- | --- | --- |");
    let mut has_grown = false;
    for place in PLACES {
        let row = format!("| {place} |");
        let known = PAGE.lines().find_map(|line| line.strip_prefix(&row)).expect("the page has this row");
        let known = known.split('|').map_while(|cell| cell.trim().parse::<f64>().ok());
        let [few, many] = LOCKS.map(|locks| count(place, locks));
        let cost = few.iter().zip(&many).map(|(few, many)| (many - few) / (LOCKS[1] - LOCKS[0]) as f64);
        let cost = cost.collect::<Vec<_>>();
        println!("{row} {:.0} | {:.0} | {:.0} | {:.0} |", cost[0], cost[1], cost[2], cost[3]);
        assert_eq!(known.clone().count(), cost.len(), "the page has a number for each");
        // Where there are few of something, one more or less by chance is no news.
        has_grown |= cost.iter().zip(known).any(|(cost, known)| *cost > known * 1.1 + 0.5);
    }
    if has_grown {
        eprintln!("a count is over 10 % above docs/performance.md: fix the regression, or justify it there");
        exit(1);
    }
}

/// Returns valgrind on one CPU. There the client's thread does not poll, which would count as work.
fn pinned_valgrind() -> Command {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap();
    let mut command = Command::new("taskset");
    command.args(["--cpu-list", allowed.trim().split([',', '-']).next().unwrap(), "valgrind"]);
    command
}

/// Instructions, allocations and system calls for this many cycles, and the memory for this many held locks.
fn count(place: &str, locks: usize) -> [f64; 4] {
    let callgrind = [
        "--tool=callgrind",
        "--callgrind-out-file=/dev/null",
        "--toggle-collect=*install_recorder",
        "--collect-atstart=yes",
    ];
    let instructions = valgrind("cycles", place, locks, &callgrind);
    let cycles = valgrind("cycles", place, locks, &["--trace-syscalls=yes"]);
    // Each call is in a line of its own, and one that waits in a second one when it is over. Outside of valgrind the kernel is not asked for
    // the time.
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

/// What valgrind says about a run of this program.
fn valgrind(what: &str, place: &str, locks: usize, options: &[&str]) -> String {
    let this = std::env::current_exe().unwrap();
    let ran = pinned_valgrind().args(options).arg(this).args([what, place, &locks.to_string()]).output();
    let ran = ran.expect("valgrind is installed");
    let said = String::from_utf8_lossy(&ran.stderr).into_owned();
    assert!(ran.status.success(), "{said}");
    said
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

/// This many cycles, or this many locks that are held at the end.
fn run(in_cycles: bool, on_callers_runtime: bool, locks: usize) {
    #[cfg(feature = "metrics")]
    install_recorder();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    // In a task, as in most programs.
    runtime
        .block_on(runtime.spawn(async move {
            let client = LockClient::builder(MemoryBackend::new());
            let client = if on_callers_runtime { client.on_runtime(Handle::current()) } else { client }.build();
            if in_cycles {
                let lock = client.lock("orders/4711");
                for _ in 0..locks {
                    lock.acquire().await.unwrap().release().await.unwrap();
                }
            } else {
                let mut held = Vec::with_capacity(LOCKS[1]);
                for number in 0..locks {
                    held.push(client.lock(format!("orders/{number:04}")).acquire().await.unwrap());
                }
                // Until all of them are watched too.
                sleep(Duration::from_secs(1)).await;
                exit(0);
            }
        }))
        .unwrap();
}
