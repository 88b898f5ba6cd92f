//! Runs the real client and primitives on paused time, against simulated services behind a faulty network. One seed
//! chooses everything, so each run can be repeated. See "Simulation" in `docs/testing.md`.
//!
//! | modules | job |
//! | --- | --- |
//! | `search`, `run` | many seeds, and the phases of one |
//! | `scenario`, `faults`, `plan` | the choices of a seed: services, faults, and each operation |
//! | `host`, `operator`, `workload`, `usage`, `operation` | everything above the client |
//! | `backend`, `network`, `service` | everything below it |
//! | `safety`, `liveness` | the checks |
//! | `world`, `ledger`, `trace` | the shared state of a run, what is true in it, and its events |
//!
//! A run is repeatable only if the core's order of events is. So the core uses only `biased` `select!`s, never acts in
//! the order of a hash map or of owner IDs, and avoids tokio's `watch`, which wakes its receivers in random order.

mod backend;
mod faults;
mod host;
mod ledger;
mod liveness;
mod network;
mod operation;
mod operator;
mod plan;
mod run;
mod safety;
mod scenario;
mod search;
mod service;
mod trace;
mod usage;
mod workload;
mod world;

use std::env;
use std::process::Command;

use self::run::run;
use self::search::{SEED_VARIABLE, search};

/// Each of these seeds has found a fault. `scripts/test-mutants` checks that it still does if the fault is restored.
const KEPT_SEEDS: [u64; 6] = [
    169,                       // no release after a panic
    2736,                      // a timeout is reported as an outage
    24_236,                    // no retry after half a TTL
    41_876,                    // releases pile up in a migration
    74_517,                    // close forgets a lock
    7_869_938_259_501_926_534, // close overlooks a longer grant
];

#[test]
fn fixed_seeds() {
    search(0..1000);
}

#[test]
fn kept_seeds() {
    search(KEPT_SEEDS);
}

/// Starts at the seed in the variable, or else at a random one.
#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_seeds() {
    let first = seeds_from_environment().first().copied().unwrap_or_else(|| fastrand::u64(..u64::MAX / 2));
    println!("starting at seed {first}");
    search((0..100_000).map(|index| first.wrapping_add(index)));
}

/// Prints the whole trace of each seed in the variable.
#[test]
#[ignore = "needs LOCK_SIMULATION_SEED"]
fn replay() {
    let seeds = seeds_from_environment();
    assert!(!seeds.is_empty(), "{SEED_VARIABLE} is not set");
    for seed in seeds {
        let world = run(seed, true);
        let trace = world.trace();
        println!("seed {seed}: {}\n{}", world.scenario, trace.all());
        if let Some(violation) = &trace.violation {
            panic!("{violation}");
        }
    }
}

#[test]
fn a_seed_has_the_same_trace_in_two_processes() {
    let seeds = Vec::from_iter((0..50).map(|seed: u64| seed.to_string())).join(",");
    let [first, second] = [(); 2].map(|()| {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--ignored", "--exact", "simulation::replay", "--nocapture"]).env(SEED_VARIABLE, &seeds);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        // The summary has the duration.
        String::from_utf8(output.stdout).unwrap().split_once("test result: ").unwrap().0.to_owned()
    });
    assert!(first.lines().count() > 5000, "the traces are too short:\n{first}");
    if let Some((one, other)) = first.lines().zip(second.lines()).find(|(one, other)| one != other) {
        panic!("the traces first differ at\n{one}\n{other}");
    }
    assert_eq!(first.len(), second.len());
}

fn seeds_from_environment() -> Vec<u64> {
    let Ok(text) = env::var(SEED_VARIABLE) else { return Vec::new() };
    let seeds = text.split(',').map(str::parse).collect::<Result<_, _>>();
    seeds
        .unwrap_or_else(|_| panic!("invalid {SEED_VARIABLE} {text:?}: expected unsigned integers, separated by commas"))
}
