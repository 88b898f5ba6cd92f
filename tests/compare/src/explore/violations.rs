//! Finds the violations in a round, and the assumption that each depends on.
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::time::Duration;

use lock_conformance::{Hold, Oracle, What};
use lock_core::BootTime;
use serde::{Deserialize, Serialize};

use super::hazard::{Hazard, overlap};
use super::incident::Incident;
use super::round::Round;
use super::schedule::{Fault, WorkerFault};
use crate::Rule;
use crate::checks::fencing;
use crate::trial_log::{Deed, Fence, Line, history};

/// How long a fault can have an effect after its recorded end.
const MARGIN: Duration = Duration::from_secs(1);

/// A broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    TwoHolders,
    /// A fencing token was repeated or went backwards.
    BadToken,
    /// The fenced resource accepted a stale write, or lost an update.
    StaleWrite,
    /// A periodic job ran twice in one period.
    RepeatedJob,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Violation {
    pub(super) kind: Kind,
    /// The hazard that puts it outside the backend's assumptions. Without one, it is a bug.
    pub(super) cause: Option<Hazard>,
    /// The two acquisitions, in the order of their grants.
    pub(super) holds: [Hold; 2],
}

/// Returns the violations in a round, in the order of their second grants.
pub(super) fn violations(round: &Round) -> Vec<Violation> {
    let history = history(&round.lines);
    let by_lock = history.holds_by_lock();
    let holds: HashMap<u64, Hold> = by_lock.values().flatten().map(|hold| (hold.op, *hold)).collect();
    let mut found: BTreeSet<(Kind, u64, u64)> = BTreeSet::new();
    for violation in history.violations() {
        let is_of_tokens = matches!(violation.oracle, Oracle::TokenTwice | Oracle::TokenChanged | Oracle::TokenOrder);
        let ops = BTreeSet::from_iter(violation.evidence.into_iter().filter_map(|line| op(&Line::Lock(line))));
        let kind = if is_of_tokens { Kind::BadToken } else { Kind::TwoHolders };
        found.extend(ops.first().zip(ops.last()).map(|(one, other)| (kind, *one, *other)));
    }
    for finding in fencing::findings(&round.lines, &by_lock) {
        let [Line::Effect(other), Line::Effect(write)] = finding.evidence.as_slice() else { continue };
        let Some((later, writer)) = holds.get(&other.op).zip(holds.get(&write.op)) else { continue };
        let is_harm = match finding.rule {
            // If the requests were concurrent, either token may be the higher one.
            Rule::NoStaleWrite(Fence::ReadsAndWrites) => writer.granted < later.asked,
            rule => rule == Rule::NoLostUpdate(Fence::ReadsAndWrites),
        };
        found.extend(is_harm.then_some((Kind::StaleWrite, write.op, other.op)));
    }
    let mut runs: HashMap<u64, u64> = HashMap::new();
    for line in &round.lines {
        if let Line::Effect(run) = line
            && let (Fence::None, Deed::Written(period)) = (run.fence, run.deed)
        {
            found.extend(runs.insert(period, run.op).map(|first| (Kind::RepeatedJob, first, run.op)));
        }
    }

    let mut violations = Vec::from_iter(found.into_iter().filter_map(|(kind, one, other)| {
        let mut holds = [*holds.get(&one)?, *holds.get(&other)?];
        holds.sort_by_key(|hold| hold.granted);
        Some(Violation { kind, cause: cause(round, kind, holds), holds })
    }));
    violations.sort_by_key(|violation| violation.holds[1].granted);
    violations
}

/// Returns the last hazard between the first request and the second grant that the guarantee does not cover.
fn cause(round: &Round, kind: Kind, [first, second]: [Hold; 2]) -> Option<Hazard> {
    let uncovered = match kind {
        Kind::TwoHolders => &round.assumptions.exclusion,
        Kind::BadToken | Kind::StaleWrite => &round.assumptions.tokens,
        Kind::RepeatedJob => &round.assumptions.jobs,
    };
    let window = (first.asked - MARGIN, second.granted);
    let hazards = round.hazards.iter().filter(|(hazard, span)| uncovered.contains(hazard) && overlap(*span, window));
    // Clock skew needs another event, which is the simpler explanation if it suffices.
    hazards
        .max_by_key(|(hazard, span)| (*hazard != Hazard::ClockSkew, span.0, Reverse(*hazard)))
        .map(|(hazard, _)| *hazard)
}

/// Counts the leases that were lost although, for one TTL, their worker had no fault and at most one server of three or
/// more had one.
pub(super) fn healthy_losses(round: &Round) -> usize {
    let history = history(&round.lines);
    let losses = history.events().iter().filter(|event| event.what == What::Lost);
    let is_healthy = |worker: u32, at: BootTime| {
        let is_recent =
            |incident: &&Incident| incident.from <= at + MARGIN && at <= incident.until + round.ttl + MARGIN;
        let mut failed = BTreeSet::new();
        for Incident { step, injected, .. } in round.incidents.iter().filter(is_recent) {
            match step.fault {
                // Neither a client's wall clock nor a reconnect should cost it a lease.
                Fault::Worker(_, WorkerFault::ClockJump(_) | WorkerFault::ConnectionReset) => {}
                Fault::Worker(..) if injected.target == worker as usize => return false,
                Fault::Server(..) | Fault::ManualFailover => _ = failed.insert(injected.target),
                _ => {}
            }
        }
        failed.len() <= usize::from(round.topology.servers >= 3)
    };
    losses.filter(|loss| is_healthy(loss.process(), loss.at)).count()
}

impl Violation {
    /// Returns the lines that show it: the two acquisitions, and the faults until they ended.
    pub(super) fn timeline(&self, lines: &[Line]) -> Vec<Line> {
        let end = self.holds[0].end.max(self.holds[1].end);
        let is_involved = |process: u32| self.holds.iter().any(|hold| hold.op >> u32::BITS == u64::from(process));
        let is_shown = |line: &&Line| match line {
            Line::Fault(fault) => fault.at <= end,
            Line::Lock(lock_conformance::Line::Process(event)) => event.at <= end && is_involved(event.process),
            line => self.holds.iter().any(|hold| Some(hold.op) == op(line)),
        };
        lines.iter().filter(is_shown).cloned().collect()
    }
}

fn op(line: &Line) -> Option<u64> {
    match line {
        Line::Effect(effect) => Some(effect.op),
        Line::Lock(lock_conformance::Line::Event(event)) => Some(event.op),
        _ => None,
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TwoHolders => "two holders",
            Self::BadToken => "bad token",
            Self::StaleWrite => "stale write despite fencing",
            Self::RepeatedJob => "job ran twice",
        })
    }
}

#[cfg(test)]
mod tests;
