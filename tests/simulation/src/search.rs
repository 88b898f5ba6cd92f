//! Runs many seeds on all cores, and reports the first that fails.
use std::num::NonZeroUsize;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::run::run;
use crate::seed::Seed;
use crate::trace::Events;

pub(crate) const SEED_VARIABLE: &str = "LOCK_SIMULATION_SEED";

/// The time after which a run counts as hung. A run normally takes milliseconds, so a run that takes this long has a
/// task that never lets the paused clock advance.
const HANG_LIMIT: Duration = Duration::from_secs(60);

enum Outcome {
    Passed,
    Failed,
}

/// Panics at the first of `seeds` that has a violation.
pub(crate) fn search(seeds: impl IntoIterator<Item = Seed>) {
    let seeds = Vec::from_iter(seeds);
    let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    // The seeds are assigned to the threads round-robin, so reading the channels round-robin yields the results in the
    // order of the seeds.
    let mut results = Vec::new();
    for index in 0..threads {
        let share = seeds.iter().copied().skip(index).step_by(threads).collect();
        results.push(run_on_new_thread(share));
    }

    for (index, seed) in seeds.iter().enumerate() {
        let report = match results[index % threads].recv_timeout(HANG_LIMIT) {
            Ok(Outcome::Passed) => continue,
            Ok(Outcome::Failed) => explain(*seed),
            Err(_) => "the run does not end".to_owned(),
        };
        panic!(
            "seed {seed} fails (run {} of {}): {report}\nfor the whole trace: {SEED_VARIABLE}={seed} cargo test -p \
             lock-simulation replay -- --ignored",
            index + 1,
            seeds.len()
        );
    }
}

/// Runs `seeds` in order on a new thread. Returns a channel that receives the outcome of each.
fn run_on_new_thread(seeds: Vec<Seed>) -> mpsc::Receiver<Outcome> {
    let (sender, results) = mpsc::channel();
    thread::spawn(move || {
        for seed in seeds {
            let has_passed = run(seed, Events::Discarded).trace().violation.is_none();
            let outcome = if has_passed { Outcome::Passed } else { Outcome::Failed };
            if sender.send(outcome).is_err() {
                return;
            }
        }
    });
    results
}

/// Repeats a failed run, this time recording its events, and returns a report of the failure.
fn explain(seed: Seed) -> String {
    let world = run(seed, Events::Recorded);
    let trace = world.trace();
    match &trace.violation {
        Some(violation) => format!("{}\n{}{violation}", world.scenario, trace.excerpt()),
        None => "it passes when it is repeated, so something does not follow the seed".to_owned(),
    }
}
