//! Tests of the command line: interruption and error messages.
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use lock_lab::soon;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::sleep;

const PROGRAM: &str = env!("CARGO_BIN_EXE_lock-compare");

/// Counts the processes whose working directory is within `directory`.
fn processes_in(directory: &Path) -> usize {
    let processes =
        fs::read_dir("/proc").unwrap().filter_map(|entry| fs::read_link(entry.ok()?.path().join("cwd")).ok());
    processes.filter(|runs_in| runs_in.starts_with(directory)).count()
}

pub(crate) async fn an_interrupted_run_leaves_nothing_behind() {
    // All processes of the run start in this directory, and write their files to it.
    let directory = TempDir::new().unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(["run", "--scenarios", "S4", "--backends", "redis"]).current_dir(directory.path());
    command.env("TMPDIR", directory.path()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut running = command.spawn().unwrap();
    // Wait for lock-compare, the server, the resource and two workers.
    while processes_in(directory.path()) < 5 {
        assert!(running.try_wait().unwrap().is_none(), "lock-compare exited before it was interrupted");
        sleep(Duration::from_millis(10)).await;
    }
    kill_process(Pid::from_child(&running), Signal::INT).unwrap();
    assert_eq!(running.wait().unwrap().code(), Some(130));
    soon(async {
        while processes_in(directory.path()) > 0 {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

pub(crate) async fn a_server_that_is_missing_is_named_with_its_package() {
    let output = Command::new(PROGRAM).args(["run", "--backends", "redis"]).env("PATH", "").output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(stderr.starts_with("skipping redis: ") && stderr.contains("apt-get install redis-server"), "{stderr}");
    assert_eq!(output.status.code(), Some(69));
}

pub(crate) async fn what_is_wrong_in_the_command_line_is_named() {
    let stderr = |args: &[&str]| {
        let output = Command::new(PROGRAM).args(args).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let scenario = stderr(&["run", "--scenarios", "S1,S99"]);
    assert!(scenario.contains("'S99'") && scenario.contains("expected one of S0, S1, S2"), "{scenario}");
    let duration = stderr(&["explore", "--duration", "soon"]);
    assert!(duration.contains("'soon'") && duration.contains("--duration"), "{duration}");
    let backend = stderr(&["run", "--backends", "abacus"]);
    assert!(backend.contains("'abacus'") && backend.contains("expected one of file, redis"), "{backend}");
}
