//! `lock-compare explore`, for one round on Redis.
use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::flawed_clients::{FLAW_OF_REDIS, OWN_TOKENS};

const PROGRAM: &str = env!("CARGO_BIN_EXE_lock-compare");

/// Returns the exit status, and what was saved in `results.json`.
async fn explore(mut program: Command, directory: &TempDir, arguments: &str) -> (Option<i32>, Value) {
    program.args("explore --backends redis --duration 1s --json results.json".split(' ')).args(arguments.split(' '));
    let output = program.current_dir(directory).kill_on_drop(true).output().await.unwrap();
    let saved = fs::read(directory.path().join("results.json")).unwrap_or_else(|_| panic!("{output:?}"));
    let results = serde_json::from_slice::<Value>(&saved).unwrap()["explorations"][0].take();
    assert_eq!(results["errors"], Value::Null);
    (output.status.code(), results)
}

fn find<'a>(results: &'a Value, kind: &str, cause: Value) -> &'a Value {
    let discoveries = results["discoveries"].as_array().unwrap();
    let found = discoveries.iter().find(|discovery| discovery["kind"] == kind && discovery["cause"] == cause);
    found.unwrap_or_else(|| panic!("no {kind} with the cause {cause}: {results}"))
}

pub(crate) async fn two_holders_on_redis_are_found_reduced_and_judged_a_trade_off() {
    let directory = TempDir::new().unwrap();
    let (status, results) = explore(Command::new(PROGRAM), &directory, "--seed 1 --events .").await;
    assert_eq!(status, Some(0), "{results}");
    assert!(results["faults"].as_u64() > Some(3), "{results}");
    let found = find(&results, "two_holders", json!("clock_forward"));
    assert_eq!(found["reduction"], "complete");
    assert_eq!(found["faults"], json!(["at 600.0ms: server 1 has its clock set forward by 4 s"]));

    let log = fs::read_to_string(directory.path().join("redis-1.jsonl")).unwrap();
    for used in ["short/", "long/", "asks_shared", "permits", "set/", "\"job\"", "reads_and_writes"] {
        assert!(log.contains(used), "no grant for {used}");
    }

    let mut report = Command::new(PROGRAM);
    report.args(["report", "results.json", "--out", "report.html"]).current_dir(&directory);
    assert!(report.status().await.unwrap().success());
    assert!(fs::read_to_string(directory.path().join("report.html")).unwrap().contains("still holds it"));
}

pub(crate) async fn a_flaw_inside_the_assumptions_fails_the_exploration() {
    let mut flawed = Command::new(std::env::current_exe().unwrap());
    flawed.env(FLAW_OF_REDIS, OWN_TOKENS);
    let (status, results) = explore(flawed, &TempDir::new().unwrap(), "--seed 1 --reduce-for 0").await;
    assert_eq!(status, Some(1), "{results}");
    find(&results, "bad_token", Value::Null);
}
