//! Finds ghost locks: entries that remain in the service although no client can still own them.
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use lock_core::{BootTime, FencingToken, LockName};

use crate::history::oracles::{Oracle, Violation};
use crate::history::process_timeline::ProcessTimeline;
use crate::history::{Event, History, Line, Probe, What};

/// Time bounds for [`History::ghosts`] that cannot be derived from the history itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// How long a grant may remain in the service after the last call that concerns it. This is the sum of the longest
    /// requested TTL, the backend's expiry slack and the clock drift.
    pub lives: Duration,
    /// The longest delay between a client's last recorded event and the arrival of its last call at the service. This
    /// covers scheduling delays in the client and the service on a busy machine.
    pub late: Duration,
}

impl Limits {
    /// Creates limits under which a grant expires at most `lives` after the last call, and that call is delayed by at
    /// most `late`.
    pub const fn new(lives: Duration, late: Duration) -> Self {
        Self { lives, late }
    }
}

/// One acquisition, and how long its entries may remain in the service.
struct Op<'a> {
    events: Vec<&'a Event>,
    token: Option<FencingToken>,
    owner: Option<&'a str>,
    requested: BootTime,
    /// The time by which all entries of this acquisition must be removed, whatever their tokens. `None` if that time is
    /// unknown.
    removed_by: Option<BootTime>,
    /// The time by which the grant that the client received must be removed, or `None` if that time is unknown. A
    /// confirmed release can make this earlier than `removed_by`.
    grant_removed_by: Option<BootTime>,
}

/// An entry that a probe found.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Observation<'a> {
    name: &'a LockName,
    /// `None` for an entry without a token, such as a queue position.
    token: Option<FencingToken>,
    /// The owner, if the entry is a reader's and the probe reported it.
    reader: Option<&'a str>,
}

impl History {
    /// Returns a violation for each ghost lock: an entry that a probe found although no client could still own it.
    ///
    /// An entry is a ghost lock in each of these situations:
    ///
    /// - It is a grant whose release was confirmed before the probe.
    /// - It belongs to a process whose clients had closed before the probe.
    /// - It is a grant whose acquisition ended without a confirmed release, or whose process died. This must have
    ///   happened more than [`Limits::lives`] plus [`Limits::late`] before the probe.
    /// - It is a grant that no client received, and the rules above exclude every acquisition that could own it.
    /// - It is a grant that no client received, and it was first seen so long ago that its client would have received
    ///   or abandoned it.
    ///
    /// Time during which a process was stopped does not count towards these limits.
    pub fn ghosts(&self, limits: &Limits) -> Vec<Violation> {
        let timelines = self.timelines();
        let mut ops_by_lock: HashMap<&LockName, Vec<Op<'_>>> = HashMap::new();
        for events in self.by_acquisition().into_values() {
            let name = &events[0].name;
            ops_by_lock.entry(name).or_default().push(Op::new(events, &timelines, limits));
        }
        let mut observations: BTreeMap<Observation<'_>, Vec<&Probe>> = BTreeMap::new();
        for probe in self.probes() {
            for (index, token) in probe.seen.iter().enumerate() {
                let reader = probe.readers.get(index).and_then(Option::as_deref);
                let observation = Observation { name: &probe.name, token: *token, reader };
                observations.entry(observation).or_default().push(probe);
            }
        }
        // A grant that no client received could belong to any process, so the pauses of all processes apply to it.
        let all_processes = ProcessTimeline {
            stops: timelines.values().flat_map(|timeline| timeline.stops.iter().copied()).collect(),
            ..ProcessTimeline::default()
        };
        let mut ghosts = Vec::new();
        for (Observation { name, token, reader }, probes) in observations {
            let ops = ops_by_lock.get(name).map(Vec::as_slice).unwrap_or_default();
            let recipients: Vec<_> = ops.iter().filter(|op| op.received(token, reader)).collect();
            let mut evidence: Vec<Line> = Vec::new();
            let worst = if recipients.is_empty() {
                let first_probe = probes[0];
                // No client received this entry. If it is a grant, it must expire a bounded time after it was first
                // seen. An entry without a token has no such bound, since it lasts as long as its client waits.
                let unreceived_removed_by = if token.is_some() {
                    Some(unreceived_grant_expiry(first_probe.answered, &all_processes, limits))
                } else {
                    None
                };
                evidence.push(first_probe.clone().into());
                most_overdue(&probes, |probe| earlier(unreceived_removed_by, all_removed_by(ops, probe)))
            } else {
                evidence.extend(recipients.iter().flat_map(|op| &op.events).map(|event| Line::from((*event).clone())));
                let removed_by = latest(recipients.iter().map(|op| op.grant_removed_by));
                most_overdue(&probes, |_| removed_by)
            };
            if let Some((duration, probe)) = worst {
                evidence.push(probe.clone().into());
                ghosts.push(Violation { oracle: Oracle::GhostLock, duration, evidence });
            }
        }
        ghosts
    }
}

/// Returns the time by which a grant must have expired if no client received it. `first_seen` is when a probe first
/// found the grant.
fn unreceived_grant_expiry(first_seen: BootTime, timeline: &ProcessTimeline, limits: &Limits) -> BootTime {
    // First the client receives or abandons the grant. Then its last call reaches the service, and then the grant
    // expires.
    let abandoned_by = timeline.last_call(first_seen, limits.late) + limits.late;
    timeline.last_call(abandoned_by, limits.late) + limits.late + limits.lives
}

/// Of the `probes` that saw an entry, finds the one that was sent longest after the entry should have been removed.
/// `due` returns that removal time for a probe, if it is known.
///
/// Returns how overdue the entry was, and the probe. Returns `None` if no probe saw the entry too late.
fn most_overdue<'a>(probes: &[&'a Probe], due: impl Fn(&Probe) -> Option<BootTime>) -> Option<(Duration, &'a Probe)> {
    let too_late = probes.iter().filter_map(|probe| {
        let due_at = due(probe)?;
        if probe.sent > due_at { Some((probe.sent.since(due_at), *probe)) } else { None }
    });
    too_late.max_by_key(|(late, _)| *late)
}

/// Returns the time by which every entry that the probe `seen` could have found must be removed. Only acquisitions that
/// were requested by the time of the probe's response can own such an entry.
fn all_removed_by(ops: &[Op<'_>], seen: &Probe) -> Option<BootTime> {
    latest(ops.iter().filter(|op| op.requested <= seen.answered).map(|op| op.removed_by))
}

/// Returns the latest of `times`. Returns `None` if there are no times, or if any of them is unknown.
fn latest(times: impl Iterator<Item = Option<BootTime>>) -> Option<BootTime> {
    let known_times: Vec<BootTime> = times.collect::<Option<_>>()?;
    known_times.into_iter().max()
}

/// Returns the earlier of two times, ignoring a time that is unknown.
fn earlier(one: Option<BootTime>, other: Option<BootTime>) -> Option<BootTime> {
    one.into_iter().chain(other).min()
}

impl<'a> Op<'a> {
    fn new(events: Vec<&'a Event>, timelines: &HashMap<u32, ProcessTimeline>, limits: &Limits) -> Self {
        let no_events = ProcessTimeline::default();
        let timeline = timelines.get(&events[0].process()).unwrap_or(&no_events);
        let requested = events[0].at;
        let mut token = None;
        let mut ended = None;
        let mut released = None;
        for event in &events {
            match event.what {
                What::Granted { token: granted, .. } => token = Some(granted),
                What::Releases | What::Lost | What::GaveUp | What::Refused => ended = ended.or(Some(event.at)),
                // A failed extension does not end the grant.
                What::Failed(_) if token.is_none() => ended = ended.or(Some(event.at)),
                What::Released => released = Some(event.at),
                What::Asks | What::AsksShared | What::Extended { .. } | What::Failed(_) => {}
            }
        }
        let call_after_end = ended.map(|ended| timeline.last_call(ended, limits.late));
        let last_call = earlier(call_after_end, timeline.dead);
        let expired = last_call.map(|call| call + limits.late + limits.lives);
        let closed_after_request = timeline.closed.filter(|closed| requested <= *closed);
        let removed_by = earlier(expired, closed_after_request);
        let owner = events.iter().find_map(|event| event.owner.as_deref());
        Self { events, token, owner, requested, removed_by, grant_removed_by: earlier(removed_by, released) }
    }

    /// Returns whether an observed entry is the grant that this acquisition received.
    fn received(&self, token: Option<FencingToken>, reader: Option<&str>) -> bool {
        if token.is_none() || self.token != token {
            return false;
        }
        // Readers can have the same token, so their owners must match too, if both are known.
        match (self.owner, reader) {
            (Some(own), Some(observed)) => own == observed,
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Became, ProcessEvent};

    /// A grant expires 1 s after its last call, which is delayed by at most 100 ms.
    const LIMITS: Limits = Limits::new(Duration::from_millis(1000), Duration::from_millis(100));

    fn at(millis: u64) -> BootTime {
        BootTime::from_boot(Duration::from_millis(millis))
    }

    fn name() -> LockName {
        LockName::new("a").unwrap()
    }

    fn token(token: u64) -> FencingToken {
        FencingToken::new(token).unwrap()
    }

    /// An acquisition by process 1 with a request at time 0, followed by the events `then`.
    fn op(then: &[(u64, What)]) -> Vec<Line> {
        let all = [(0, What::Asks)].into_iter().chain(then.iter().copied());
        all.map(|(millis, what)| Event::new(at(millis), 1 << u32::BITS, name(), what).into()).collect()
    }

    const fn granted() -> What {
        What::Granted { token: FencingToken::MAX, until: BootTime::from_boot(Duration::from_millis(1000)) }
    }

    /// Returns one probe for each send time in `when`. Each probe takes 2 ms and sees `token`.
    fn seen(token: Option<FencingToken>, when: &[u64]) -> Vec<Line> {
        when.iter().map(|millis| Probe::new(at(*millis), at(millis + 2), name(), vec![token]).into()).collect()
    }

    fn became(became: Became, millis: u64) -> Line {
        ProcessEvent::new(at(millis), 1, became).into()
    }

    /// Returns the duration of the ghost lock in milliseconds, if there is one.
    fn ghost(lines: &[&[Line]]) -> Option<u128> {
        let ghosts = History::new(lines.concat()).ghosts(&LIMITS);
        assert!(ghosts.len() <= 1, "{ghosts:?}");
        ghosts.first().map(|ghost| ghost.duration.as_millis())
    }

    const OWN: Option<FencingToken> = Some(FencingToken::MAX);

    #[test]
    fn a_held_lock_may_be_observed_indefinitely() {
        assert_eq!(ghost(&[&op(&[(10, granted())]), &seen(OWN, &[5, 20, 100_000])]), None);
        let failed = op(&[(10, granted()), (50, What::Failed(lock_core::ErrorKind::Unavailable))]);
        assert_eq!(ghost(&[&failed, &seen(OWN, &[100_000])]), None);
    }

    #[test]
    fn a_grant_is_a_ghost_once_its_release_is_confirmed() {
        let released = op(&[(10, granted()), (20, What::Releases), (25, What::Released)]);
        // A probe that was sent before the confirmation may see the state before the release.
        assert_eq!(ghost(&[&released, &seen(OWN, &[24, 25])]), None);
        assert_eq!(ghost(&[&released, &seen(OWN, &[24, 25, 26, 30])]), Some(5));
    }

    #[test]
    fn readers_with_the_same_token_are_distinguished_by_their_owners() {
        let grant = Event { owner: Some("released".into()), ..Event::new(at(10), 1 << u32::BITS, name(), granted()) };
        let mut lines = op(&[(20, What::Releases), (25, What::Released)]);
        lines.push(grant.into());
        lines.extend([What::AsksShared, What::GaveUp].map(|what| Event::new(at(15), 2, name(), what).into()));
        let seen = |owner: Option<&str>, millis| {
            let probe = Probe::new(at(millis), at(millis + 2), name(), vec![OWN]);
            Line::from(Probe { readers: vec![owner.map(Into::into)], ..probe })
        };
        assert_eq!(ghost(&[&lines, &[seen(Some("released"), 30)]]), Some(5));
        assert_eq!(ghost(&[&lines, &[seen(None, 30)]]), Some(5));
        assert_eq!(ghost(&[&lines, &[seen(Some("cancelled"), 30)]]), None);
        assert_eq!(ghost(&[&lines, &[seen(Some("cancelled"), 1121)]]), Some(1));
    }

    #[test]
    fn a_grant_without_a_confirmed_release_may_remain_until_it_expires() {
        for end in [What::Releases, What::Lost] {
            let ended = op(&[(10, granted()), (20, end)]);
            assert_eq!(ghost(&[&ended, &seen(OWN, &[1120])]), None);
            assert_eq!(ghost(&[&ended, &seen(OWN, &[1121])]), Some(1));
        }
    }

    #[test]
    fn a_dead_process_extends_nothing() {
        let held = op(&[(10, granted())]);
        assert_eq!(ghost(&[&held, &[became(Became::Dead, 500)], &seen(OWN, &[1600])]), None);
        assert_eq!(ghost(&[&held, &[became(Became::Dead, 500)], &seen(OWN, &[1601])]), Some(1));
    }

    #[test]
    fn any_entry_of_a_process_that_has_closed_its_clients_is_a_ghost() {
        for op in [op(&[(10, What::GaveUp)]), op(&[(10, granted()), (20, What::Releases)])] {
            for token in [OWN, Some(token(7)), None] {
                assert_eq!(ghost(&[&op, &[became(Became::Closed, 30)], &seen(token, &[30])]), None);
                assert_eq!(ghost(&[&op, &[became(Became::Closed, 30)], &seen(token, &[31])]), Some(1));
            }
        }
    }

    #[test]
    fn the_time_that_a_process_is_stopped_does_not_count() {
        let stopped = |from, until| [became(Became::Stopped, from), became(Became::Running, until)];
        let released = op(&[(10, granted()), (20, What::Releases)]);
        // One or two pauses may delay the last call until the process resumes.
        let one = stopped(120, 600);
        let other = stopped(650, 900);
        assert_eq!(ghost(&[&released, &one, &other, &seen(OWN, &[2000])]), None);
        assert_eq!(ghost(&[&released, &one, &other, &seen(OWN, &[2001])]), Some(1));
        // This pause starts when the last call must already have reached the service, so it does not delay the expiry.
        assert_eq!(ghost(&[&released, &stopped(121, 600), &seen(OWN, &[1121])]), Some(1));
        // The call is sent when the process resumes, no matter how many times the process was stopped before that.
        let twice = [became(Became::Stopped, 120), became(Became::Stopped, 130), became(Became::Running, 600)];
        assert_eq!(ghost(&[&released, &twice, &seen(OWN, &[1700])]), None);
        assert_eq!(ghost(&[&released, &twice, &seen(OWN, &[1701])]), Some(1));
        // A process that dies while it is stopped sends nothing more.
        let killed = [became(Became::Stopped, 100), became(Became::Dead, 200)];
        assert_eq!(ghost(&[&released, &killed, &seen(OWN, &[1300])]), None);
        assert_eq!(ghost(&[&released, &killed, &seen(OWN, &[1301])]), Some(1));
    }

    #[test]
    fn an_unreceived_grant_must_expire_after_all_its_possible_owners_end() {
        let gave_up = op(&[(10, What::GaveUp)]);
        for token in [Some(token(7)), None] {
            assert_eq!(ghost(&[&gave_up, &seen(token, &[1110])]), None);
            assert_eq!(ghost(&[&gave_up, &seen(token, &[1111])]), Some(1));
        }
        // A later request cannot explain an earlier probe.
        let later = [Line::from(Event::new(at(1200), 2 << u32::BITS, name(), What::Asks))];
        assert_eq!(ghost(&[&gave_up, &later, &seen(None, &[1111])]), Some(1));
        assert_eq!(ghost(&[&gave_up, &later, &seen(None, &[1200])]), None);
    }

    #[test]
    fn an_unreceived_grant_must_expire_even_while_a_client_waits() {
        // The grant could belong to the waiter, but then the waiter would have received it long before the second
        // probe.
        let waits = op(&[]);
        assert_eq!(ghost(&[&waits, &seen(Some(token(7)), &[100, 1302])]), None);
        assert_eq!(ghost(&[&waits, &seen(Some(token(7)), &[100, 1303])]), Some(1));
        // A queue position has no token, and lasts as long as its client waits.
        assert_eq!(ghost(&[&waits, &seen(None, &[100, 100_000])]), None);
    }

    #[test]
    fn the_evidence_has_the_events_and_the_probe() {
        let released = op(&[(10, granted()), (20, What::Releases), (25, What::Released)]);
        let ghosts = History::new([released, seen(OWN, &[30, 40])].concat()).ghosts(&LIMITS);
        let text = ghosts[0].to_string();
        assert_eq!(ghosts[0].evidence.len(), 5, "{text}");
        assert!(text.contains("gets its release confirmed") && text.contains("0.040000 s  probe of"), "{text}");
    }

    /// Checks random histories of a correct service, and of a faulty service that keeps a grant slightly too long.
    #[test]
    fn random_histories_have_a_ghost_only_if_a_grant_remains_too_long() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut lines = Vec::new();
            let mut now = 0;
            let mut last = None;
            for number in 1..=20_u64 {
                let op = (rng.u64(1..4) << u32::BITS) + number;
                let mut event = |millis, what| lines.push(Event::new(at(millis), op, name(), what).into());
                event(now, What::Asks);
                now += rng.u64(1..50);
                let from = now;
                let confirmed = rng.bool();
                let is_received = confirmed || rng.bool();
                if is_received {
                    event(now + 1, What::Granted { token: token(number), until: at(now + 900) });
                }
                now += if is_received { rng.u64(10..300) } else { rng.u64(0..100) };
                event(now, if is_received { What::Releases } else { What::GaveUp });
                now += if confirmed { rng.u64(0..50) } else { rng.u64(0..1100) };
                let removed_by = now;
                if confirmed {
                    event(now, What::Released);
                }
                lines.extend((from..=removed_by).step_by(50).flat_map(|millis| seen(Some(token(number)), &[millis])));
                last = Some((number, removed_by, confirmed));
            }
            assert_eq!(History::new(lines.clone()).ghosts(&LIMITS), [], "seed {seed}");
            let (number, removed_by, confirmed) = last.unwrap();
            let too_late = if confirmed { removed_by + 1 } else { removed_by + 1101 };
            lines.extend(seen(Some(token(number)), &[too_late]));
            let ghosts = History::new(lines).ghosts(&LIMITS);
            assert_eq!(ghosts.len(), 1, "seed {seed}");
        }
    }
}
