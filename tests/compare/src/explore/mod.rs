//! Searches for violations with random schedules of overlapping faults.
//!
//! An exploration is a series of [rounds](round). Each starts new servers and [workers](worker_faults), and injects the
//! faults of a [schedule]. The [judge](violations) then checks the log, and looks for a [hazard] that the backend's declared
//! assumptions rule out. A violation without one is a bug. Every third round avoids those hazards, so that they cannot
//! hide a bug. Finally, each kind of violation is [reduced](reduce) to the faults that it needs.
mod hazard;
mod incident;
mod reduce;
mod results;
mod round;
mod schedule;
mod server_faults;
mod violations;
mod worker_faults;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufWriter;
use std::path::Path;
use std::time::Duration;

pub(crate) use hazard::Hazard;
pub(crate) use results::Exploration;
pub(crate) use round::Subject;
use tokio::time::timeout;
pub(crate) use violations::Kind;

use self::incident::Incident;
use self::results::{Discovery, Reduction};
use self::round::{Purpose, Round};
use self::schedule::{Fault, Step};
use self::violations::Violation;
use crate::error::Played;
use crate::trial_log;

/// An exploration ends after this many rounds have failed to complete.
const MAX_ERRORS: usize = 3;

/// A discovery, and the steps that led to it, from the most to the least suspect.
struct Lead {
    discovery: Discovery,
    steps: Vec<Step>,
}

/// Runs rounds for `duration`, and then spends at most `reduce_for` on the reduction of each discovery. Saves the log
/// of each round in the directory `events`.
pub(crate) async fn explore(
    subject: Subject,
    duration: Duration,
    reduce_for: Duration,
    events: Option<&Path>,
) -> Exploration {
    let mut results = Exploration::new(subject);
    let mut leads: BTreeMap<(Kind, Option<Hazard>), Lead> = BTreeMap::new();
    for number in 1.. {
        match run_round(subject, number, events).await {
            Ok(round) => {
                results.add(&round);
                if !round.stuck.is_empty() {
                    let limit = round::recovery_timeout(round.ttl);
                    let error = format!("workers {:?} got no grant for {limit:?} after the last fault", round.stuck);
                    results.errors.push(format!("in round {number}: {error}"));
                }
                for violation in violations::violations(&round) {
                    let lead = leads.entry((violation.kind, violation.cause));
                    let rounds = &mut lead.or_insert_with(|| Lead::new(&round, &violation)).discovery.rounds;
                    if !rounds.contains(&number) {
                        rounds.push(number);
                    }
                }
            }
            Err(error) => results.errors.push(format!("in round {number}: {error}")),
        }
        if results.seconds >= duration.as_secs_f64() || results.errors.len() == MAX_ERRORS {
            break;
        }
    }
    // A replay can reveal a bug, which is then reduced too.
    let mut done = BTreeMap::new();
    while let Some((key, mut lead)) = leads.pop_first() {
        let mut bugs = Vec::new();
        if !reduce_for.is_zero()
            && let Ok(Err(error)) = timeout(reduce_for, lead.reduce(subject, &mut bugs)).await
        {
            results.errors.push(format!("in a replay: {error}"));
        }
        done.insert(key, lead.discovery);
        for bug in bugs.into_iter().filter(|bug| !done.contains_key(&(bug.discovery.kind, None))) {
            leads.entry((bug.discovery.kind, None)).or_insert(bug);
        }
    }
    results.discoveries.extend(done.into_values());
    results
}

async fn run_round(subject: Subject, number: u64, events: Option<&Path>) -> Played<Round> {
    let purpose = if number.is_multiple_of(3) { Purpose::SearchInsideAssumptions } else { Purpose::Search };
    let round = Round::run(subject, &schedule::generate(subject.seed, number), purpose).await?;
    if let Some(directory) = events {
        let file = File::create(directory.join(format!("{}-{number}.jsonl", subject.deployment.name)))?;
        trial_log::write(&round.lines, BufWriter::new(file))?;
    }
    Ok(round)
}

impl Lead {
    fn new(round: &Round, violation: &Violation) -> Self {
        let end = violation.holds[1].granted;
        let mut incidents = Vec::from_iter(round.incidents.iter().filter(|incident| incident.from <= end));
        let describe = |incident: &&Incident| {
            format!("at {:.1?}: {}", round.ttl.mul_f64(incident.step.start), incident.injected.description)
        };
        let discovery = Discovery {
            kind: violation.kind,
            cause: violation.cause,
            rounds: Vec::new(),
            reduction: Reduction::None,
            faults: incidents.iter().map(describe).collect(),
            timeline: violation.timeline(&round.lines),
        };
        incidents.sort_by_key(|Incident { step, injected, from, .. }| {
            let is_aimed = violation.cause.is_some_and(|hazard| hazard.is_aim_of(step.fault));
            Reverse((is_aimed, injected.was_primary, !matches!(step.fault, Fault::Worker(..)), *from))
        });
        Self { discovery, steps: incidents.iter().map(|incident| incident.step).collect() }
    }

    /// Replaces the discovery with each smaller one that a replay produces. Adds other `bugs` that a replay shows.
    async fn reduce(&mut self, subject: Subject, bugs: &mut Vec<Self>) -> Played {
        let discovery = &mut self.discovery;
        let is_bug = discovery.cause.is_none();
        let mut reproduces = async |steps: &[Step]| {
            let round = Round::run(subject, &schedule::without_idle_start(steps), Purpose::Replay).await?;
            let is_same = |found: &Violation| (found.kind, found.cause) == (discovery.kind, discovery.cause);
            let violations = violations::violations(&round);
            let bug = violations.iter().find(|found| found.cause.is_none() && !is_same(found));
            bugs.extend(bug.map(|bug| Self::new(&round, bug)));
            let Some(violation) = violations.into_iter().find(is_same) else { return Ok(false) };
            let rounds = std::mem::take(&mut discovery.rounds);
            *discovery = Discovery { rounds, reduction: Reduction::Partial, ..Self::new(&round, &violation).discovery };
            Played::Ok(true)
        };
        // A bug may need no fault at all.
        if !(is_bug && reproduces(&[]).await?) {
            reduce::reduce(self.steps.clone(), reproduces).await?;
        }
        if self.discovery.reduction == Reduction::Partial {
            self.discovery.reduction = Reduction::Complete;
        }
        Ok(())
    }
}
