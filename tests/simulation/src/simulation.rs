//! Runs the real client, its primitives and lock-record on paused time, against simulated services behind a faulty
//! network. One seed chooses everything, so each run can be repeated. See "Simulation" in `docs/internals/testing.md`.
//!
//! | modules | job |
//! | --- | --- |
//! | `search`, `run` | running many seeds, and the phases of one run |
//! | `seed`, `families`, `scenario`, `faults`, `plan`, `random` | a seed's services, faults and operations |
//! | `host`, `host_faults`, `migration` | the hosts, and what happens to them |
//! | `workload`, `api_calls`, `spawned`, `jobs`, `orders`, `pipelines`, `operation` | everything above the client |
//! | `observed_backend`, `services` | everything below the client |
//! | `safety`, `liveness`, `fairness`, `takeover_time`, `period_checks`, `orderly_checks`, `leaks` | the checks |
//! | `world`, `ledger`, `load`, `trace` | the shared state of a run, its ground truth, and its events |
//!
//! A run is repeatable only if lock-core handles events in a repeatable order. For that reason, lock-core uses only
//! `biased` `select!`s, and never acts in the order of a hash map or of owner IDs. It also avoids tokio's `watch`
//! channel, which wakes its receivers in random order.
#![cfg(test)]

mod api_calls;
mod fairness;
mod families;
mod faults;
mod host;
mod host_faults;
mod jobs;
mod leaks;
mod ledger;
mod liveness;
mod load;
mod migration;
mod observed_backend;
mod operation;
mod orderly_checks;
mod orders;
mod period_checks;
mod pipelines;
mod plan;
mod random;
mod run;
mod safety;
mod scenario;
mod search;
mod seed;
mod services;
mod spawned;
mod takeover_time;
mod trace;
mod workload;
mod world;

use std::env;
use std::process::Command;

use self::run::run;
use self::search::{SEED_VARIABLE, search};
use self::seed::Family::{Crowd, Far, Handlers, Marks, Near, Orderly, Record, Takeover, Tickets};
use self::seed::Seed;
use self::trace::Events;

/// Each of these seeds has found a rare bug, which its comment describes. `scripts/test-mutants` reintroduces each bug,
/// and checks that the seed still finds it.
const KEPT_SEEDS: &[Seed] = &[
    Seed::new(Near, 169),                           // no release after a panic
    Seed::new(Near, 2736),                          // a timeout is reported as an outage
    Seed::new(Near, 24_236),                        // no retry after half a TTL
    Seed::new(Near, 74_517),                        // close forgets a lock
    Seed::new(Near, 7_869_938_259_501_926_534),     // close overlooks a longer grant
    Seed::new(Near, 6_832_326_700_928_846_067),     // a slot stays free behind waiters with one permit
    Seed::new(Record, 3116),                        // an extension waits for a dead connection
    Seed::new(Record, 71_066),                      // a store ignores a shorter lease
    Seed::new(Handlers, 6_442_744_918_466_623_224), // a last retry leaves no time for its attempt
    Seed::new(Far, 1762),                           // an overtaken response prolongs the lease
    Seed::new(Crowd, 2275),                         // other readers make a reader lose its lease
    Seed::new(Crowd, 311),                          // writers overtake a writer
    Seed::new(Crowd, 1704),                         // a crashed waiter keeps its turn
    Seed::new(Takeover, 41_201),                    // an interrupted takeover reports a timeout as an outage
    Seed::new(Takeover, 5_424_495_186_470_902_996), // close overlooks a grant on the other service
];

#[test]
fn fixed_seeds() {
    search((0..750).map(Seed::nth).chain((0..100).map(Seed::nth_takeover)));
}

#[test]
fn fixed_orderly_seeds() {
    search((0..200).map(|number| Seed::new(Orderly, number)));
}

#[test]
fn fixed_handler_seeds() {
    search((0..200).map(|number| Seed::new(Handlers, number)));
}

#[test]
fn fixed_mark_seeds() {
    search((0..60).map(|number| Seed::new(Marks, number)));
}

#[test]
fn fixed_ticket_seeds() {
    search((0..200).map(|number| Seed::new(Tickets, number)));
}

#[test]
fn kept_seeds() {
    search(KEPT_SEEDS.iter().copied());
}

/// Unlike new seeds, these give the same result in every run.
#[test]
#[ignore = "takes minutes: scripts/test --full seeds"]
fn merge_seeds() {
    search((0..50_000).map(Seed::nth_takeover).chain((0..50_000).map(Seed::nth)));
}

#[test]
#[ignore = "takes minutes: scripts/test --full seeds"]
fn merge_seeds_with_tickets() {
    search((0..50_000).map(|number| Seed::new(Tickets, number)));
}

#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_ticket_seeds() {
    search_new(|number| Seed::new(Tickets, number));
}

#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_seeds() {
    search_new(Seed::nth);
}

#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_takeover_seeds() {
    search_new(Seed::nth_takeover);
}

#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_orderly_seeds() {
    search_new(|number| Seed::new(Orderly, number));
}

#[test]
#[ignore = "takes minutes: scripts/test --full simulation"]
fn new_handler_seeds() {
    search_new(|number| Seed::new(Handlers, number));
}

/// Starts at the seed in [`SEED_VARIABLE`], or else at a random one.
fn search_new(seed: fn(u64) -> Seed) {
    let first = match seeds_from_environment().first() {
        Some(given) => given.number,
        None => fastrand::u64(..u64::MAX / 2),
    };
    println!("starting at seed {}", seed(first));
    search((0..100_000).map(|index| seed(first.wrapping_add(index))));
}

/// Prints the whole trace of each seed in [`SEED_VARIABLE`].
#[test]
#[ignore = "needs LOCK_SIMULATION_SEED"]
fn replay() {
    let seeds = seeds_from_environment();
    assert!(!seeds.is_empty(), "{SEED_VARIABLE} is not set");
    for seed in seeds {
        let world = run(seed, Events::Recorded);
        let trace = world.trace();
        println!("seed {seed}: {}\n{}", world.scenario, trace.all());
        if let Some(violation) = &trace.violation {
            panic!("{violation}");
        }
    }
}

#[test]
fn a_seed_has_the_same_trace_in_two_processes() {
    let seeds = Vec::from_iter((0..50).map(|number| Seed::nth(number).to_string())).join(",");
    let first = replay_in_new_process(&seeds);
    let second = replay_in_new_process(&seeds);
    assert!(first.lines().count() > 5000, "the traces are too short:\n{first}");
    if let Some((one, other)) = first.lines().zip(second.lines()).find(|(one, other)| one != other) {
        panic!("the traces first differ at\n{one}\n{other}");
    }
    assert_eq!(first.len(), second.len());
}

/// Returns the output of `replay` without the test summary, whose duration varies.
fn replay_in_new_process(seeds: &str) -> String {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "replay", "--nocapture"]).env(SEED_VARIABLE, seeds);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let stdout = String::from_utf8(output.stdout).unwrap();
    let (traces, _summary) = stdout.split_once("test result: ").unwrap();
    traces.to_owned()
}

fn seeds_from_environment() -> Vec<Seed> {
    let Ok(text) = env::var(SEED_VARIABLE) else { return Vec::new() };
    text.split(',').map(|seed| seed.parse().unwrap_or_else(|error| panic!("{SEED_VARIABLE}: {error}"))).collect()
}
