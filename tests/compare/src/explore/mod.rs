//! Searches for violations with random schedules of overlapping faults.
//!
//! An exploration is a series of [rounds](round). Each round starts new servers and workers, and injects the faults of
//! a [schedule]. The round's log is then checked for [violations].
//!
//! Each violation is attributed to a [`Hazard`] that the backend's capabilities do not cover. A violation without
//! such a hazard is a bug. Every third round avoids those hazards, so that they cannot hide a bug.
//!
//! Finally, the schedule of each kind of violation is [reduced](reduce) to the faults that the violation needs.
mod incident;
mod occurrences;
mod reduce;
mod results;
mod roles;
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

pub(crate) use results::Exploration;
pub(crate) use round::Subject;
use tokio::time::timeout;
pub(crate) use violations::Kind;

use self::incident::Incident;
use self::results::{Discovery, Reduction};
use self::round::{Purpose, Round};
use self::schedule::{Fault, Step};
use self::violations::Violation;
use crate::error::TrialResult;
use crate::hazard::Hazard;
use crate::trial_log;

/// An exploration ends after this many rounds have failed to complete.
const MAX_ERRORS: usize = 3;

/// A discovery that has yet to be reduced.
struct Candidate {
    discovery: Discovery,
    /// The steps that led to the violation, ordered from the likeliest cause to the least likely.
    steps: Vec<Step>,
}

/// Violations of the same kind and with the same cause count as one discovery.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Signature {
    kind: Kind,
    cause: Option<Hazard>,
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
    let candidates = search(subject, duration, events, &mut results).await;
    reduce_all(subject, candidates, reduce_for, &mut results).await;
    results
}

/// Runs rounds for `duration`, and returns the first violation with each signature.
async fn search(
    subject: Subject,
    duration: Duration,
    events: Option<&Path>,
    results: &mut Exploration,
) -> BTreeMap<Signature, Candidate> {
    let mut candidates = BTreeMap::new();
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
                    let signature = Signature { kind: violation.kind, cause: violation.cause };
                    let candidate = candidates.entry(signature).or_insert_with(|| Candidate::new(&round, &violation));
                    if !candidate.discovery.rounds.contains(&number) {
                        candidate.discovery.rounds.push(number);
                    }
                }
            }
            Err(error) => results.errors.push(format!("in round {number}: {error}")),
        }
        if results.seconds >= duration.as_secs_f64() || results.errors.len() == MAX_ERRORS {
            break;
        }
    }
    candidates
}

/// Reduces each candidate for at most `limit`, and adds its discovery to `results`.
async fn reduce_all(
    subject: Subject,
    mut candidates: BTreeMap<Signature, Candidate>,
    limit: Duration,
    results: &mut Exploration,
) {
    let mut done = BTreeMap::new();
    while let Some((signature, mut candidate)) = candidates.pop_first() {
        let mut bugs = Vec::new();
        if !limit.is_zero() {
            // A timeout is not an error: the candidate keeps the smallest schedule that has been found so far.
            let result = timeout(limit, candidate.reduce(subject, &mut bugs)).await.unwrap_or(Ok(()));
            if let Err(error) = result {
                results.errors.push(format!("in a replay: {error}"));
            }
        }
        done.insert(signature, candidate.discovery);

        // A replay can reveal a bug, which is then reduced too.
        for bug in bugs {
            let bug_signature = Signature { kind: bug.discovery.kind, cause: None };
            if !done.contains_key(&bug_signature) {
                candidates.entry(bug_signature).or_insert(bug);
            }
        }
    }
    results.discoveries.extend(done.into_values());
}

async fn run_round(subject: Subject, number: u64, events: Option<&Path>) -> TrialResult<Round> {
    let purpose = if number.is_multiple_of(3) { Purpose::SearchInsideAssumptions } else { Purpose::Search };
    let round = Round::run(subject, &schedule::generate(subject.seed, number), purpose).await?;
    if let Some(directory) = events {
        let file = File::create(directory.join(format!("{}-{number}.jsonl", subject.deployment.name)))?;
        trial_log::write(&round.lines, BufWriter::new(file))?;
    }
    Ok(round)
}

impl Candidate {
    fn new(round: &Round, violation: &Violation) -> Self {
        let end = violation.second.granted;
        let mut incidents = Vec::from_iter(round.incidents.iter().filter(|incident| incident.span.start <= end));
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

        // Put the likeliest causes first, and among equally likely ones the most recent.
        incidents.sort_by_key(|Incident { step, injected, span }| {
            let is_aimed = violation.cause.is_some_and(|hazard| step.fault.aims_at(hazard));
            let affects_servers = !matches!(step.fault, Fault::Worker(..));
            Reverse((is_aimed, injected.was_primary, affects_servers, span.start))
        });
        Self { discovery, steps: incidents.iter().map(|incident| incident.step).collect() }
    }

    /// Replays subsets of the steps, and replaces the discovery whenever a smaller subset reproduces the violation. If
    /// a replay reveals a different bug, adds that bug to `bugs`.
    async fn reduce(&mut self, subject: Subject, bugs: &mut Vec<Self>) -> TrialResult {
        // A bug may need no fault at all.
        let is_bug = self.discovery.cause.is_none();
        let needs_no_fault = if is_bug { self.replay(subject, &[], bugs).await? } else { false };
        if !needs_no_fault {
            reduce::reduce(self.steps.clone(), async |steps: &[Step]| self.replay(subject, steps, bugs).await).await?;
        }
        if self.discovery.reduction == Reduction::Partial {
            self.discovery.reduction = Reduction::Complete;
        }
        Ok(())
    }

    /// Runs `steps` on new servers, and returns whether the violation recurred. If it did, the result of this replay
    /// replaces the discovery.
    async fn replay(&mut self, subject: Subject, steps: &[Step], bugs: &mut Vec<Self>) -> TrialResult<bool> {
        let round = Round::run(subject, &schedule::without_idle_start(steps), Purpose::Replay).await?;
        let violations = violations::violations(&round);
        let is_same = |found: &Violation| found.kind == self.discovery.kind && found.cause == self.discovery.cause;
        if let Some(bug) = violations.iter().find(|found| found.cause.is_none() && !is_same(found)) {
            bugs.push(Self::new(&round, bug));
        }

        let Some(violation) = violations.into_iter().find(is_same) else { return Ok(false) };
        let mut smaller = Self::new(&round, &violation).discovery;
        smaller.rounds = std::mem::take(&mut self.discovery.rounds);
        smaller.reduction = Reduction::Partial;
        self.discovery = smaller;
        Ok(true)
    }
}
