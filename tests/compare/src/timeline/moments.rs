//! What happened in a trial, in words.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, Event, ProcessEvent, What};
use lock_core::{BootTime, FencingToken};

use super::bars::Lane;
use super::{Scene, worker};
use crate::rule::Rule;
use crate::trial_log::{Deed, Effect, Fault, Fence, Line};

/// A shorter wait does not count as one.
const AT_ONCE: Duration = Duration::from_millis(100);

/// A row of the picture.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    pub(super) at: BootTime,
    /// Where it happened.
    pub(super) lane: Lane,
    pub(super) says: String,
    /// What was done at the resource with each fence, in the order of [`Fence::ALL`].
    pub(super) deeds: [Option<Done>; 3],
    /// Whether something happened that should not have.
    pub(super) is_wrong: bool,
}

/// What was done at a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Done {
    pub(super) deed: Deed,
    /// Whether it should not have been.
    pub(super) is_wrong: bool,
}

/// Everything that is shown of a trial, in order.
pub(super) fn of(scene: &Scene<'_>) -> Vec<Moment> {
    let mut moments = [faults(scene), processes(scene), locks(scene), visits(scene)].concat();
    moments.sort_by_key(|moment| moment.at);
    moments
}

impl Moment {
    fn new(at: BootTime, lane: Lane, says: String) -> Self {
        Self { at, lane, says, deeds: [None; 3], is_wrong: false }
    }
}

/// What was done to servers and networks, where that changed something.
fn faults(scene: &Scene<'_>) -> Vec<Moment> {
    let mut states: HashMap<&str, &str> = HashMap::new();
    let changes = scene.faults.iter().filter(|Fault { of, state, .. }| {
        let before = states.insert(of, state).unwrap_or(Fault::WORKS);
        before != state
    });
    changes
        .map(|Fault { at, of, state }| {
            let mut rest = of.chars();
            let first: String = rest.next().into_iter().flat_map(char::to_uppercase).collect();
            let state = if state == Fault::WORKS { "recovers" } else { state.as_str() };
            Moment::new(*at, Lane::Faults, format!("{first}{} {state}.", rest.as_str()))
        })
        .collect()
}

/// What became of the processes.
fn processes(scene: &Scene<'_>) -> Vec<Moment> {
    let told = scene.history.processes().iter().filter_map(|event| {
        let became = match event.became {
            Became::Stopped => "is paused",
            Became::Running if is_about_to_write(scene, event) => "resumes and writes",
            Became::Running => "resumes",
            Became::Dead => "is killed",
            _ => return None,
        };
        let lane = Lane::Worker(event.process);
        Some(Moment::new(event.at, lane, format!("Worker {} {became}.", event.process)))
    });
    told.collect()
}

/// Whether it was paused on its way to the resource, so that it writes before it looks at its lock again.
fn is_about_to_write(scene: &Scene<'_>, runs: &ProcessEvent) -> bool {
    let next = scene.effects.iter().find(|effect| worker(effect.op) == runs.process && runs.at < effect.at);
    next.is_some_and(|effect| writes(effect) && is_late(scene, effect))
}

/// Who asked for the lock, got it, gave it back or lost it.
fn locks(scene: &Scene<'_>) -> Vec<Moment> {
    let mut moments = Vec::new();
    for event in scene.history.events() {
        let is_late = is_told_too_late(scene, event);
        let got_it = scene.holds.iter().any(|hold| hold.op == event.op);
        let says = match event.what {
            What::Asks if gets_it_at_once(scene, event) => continue,
            What::Asks => "waits for the lock",
            What::Granted { token, .. } => {
                moments.push(grant(scene, event, token));
                continue;
            }
            What::Failed(_) if got_it => "fails to release the lock",
            What::Failed(_) => "fails to acquire the lock",
            What::Refused | What::GaveUp => "stops waiting",
            What::Releases => "releases the lock",
            What::Lost if is_late => "detects too late that it lost the lock",
            What::Lost => "detects that it lost the lock",
            _ => continue,
        };
        let who = event.process();
        let moment = Moment::new(event.at, Lane::Worker(who), format!("Worker {who} {says}."));
        moments.push(Moment { is_wrong: is_late, ..moment });
    }
    let unseen = scene.holds.iter().filter(|hold| scene.sleeps(worker(hold.op), hold.end));
    moments.extend(unseen.map(|hold| {
        let who = worker(hold.op);
        Moment::new(hold.end, Lane::Worker(who), format!("Worker {who}'s lease expires during the pause."))
    }));
    let ghost = scene.verdict.findings.iter().filter(|finding| finding.rule == Rule::NoGhost);
    let seen = ghost.flat_map(|finding| &finding.evidence).filter_map(|line| Some(line.probe()?.sent));
    moments.extend(seen.max().map(|at| {
        let says = "The service keeps a lock that no client holds.".to_owned();
        Moment { is_wrong: true, ..Moment::new(at, Lane::Service, says) }
    }));
    moments
}

fn gets_it_at_once(scene: &Scene<'_>, asks: &Event) -> bool {
    scene.holds.iter().any(|hold| hold.op == asks.op && hold.granted.since(asks.at) < AT_ONCE)
}

/// Whether the holder learned of this loss only after the next one had the lock.
fn is_told_too_late(scene: &Scene<'_>, event: &Event) -> bool {
    let line = Line::from(event.clone());
    scene.verdict.findings.iter().any(|finding| finding.rule == Rule::Notice && finding.evidence.last() == Some(&line))
}

fn grant(scene: &Scene<'_>, event: &Event, token: FencingToken) -> Moment {
    let mut got = format!("Worker {} acquires the lock with token\u{a0}{}", event.process(), scene.short(token));
    let before = || scene.holds.iter().filter(|hold| hold.op != event.op && hold.granted < event.at);
    let is_old = before().any(|hold| hold.token >= token);
    if is_old {
        got += " (not above an earlier token)";
    }
    let other = before().find(|hold| event.at < hold.end);
    if let Some(other) = other {
        got += &format!(" while worker {} still holds it", worker(other.op));
    }
    let moment = Moment::new(event.at, Lane::Worker(event.process()), got + ".");
    Moment { is_wrong: is_old || other.is_some(), ..moment }
}

/// What was done at the resources. A worker goes from one to the next: that is one moment.
fn visits(scene: &Scene<'_>) -> Vec<Moment> {
    let mut visits: Vec<Vec<&Effect>> = Vec::new();
    for effect in &scene.effects {
        let last = visits.iter_mut().rfind(|visit| visit[0].op == effect.op);
        let goes_on = |visit: &&mut Vec<&Effect>| {
            writes(visit[0]) == writes(effect) && visit.iter().all(|other| other.fence != effect.fence)
        };
        match last.filter(goes_on) {
            Some(visit) => visit.push(effect),
            None => visits.push(vec![effect]),
        }
    }
    visits.iter().map(|visit| visited(scene, visit)).collect()
}

fn writes(effect: &Effect) -> bool {
    matches!(effect.deed, Deed::Written(_) | Deed::WriteRefused)
}

fn is_late(scene: &Scene<'_>, effect: &Effect) -> bool {
    scene.holds.iter().any(|hold| hold.op == effect.op && hold.end <= effect.at)
}

fn visited(scene: &Scene<'_>, visit: &[&Effect]) -> Moment {
    let first = visit[0];
    let who = worker(first.op);
    let mut moment = Moment::new(
        first.at,
        Lane::Worker(who),
        match (writes(first), is_late(scene, first)) {
            (true, true) => format!("Worker {who}'s write is stale."),
            (true, false) => format!("Worker {who} writes."),
            (false, _) => format!("Worker {who} reads."),
        },
    );
    let (mut is_refused, mut has_the_lock, mut destroys) = (false, false, None);
    for effect in visit {
        let broken = scene.broken_by(effect);
        is_refused |= matches!(effect.deed, Deed::WriteRefused | Deed::ReadRefused);
        for (rule, other) in &broken {
            match rule {
                Rule::HolderServed(_) => has_the_lock = true,
                // The weakest fence comes first, so the last one is the strongest that did not help.
                Rule::NoLostUpdate(fence) => destroys = Some((*fence, worker(*other))),
                _ => {}
            }
        }
        moment.is_wrong |= !broken.is_empty();
        moment.deeds[effect.fence as usize] = Some(Done { deed: effect.deed, is_wrong: !broken.is_empty() });
    }
    if has_the_lock {
        moment.says += " The fenced resource rejects the current holder.";
    } else if is_refused {
        moment.says += " The fenced resource rejects it.";
    }
    if let Some((fence, other)) = destroys {
        let in_spite = match fence {
            Fence::None => "Without fencing",
            Fence::Writes => "If only writes are fenced",
            Fence::ReadsAndWrites => "Even with fencing",
        };
        moment.says += &format!(" {in_spite}, worker {other}'s update is lost.");
    }
    moment
}
