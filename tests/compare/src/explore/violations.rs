//! Finds the violations in a round, and for each one the hazard that explains it, if any.
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::time::Duration;

use lock_conformance::{History, Hold, Oracle, What};
use lock_core::BootTime;
use serde::{Deserialize, Serialize};

use super::incident::Incident;
use super::round::Round;
use super::schedule::{Fault, WorkerFault};
use crate::checks::fencing;
use crate::hazard::Hazard;
use crate::rule::{Finding, Rule};
use crate::span::Span;
use crate::trial_log::{Access, Fence, Line, history, worker_of};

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
    /// The hazard that puts the violation outside the backend's assumptions. `None` means that the violation is a bug.
    pub(super) cause: Option<Hazard>,
    /// The conflicting acquisition that was granted first.
    pub(super) first: Hold,
    pub(super) second: Hold,
}

/// Two acquisitions that together break a guarantee.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Conflict {
    kind: Kind,
    op: u64,
    other_op: u64,
}

/// Returns the violations in a round, in the order of their second grants.
pub(super) fn violations(round: &Round) -> Vec<Violation> {
    let history = history(&round.lines);
    let by_lock = history.holds_by_lock();
    let by_op: HashMap<u64, Hold> = by_lock.values().flatten().map(|hold| (hold.op, *hold)).collect();

    let mut conflicts = BTreeSet::new();
    conflicts.extend(lock_conflicts(&history));
    conflicts.extend(stale_writes(&fencing::findings(&round.lines, &by_lock), &by_op));
    conflicts.extend(repeated_jobs(&round.lines));

    let mut violations = Vec::new();
    for Conflict { kind, op, other_op } in conflicts {
        let Some(one) = by_op.get(&op) else { continue };
        let Some(other) = by_op.get(&other_op) else { continue };
        let mut holds = [*one, *other];
        holds.sort_by_key(|hold| hold.granted);
        let [first, second] = holds;
        violations.push(Violation { kind, cause: cause(round, kind, first, second), first, second });
    }
    violations.sort_by_key(|violation| violation.second.granted);
    violations
}

/// Finds concurrent holders and bad tokens.
fn lock_conflicts(history: &History) -> Vec<Conflict> {
    let mut conflicts = Vec::new();
    for violation in history.violations() {
        let kind = match violation.oracle {
            Oracle::TokenTwice | Oracle::TokenChanged | Oracle::TokenOrder => Kind::BadToken,
            _ => Kind::TwoHolders,
        };
        let ops = BTreeSet::from_iter(violation.evidence.into_iter().filter_map(|line| op_of(&Line::Lock(line))));
        if let Some(&op) = ops.first()
            && let Some(&other_op) = ops.last()
        {
            conflicts.push(Conflict { kind, op, other_op });
        }
    }
    conflicts
}

/// Finds the stale writes and lost updates at a counter that fences both reads and writes.
fn stale_writes(findings: &[Finding], holds_by_op: &HashMap<u64, Hold>) -> Vec<Conflict> {
    let mut conflicts = Vec::new();
    for finding in findings {
        let [Line::Effect(other), Line::Effect(write)] = finding.evidence.as_slice() else { continue };
        let Some(other_holder) = holds_by_op.get(&other.op) else { continue };
        let Some(writer) = holds_by_op.get(&write.op) else { continue };
        let is_violation = match finding.rule {
            // Count the write only if the other holder requested the lock after the writer was granted it. If the two
            // acquires were concurrent, either token may be the higher one.
            Rule::NoStaleWrite(Fence::ReadsAndWrites) => writer.granted < other_holder.asked,
            Rule::NoLostUpdate(Fence::ReadsAndWrites) => true,
            _ => false,
        };
        if is_violation {
            conflicts.push(Conflict { kind: Kind::StaleWrite, op: write.op, other_op: other.op });
        }
    }
    conflicts
}

/// Finds runs of the periodic job in the same period. The workload logs each run as an unfenced write of its period.
fn repeated_jobs(lines: &[Line]) -> Vec<Conflict> {
    let mut conflicts = Vec::new();
    let mut op_by_period = HashMap::new();
    for line in lines {
        if let Line::Effect(run) = line
            && run.fence == Fence::None
            && let Access::Written(period) = run.deed
        {
            let previous_run = op_by_period.insert(period, run.op);
            if let Some(op) = previous_run {
                conflicts.push(Conflict { kind: Kind::RepeatedJob, op, other_op: run.op });
            }
        }
    }
    conflicts
}

/// Returns the hazard that explains a violation, or `None` if there is none.
///
/// A hazard qualifies if the violated guarantee does not cover it, and it occurred between the request of `first` and
/// the grant of `second`. If several qualify, the latest one is returned, except that clock skew is the last resort.
fn cause(round: &Round, kind: Kind, first: Hold, second: Hold) -> Option<Hazard> {
    let uncovered = match kind {
        Kind::TwoHolders => &round.assumptions.exclusion,
        Kind::BadToken | Kind::StaleWrite => &round.assumptions.tokens,
        Kind::RepeatedJob => &round.assumptions.jobs,
    };
    let window = Span::new(first.asked - MARGIN, second.granted);
    let candidates = round
        .hazards
        .iter()
        .filter(|occurrence| uncovered.contains(&occurrence.hazard) && occurrence.span.overlaps(window));
    let best = candidates.max_by_key(|occurrence| {
        // Clock skew only occurs together with another event, such as a failover. If that event explains the violation
        // by itself, it is the simpler explanation.
        let is_simple = occurrence.hazard != Hazard::ClockSkew;
        let tie_breaker = Reverse(occurrence.hazard);
        (is_simple, occurrence.span.start, tie_breaker)
    })?;
    Some(best.hazard)
}

/// Counts the leases that were lost although their holder should have been able to extend them.
pub(super) fn healthy_losses(round: &Round) -> usize {
    let history = history(&round.lines);
    let losses = history.events().iter().filter(|event| event.what == What::Lost);
    losses.filter(|loss| was_healthy(round, loss.process(), loss.at)).count()
}

/// Returns whether `worker` should have been able to extend its leases during the TTL before `at`. That requires that
/// neither the worker nor any server had a fault, except that a deployment of three or more servers has to tolerate one
/// failed server.
fn was_healthy(round: &Round, worker: u32, at: BootTime) -> bool {
    let mut failed_servers = BTreeSet::new();
    for Incident { step, injected, span } in &round.incidents {
        let is_recent = span.start <= at + MARGIN && at <= span.end + round.ttl + MARGIN;
        if !is_recent {
            continue;
        }
        match step.fault {
            // These faults are ignored, because a client should not lose a lease when its wall clock jumps or it has to
            // reconnect.
            Fault::Worker(_, WorkerFault::ClockJump(_) | WorkerFault::ConnectionReset) => {}
            Fault::Worker(..) if injected.target == worker as usize => return false,
            Fault::Server(..) | Fault::ManualFailover => {
                failed_servers.insert(injected.target);
            }
            _ => {}
        }
    }
    let tolerated_failures = if round.topology.servers >= 3 { 1 } else { 0 };
    failed_servers.len() <= tolerated_failures
}

impl Violation {
    /// Returns the log lines that show the violation: those of the two acquisitions, and those of the faults up to the
    /// end of both holds.
    pub(super) fn timeline(&self, lines: &[Line]) -> Vec<Line> {
        let holds = [self.first, self.second];
        let end = self.first.end.max(self.second.end);
        let is_involved = |process: u32| holds.iter().any(|hold| worker_of(hold.op) == process);
        let is_shown = |line: &&Line| match line {
            Line::Fault(fault) => fault.at <= end,
            Line::Lock(lock_conformance::Line::Process(event)) => event.at <= end && is_involved(event.process),
            line => holds.iter().any(|hold| Some(hold.op) == op_of(line)),
        };
        lines.iter().filter(is_shown).cloned().collect()
    }
}

/// Returns the acquisition that a line belongs to, if any.
fn op_of(line: &Line) -> Option<u64> {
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
