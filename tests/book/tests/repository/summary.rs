//! `scripts/test-summary` reports a pass only for tests that have run.
use std::fs;
use std::process::Command;

use crate::project;

const PASSED: &str = "test result: ok. 229 passed; 0 failed; 13 ignored; 0 measured; 0 filtered out\n";
const EMPTY: &str = "test result: ok. 0 passed; 0 failed; 242 ignored; 0 measured; 0 filtered out\n";
const SUCCESS: &str = "exit status 0\n";

/// Checks the line for a log with these parts, and the exit status if another backend has passed.
#[track_caller]
fn assert_summary(log: &[&str], line: &str, status: i32) {
    let target = tempfile::tempdir().unwrap();
    let logs = target.path().join("test-logs");
    fs::create_dir(&logs).unwrap();
    fs::write(logs.join("file.log"), [PASSED, SUCCESS].concat()).unwrap();
    if !log.is_empty() {
        fs::write(logs.join("redis.log"), log.concat()).unwrap();
    }
    let mut summary = Command::new(project("scripts/test-summary"));
    let output = summary.args(["redis", "file"]).env("CARGO_TARGET_DIR", target.path()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(&format!("\nredis       {line}")), "{output:?}");
    assert_eq!(output.status.code(), Some(status), "{output:?}");
}

#[test]
fn a_retry_is_not_shown_as_a_plain_pass() {
    assert_summary(&[PASSED, SUCCESS], "passed   229 passed, 13 skipped\n", 0);
    let retried = "Retried 2 cases, which --strict would fail:\n";
    assert_summary(&[PASSED, retried, SUCCESS], "retried  229 passed, 2 of them after a retry", 0);
}

#[test]
fn a_missing_server_is_not_run_and_has_its_remedy() {
    let skipped = "test a ... ignored (redis is not available: apt-get install redis-server)\n";
    assert_summary(&[skipped, EMPTY, SUCCESS], "NOT RUN  apt-get install redis-server\n", 69);
    assert_summary(&[skipped, PASSED, SUCCESS], "NOT RUN", 69);
    assert_summary(&[], "NOT RUN", 69);
}

#[test]
fn a_program_that_crashes_is_interrupted_or_tests_nothing_has_failed() {
    assert_summary(&[PASSED, "exit status 139\n"], "FAILED", 1);
    assert_summary(&[PASSED], "FAILED", 1);
    assert_summary(&[EMPTY, SUCCESS], "FAILED", 1);
}
