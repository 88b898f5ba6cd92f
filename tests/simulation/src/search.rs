//! Runs many seeds on all cores, and reports the first that fails.
use std::num::NonZeroUsize;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::run::run;
use crate::seed::Seed;

pub(crate) const SEED_VARIABLE: &str = "LOCK_SIMULATION_SEED";

/// A run takes milliseconds. One that takes this long has a task that never lets the paused clock advance.
const HANG_LIMIT: Duration = Duration::from_secs(60);

/// Panics at the first of `seeds` that has a violation.
pub(crate) fn search(seeds: impl IntoIterator<Item = Seed>) {
    let seeds = Vec::from_iter(seeds);
    let threads = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let results = Vec::from_iter((0..threads).map(|index| {
        let (sender, results) = mpsc::channel();
        let share = Vec::from_iter(seeds.iter().copied().skip(index).step_by(threads));
        thread::spawn(move || {
            share.into_iter().try_for_each(|seed| sender.send(run(seed, false).trace().violation.is_none()))
        });
        results
    }));
    for (index, seed) in seeds.iter().enumerate() {
        let report = match results[index % threads].recv_timeout(HANG_LIMIT) {
            Ok(true) => continue,
            Ok(false) => explain(*seed),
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

/// Repeats a failed run, this time with its events.
fn explain(seed: Seed) -> String {
    let world = run(seed, true);
    let trace = world.trace();
    match &trace.violation {
        Some(violation) => format!("{}\n{}{violation}", world.scenario, trace.excerpt()),
        None => "it passes when it is repeated, so something does not follow the seed".to_owned(),
    }
}
