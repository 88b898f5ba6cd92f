//! Who had the lock, who was paused and what was broken, from when to when.
use std::collections::BTreeMap;

use lock_conformance::{Became, Hold, Probe, What};
use lock_core::BootTime;

use super::{Scene, worker};
use crate::trial_log::Fault;

/// A column of the picture.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    Worker(u32),
    /// What the service says who has the lock.
    Service,
    /// Servers and networks.
    Faults,
}

/// Something that lasted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bar {
    pub(super) lane: Lane,
    pub(super) from: BootTime,
    pub(super) until: BootTime,
    pub(super) what: Lasting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lasting {
    Waits,
    /// It believes that it holds the lock, or others do.
    Has(u32),
    /// The service keeps the lock, and no worker knows that it has it.
    Unknown,
    Paused,
    Dead,
    Broken,
}

/// All of them, up to `end`.
pub(super) fn of(scene: &Scene<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars =
        [waits(scene, end), holds(scene), states(scene, end), service(scene, end), faults(scene, end)].concat();
    bars.iter_mut().for_each(|bar| bar.until = bar.until.min(end));
    bars.retain(|bar| bar.from < bar.until);
    bars
}

fn holds(scene: &Scene<'_>) -> Vec<Bar> {
    let had = |hold: &Hold| {
        let who = worker(hold.op);
        Bar { lane: Lane::Worker(who), from: hold.granted, until: hold.end, what: Lasting::Has(who) }
    };
    scene.holds.iter().map(had).collect()
}

fn waits(scene: &Scene<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    for event in scene.history.events() {
        let lane = Lane::Worker(event.process());
        let open = bars.iter_mut().find(|bar| bar.lane == lane && bar.until == end);
        match (event.what, open) {
            (What::Asks, None) => bars.push(Bar { lane, from: event.at, until: end, what: Lasting::Waits }),
            (What::Granted { .. } | What::Refused | What::GaveUp | What::Failed(_), Some(open)) => {
                open.until = event.at
            }
            _ => {}
        }
    }
    bars
}

/// When processes were stopped, and since when they were dead.
fn states(scene: &Scene<'_>, end: BootTime) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    for event in scene.history.processes() {
        let lane = Lane::Worker(event.process);
        bars.iter_mut().filter(|bar| bar.lane == lane && bar.until == end).for_each(|bar| bar.until = event.at);
        let what = match event.became {
            Became::Stopped => Lasting::Paused,
            Became::Dead => Lasting::Dead,
            _ => continue,
        };
        bars.push(Bar { lane, from: event.at, until: end, what });
    }
    bars
}

fn faults(scene: &Scene<'_>, end: BootTime) -> Vec<Bar> {
    let mut broken: BTreeMap<&str, BootTime> = BTreeMap::new();
    let mut bars = Vec::new();
    let bar = |from, until| Bar { lane: Lane::Faults, from, until, what: Lasting::Broken };
    for Fault { at, of, state } in &scene.faults {
        if state != Fault::WORKS && state != Fault::DONE {
            broken.entry(of).or_insert(*at);
        } else if let Some(since) = broken.remove(of.as_str()) {
            bars.push(bar(since, *at));
        }
    }
    bars.extend(broken.into_values().map(|since| bar(since, end)));
    bars
}

/// The lease as the service sees it: what it has told its clients, and what it said when it was asked in between.
fn service(scene: &Scene<'_>, end: BootTime) -> Vec<Bar> {
    let events = scene.history.events().iter();
    let told = events.filter_map(|event| match event.what {
        What::Granted { .. } => Some((event.at, Some(Lasting::Has(event.process())))),
        What::Released => {
            let last = scene.holds.iter().rfind(|hold| hold.granted < event.at)?;
            (last.op == event.op).then_some((event.at, None))
        }
        _ => None,
    });
    let told: Vec<_> = told.collect();
    // Whoever asks while the lease changes may be told either.
    let is_sure = |probe: &&Probe| !told.iter().any(|(at, _)| probe.sent < *at && *at < probe.answered);
    let seen = scene.history.probes().iter().filter(is_sure).map(|probe| (probe.sent, shown(scene, probe)));
    let mut known: Vec<_> = seen.chain(told.iter().copied()).collect();
    known.sort_by_key(|(at, _)| *at);
    // Not every service says who has the lock.
    known.dedup_by(|(_, next), (_, last)| next == last || (*next == Some(Lasting::Unknown) && last.is_some()));
    let until = known.iter().skip(1).map(|(at, _)| *at).chain([end]);
    let bars = known.iter().zip(until);
    bars.filter_map(|((from, what), until)| Some(Bar { lane: Lane::Service, from: *from, until, what: (*what)? }))
        .collect()
}

fn shown(scene: &Scene<'_>, probe: &Probe) -> Option<Lasting> {
    let token = probe.seen.first()?;
    // The last one, where tokens come twice.
    let hold = scene.holds.iter().rfind(|hold| Some(hold.token) == *token && hold.asked < probe.answered);
    Some(hold.map_or(Lasting::Unknown, |hold| Lasting::Has(worker(hold.op))))
}
