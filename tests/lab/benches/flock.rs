//! A single run that has nothing to wait for, and many that count under one lock, with lockctl and flock(1) in turns:
//! `cargo bench -p lock-lab --bench flock`.
//!
//! Most of the time goes into starting processes, which takes longer on one machine than on another. So only the ratios
//! mean anything.
#![allow(clippy::unwrap_used, reason = "a benchmark that fails")]

mod entry;

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use lock_core::Clock;
use tempfile::TempDir;

const RUNS: usize = 500;

const TURNS: usize = 5;

/// How often a single run is started.
const STARTS: usize = 500;

fn main() {
    entry::run(benchmark);
}

fn benchmark() {
    let installed = tempfile::tempdir().unwrap();
    install(installed.path());
    let program = installed.path().join("bin/lockctl");
    let lockctl = |directory: &TempDir| lockctl(&program, directory);
    compare_starts(lockctl);
    let mut quotients: Vec<_> = (0..TURNS)
        .map(|_| {
            let (flock, lockctl) = (counts(flock), counts(lockctl));
            let quotient = lockctl.as_secs_f64() / flock.as_secs_f64();
            println!("{RUNS} runs: flock {flock:.2?}, lockctl {lockctl:.2?}, {quotient:.1} times as long");
            quotient
        })
        .collect();
    quotients.sort_by(f64::total_cmp);
    println!("median: {:.1} times as long", quotients[TURNS / 2]);
}

/// Installs lockctl as people do. Built with the tests it would have more in it, and start more slowly.
fn install(root: &Path) {
    let lockctl = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../lock-cli");
    let mut install = Command::new(env!("CARGO"));
    install.args(["install", "--quiet", "--locked", "--path"]).arg(&lockctl).arg("--root").arg(root);
    assert!(install.current_dir(&lockctl).status().unwrap().success());
}

/// flock on a file in this directory, without a command yet.
fn flock(directory: &TempDir) -> Command {
    let mut flock = Command::new("flock");
    flock.arg(directory.path().join("lock"));
    flock
}

/// lockctl with its locks in this directory, without a command yet.
fn lockctl(program: &Path, directory: &TempDir) -> Command {
    let mut lockctl = Command::new(program);
    let url = format!("file:{}", directory.path().join("locks").display());
    lockctl.args(["run", "--url", &url, "count"]);
    lockctl
}

/// Tells how long a run takes whose command does nothing.
fn compare_starts(lockctl: impl Fn(&TempDir) -> Command) {
    let (directory, clock) = (tempfile::tempdir().unwrap(), Clock::system());
    let took = |mut run: Command| {
        // cargo sets it, and every program would look for its libraries there first.
        run.arg("true").env_remove("LD_LIBRARY_PATH");
        let begin = clock.now();
        assert!(run.status().unwrap().success());
        clock.now().since(begin)
    };
    let (mut by_flock, mut by_lockctl): (Vec<_>, Vec<_>) =
        (0..STARTS).map(|_| (took(flock(&directory)), took(lockctl(&directory)))).unzip();
    let [flock, lockctl] = [&mut by_flock, &mut by_lockctl].map(|took| {
        took.sort_unstable();
        took[STARTS / 2]
    });
    let quotient = lockctl.as_secs_f64() / flock.as_secs_f64();
    println!("one run: flock {flock:.2?}, lockctl {lockctl:.2?}, {quotient:.2} times as long");
}

/// How long it takes until all have counted, each under the lock that `command` takes.
fn counts(command: impl Fn(&TempDir) -> Command) -> Duration {
    let (directory, clock) = (tempfile::tempdir().unwrap(), Clock::system());
    let counter = directory.path().join("counter");
    fs::write(&counter, "0\n").unwrap();
    let begin = clock.now();
    let start = |_| -> Child {
        let mut run = command(&directory);
        run.args(["sh", "-c", r#"read -r n <"$0"; echo $((n + 1)) >"$0""#]).arg(&counter);
        run.stderr(Stdio::null()).spawn().unwrap()
    };
    let runs: Vec<_> = (0..RUNS).map(start).collect();
    for mut run in runs {
        assert!(run.wait().unwrap().success());
    }
    let took = clock.now().since(begin);
    assert_eq!(fs::read_to_string(counter).unwrap().trim(), RUNS.to_string());
    took
}
