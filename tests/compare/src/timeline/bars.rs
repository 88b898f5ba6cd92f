//! The vertical bars of a timeline, which show waits, holds, pauses and faults.
use std::collections::BTreeMap;

use lock_conformance::{Became, Hold, Probe, What};
use lock_core::BootTime;

use super::Trace;
use crate::trial_log::{Fault, worker_of};

/// A column of the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Worker(u32),
    /// The holder according to the service.
    Service,
    /// Servers and networks.
    Faults,
}

/// A state that lasted for some time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bar {
    pub(super) lane: Lane,
    pub(super) from: BootTime,
    pub(super) until: BootTime,
    pub(super) kind: BarKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BarKind {
    Waiting,
    /// The worker with this number holds the lock. In a worker's lane this is the worker's own view, and in the
    /// service's lane it is the service's view.
    HeldBy(u32),
    /// The service reports a holder that matches no worker's grant.
    HeldByUnknown,
    Paused,
    Dead,
    Faulty,
}

/// Returns all bars, clipped at `end`.
pub(super) fn collect(trace: &Trace<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars =
        [waits(trace, end), holds(trace), process_states(trace, end), service(trace, end), faults(trace, end)].concat();
    for bar in &mut bars {
        bar.until = bar.until.min(end);
    }
    bars.retain(|bar| bar.from < bar.until);
    bars
}

fn holds(trace: &Trace<'_>) -> Vec<Bar> {
    let to_bar = |hold: &Hold| {
        let worker = worker_of(hold.op);
        Bar { lane: Lane::Worker(worker), from: hold.granted, until: hold.end, kind: BarKind::HeldBy(worker) }
    };
    trace.holds.iter().map(to_bar).collect()
}

fn waits(trace: &Trace<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    for event in trace.history.events() {
        let lane = Lane::Worker(event.process());
        // A bar is open, and extends to `end`, until an event closes it.
        let open = bars.iter_mut().find(|bar| bar.lane == lane && bar.until == end);
        match (event.what, open) {
            (What::Asks, None) => bars.push(Bar { lane, from: event.at, until: end, kind: BarKind::Waiting }),
            (What::Granted { .. } | What::Refused | What::GaveUp | What::Failed(_), Some(open)) => {
                open.until = event.at
            }
            _ => {}
        }
    }
    bars
}

/// Returns the bars of paused and killed workers.
fn process_states(trace: &Trace<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    for event in trace.history.processes() {
        let lane = Lane::Worker(event.process);
        for open in bars.iter_mut().filter(|bar| bar.lane == lane && bar.until == end) {
            open.until = event.at;
        }
        let kind = match event.became {
            Became::Stopped => BarKind::Paused,
            Became::Dead => BarKind::Dead,
            _ => continue,
        };
        bars.push(Bar { lane, from: event.at, until: end, kind });
    }
    bars
}

fn faults(trace: &Trace<'_>, end: BootTime) -> Vec<Bar> {
    let mut faulty_since: BTreeMap<&str, BootTime> = BTreeMap::new();
    let mut bars = Vec::new();
    let bar = |from, until| Bar { lane: Lane::Faults, from, until, kind: BarKind::Faulty };
    for Fault { at, of: component, state } in &trace.faults {
        if state != Fault::WORKS && state != Fault::DONE {
            faulty_since.entry(component).or_insert(*at);
        } else if let Some(since) = faulty_since.remove(component.as_str()) {
            bars.push(bar(since, *at));
        }
    }
    bars.extend(faulty_since.into_values().map(|since| bar(since, end)));
    bars
}

/// The state of the lock on the service at one time.
#[derive(Clone, Copy)]
struct Observation {
    at: BootTime,
    /// `None` if the lock is free.
    holder: Option<BarKind>,
}

/// Returns the bars that show who held the lock according to the service. They are derived from the service's responses
/// to the workers and to the observer.
fn service(trace: &Trace<'_>, end: BootTime) -> Vec<Bar> {
    let responses = grants_and_releases(trace);
    let mut observations = Vec::new();
    for probe in trace.history.probes() {
        // Skip a probe that is concurrent with a grant or a release, because it may return either the old state or the
        // new one.
        let is_ambiguous = responses.iter().any(|response| probe.sent < response.at && response.at < probe.answered);
        if !is_ambiguous {
            observations.push(Observation { at: probe.sent, holder: probed_holder(trace, probe) });
        }
    }
    observations.extend(responses);
    observations.sort_by_key(|observation| observation.at);
    observations.dedup_by(|next, previous| {
        // Not every service identifies the holder, so an unknown holder is assumed to be the previous one.
        let is_still_held = next.holder == Some(BarKind::HeldByUnknown) && previous.holder.is_some();
        next.holder == previous.holder || is_still_held
    });

    let mut bars = Vec::new();
    for (index, observation) in observations.iter().enumerate() {
        let Some(kind) = observation.holder else { continue };
        let until = observations.get(index + 1).map_or(end, |next| next.at);
        bars.push(Bar { lane: Lane::Service, from: observation.at, until, kind });
    }
    bars
}

/// Returns each grant, and each release by the latest holder.
fn grants_and_releases(trace: &Trace<'_>) -> Vec<Observation> {
    let mut observations = Vec::new();
    for event in trace.history.events() {
        match event.what {
            What::Granted { .. } => {
                observations.push(Observation { at: event.at, holder: Some(BarKind::HeldBy(event.process())) });
            }
            What::Released => {
                let latest = trace.holds.iter().rfind(|hold| hold.granted < event.at);
                if latest.is_some_and(|hold| hold.op == event.op) {
                    observations.push(Observation { at: event.at, holder: None });
                }
            }
            _ => {}
        }
    }
    observations
}

/// Returns the holder that `probe` found, or `None` if the lock was free.
fn probed_holder(trace: &Trace<'_>, probe: &Probe) -> Option<BarKind> {
    let token = probe.seen.first()?;
    // If the token was issued twice, the later grant counts.
    let hold = trace.holds.iter().rfind(|hold| Some(hold.token) == *token && hold.asked < probe.answered);
    Some(hold.map_or(BarKind::HeldByUnknown, |hold| BarKind::HeldBy(worker_of(hold.op))))
}
