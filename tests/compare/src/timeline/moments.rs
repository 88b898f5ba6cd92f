//! Describes the events of a trial. Each event becomes one row of the timeline.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, Event, ProcessEvent, What};
use lock_core::{BootTime, FencingToken};

use super::Trace;
use super::bars::Lane;
use crate::rule::Rule;
use crate::trial_log::{Access, Effect, Fault, Fence, Line, worker_of};

/// A wait for the lock gets a row only if it lasts at least this long.
const MIN_WAIT_SHOWN: Duration = Duration::from_millis(100);

/// A row of the timeline.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    pub(super) at: BootTime,
    pub(super) lane: Lane,
    pub(super) text: String,
    /// The access to each counter, indexed by [`Fence`].
    pub(super) accesses: [Option<CheckedAccess>; 3],
    /// Whether the event broke a rule.
    pub(super) is_violation: bool,
}

/// An access to a counter, and whether it broke a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CheckedAccess {
    pub(super) access: Access,
    pub(super) is_violation: bool,
}

/// Returns all rows of a timeline, ordered by time.
pub(super) fn collect(trace: &Trace<'_>) -> Vec<Moment> {
    let mut moments = [faults(trace), processes(trace), locks(trace), expiries_during_pauses(trace)].concat();
    moments.extend(orphaned_lock(trace));
    moments.extend(resource_operations(trace));
    moments.sort_by_key(|moment| moment.at);
    moments
}

impl Moment {
    fn new(at: BootTime, lane: Lane, text: String) -> Self {
        Self { at, lane, text, accesses: [None; 3], is_violation: false }
    }
}

/// Describes each change in the state of a server or a network.
fn faults(trace: &Trace<'_>) -> Vec<Moment> {
    let mut states: HashMap<&str, &str> = HashMap::new();
    let mut moments = Vec::new();
    for Fault { at, of: component, state } in &trace.faults {
        let previous_state = states.insert(component, state).unwrap_or(Fault::WORKS);
        if previous_state != state {
            let change = if state == Fault::WORKS { "recovers" } else { state.as_str() };
            moments.push(Moment::new(*at, Lane::Faults, format!("{} {change}.", capitalize(component))));
        }
    }
    moments
}

fn capitalize(text: &str) -> String {
    let mut characters = text.chars();
    let Some(first) = characters.next() else { return String::new() };
    first.to_uppercase().chain(characters).collect()
}

/// Describes when workers were paused, resumed or killed.
fn processes(trace: &Trace<'_>) -> Vec<Moment> {
    let moments = trace.history.processes().iter().filter_map(|event| {
        let became = match event.became {
            Became::Stopped => "is paused",
            Became::Running if resumes_with_stale_write(trace, event) => "resumes and writes",
            Became::Running => "resumes",
            Became::Dead => "is killed",
            _ => return None,
        };
        let lane = Lane::Worker(event.process);
        Some(Moment::new(event.at, lane, format!("Worker {} {became}.", event.process)))
    });
    moments.collect()
}

/// Returns whether the worker's first access after resuming is a stale write.
fn resumes_with_stale_write(trace: &Trace<'_>, resumption: &ProcessEvent) -> bool {
    let next =
        trace.effects.iter().find(|effect| worker_of(effect.op) == resumption.process && resumption.at < effect.at);
    next.is_some_and(|effect| is_write(effect) && is_stale(trace, effect))
}

/// Describes the requests, grants, releases and losses of the lock.
fn locks(trace: &Trace<'_>) -> Vec<Moment> {
    let mut moments = Vec::new();
    for event in trace.history.events() {
        let is_late = is_late_notification(trace, event);
        let was_granted = trace.holds.iter().any(|hold| hold.op == event.op);
        let text = match event.what {
            What::Asks if is_granted_immediately(trace, event) => continue,
            What::Asks => "waits for the lock",
            What::Granted { token, .. } => {
                moments.push(grant(trace, event, token));
                continue;
            }
            What::Failed(_) if was_granted => "fails to release the lock",
            What::Failed(_) => "fails to acquire the lock",
            What::Refused | What::GaveUp => "stops waiting",
            What::Releases => "releases the lock",
            What::Lost if is_late => "detects too late that it lost the lock",
            What::Lost => "detects that it lost the lock",
            _ => continue,
        };
        let worker = event.process();
        let moment = Moment::new(event.at, Lane::Worker(worker), format!("Worker {worker} {text}."));
        moments.push(Moment { is_violation: is_late, ..moment });
    }
    moments
}

fn expiries_during_pauses(trace: &Trace<'_>) -> Vec<Moment> {
    let mut moments = Vec::new();
    for hold in &trace.holds {
        let worker = worker_of(hold.op);
        if trace.is_paused(worker, hold.end) {
            let text = format!("Worker {worker}'s lease expires during the pause.");
            moments.push(Moment::new(hold.end, Lane::Worker(worker), text));
        }
    }
    moments
}

/// Describes the last time that the observer saw an orphaned lock, if it did.
fn orphaned_lock(trace: &Trace<'_>) -> Option<Moment> {
    let findings = trace.verdict.findings.iter().filter(|finding| finding.rule == Rule::NoGhost);
    let probes = findings.flat_map(|finding| &finding.evidence).filter_map(Line::probe);
    let last_seen = probes.map(|probe| probe.sent).max()?;
    let text = "The service keeps a lock that no client holds.".to_owned();
    Some(Moment { is_violation: true, ..Moment::new(last_seen, Lane::Service, text) })
}

fn is_granted_immediately(trace: &Trace<'_>, request: &Event) -> bool {
    trace.holds.iter().any(|hold| hold.op == request.op && hold.granted.since(request.at) < MIN_WAIT_SHOWN)
}

/// Returns whether `event` is a loss of which the holder was notified only after the next grant.
fn is_late_notification(trace: &Trace<'_>, event: &Event) -> bool {
    let line = Line::from(event.clone());
    trace.verdict.findings.iter().any(|finding| finding.rule == Rule::Notice && finding.evidence.last() == Some(&line))
}

fn grant(trace: &Trace<'_>, event: &Event, token: FencingToken) -> Moment {
    let mut text =
        format!("Worker {} acquires the lock with token\u{a0}{}", event.process(), trace.display_token(token));
    let earlier_holds = || trace.holds.iter().filter(|hold| hold.op != event.op && hold.granted < event.at);
    let is_bad_token = earlier_holds().any(|hold| hold.token >= token);
    if is_bad_token {
        text += " (not above an earlier token)";
    }
    let other = earlier_holds().find(|hold| event.at < hold.end);
    if let Some(other) = other {
        text += &format!(" while worker {} still holds it", worker_of(other.op));
    }
    let moment = Moment::new(event.at, Lane::Worker(event.process()), text + ".");
    Moment { is_violation: is_bad_token || other.is_some(), ..moment }
}

/// Describes the reads and writes. A worker applies each operation to all counters in turn, and the effects of one
/// operation share a row.
fn resource_operations(trace: &Trace<'_>) -> Vec<Moment> {
    let mut groups: Vec<Vec<&Effect>> = Vec::new();
    for effect in &trace.effects {
        let latest_of_acquisition = groups.iter_mut().rfind(|group| group[0].op == effect.op);
        match latest_of_acquisition {
            Some(group) if continues_group(effect, group) => group.push(effect),
            _ => groups.push(vec![effect]),
        }
    }
    groups.iter().map(|group| describe_operation(trace, group)).collect()
}

/// Returns whether `effect` repeats the operation of `group` at another counter.
fn continues_group(effect: &Effect, group: &[&Effect]) -> bool {
    let is_same_operation = is_write(group[0]) == is_write(effect);
    is_same_operation && group.iter().all(|other| other.fence != effect.fence)
}

fn is_write(effect: &Effect) -> bool {
    matches!(effect.deed, Access::Written(_) | Access::WriteRefused)
}

fn is_stale(trace: &Trace<'_>, effect: &Effect) -> bool {
    trace.holds.iter().any(|hold| hold.op == effect.op && hold.end <= effect.at)
}

fn describe_operation(trace: &Trace<'_>, effects: &[&Effect]) -> Moment {
    let first = effects[0];
    let worker = worker_of(first.op);
    let text = if !is_write(first) {
        format!("Worker {worker} reads.")
    } else if is_stale(trace, first) {
        format!("Worker {worker}'s write is stale.")
    } else {
        format!("Worker {worker} writes.")
    };
    let mut moment = Moment::new(first.at, Lane::Worker(worker), text);

    let mut breaches = Vec::new();
    for effect in effects {
        let broken = trace.broken_by(effect);
        moment.accesses[effect.fence as usize] =
            Some(CheckedAccess { access: effect.deed, is_violation: !broken.is_empty() });
        breaches.extend(broken);
    }
    moment.is_violation = !breaches.is_empty();

    if breaches.iter().any(|breach| matches!(breach.rule, Rule::HolderServed(_))) {
        moment.text += " The fenced resource rejects the current holder.";
    } else if effects.iter().any(|effect| matches!(effect.deed, Access::WriteRefused | Access::ReadRefused)) {
        moment.text += " The fenced resource rejects it.";
    }

    // Name only the strongest fencing mode that lost an update. `breaches` is ordered from the weakest mode to the
    // strongest, so search it from the end.
    for breach in breaches.iter().rev() {
        let Rule::NoLostUpdate(fence) = breach.rule else { continue };
        let condition = match fence {
            Fence::None => "Without fencing",
            Fence::Writes => "If only writes are fenced",
            Fence::ReadsAndWrites => "Even with fencing",
        };
        moment.text += &format!(" {condition}, worker {}'s update is lost.", breach.other_worker);
        break;
    }
    moment
}
