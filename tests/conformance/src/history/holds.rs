//! The rules about those who hold a lock, or believe that they do.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{BootTime, FencingToken, LockName, Mode};

use crate::history::oracles::{Oracle, Violation};
use crate::history::process_timeline::ProcessLife;
use crate::history::{Event, History, Probe, What};

/// The period during which an acquisition held a lock, derived from its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hold {
    /// The ID of the acquisition.
    pub op: u64,
    /// The fencing token of the grant.
    pub token: FencingToken,
    /// When the client requested the lock, or boot time zero if the request was not recorded.
    pub asked: BootTime,
    /// When the client received the grant.
    pub granted: BootTime,
    /// When the client stopped considering itself the holder.
    pub end: BootTime,
    /// The mode in which the client requested the lock.
    pub mode: Mode,
}

/// A token that was granted, and who said so.
#[derive(Clone, Copy)]
struct Known<'a> {
    since: BootTime,
    token: FencingToken,
    mode: Mode,
    by: Word<'a>,
}

#[derive(Clone, Copy)]
enum Word<'a> {
    Holder(u64),
    Service(&'a Probe),
}

impl History {
    /// Returns the granted acquisitions of each lock, ordered by when the client received the grant.
    pub fn holds_by_lock(&self) -> HashMap<&LockName, Vec<Hold>> {
        let (lives, mut by_lock) = (self.lives(), HashMap::<_, Vec<_>>::new());
        for events in self.by_acquisition().values() {
            if let Some(mut hold) = Hold::of(events) {
                // A dead process believes nothing, and a service that knows of its end may grant the lock again.
                let last_thought = lives.get(&events[0].process()).and_then(ProcessLife::last_thought);
                hold.end = last_thought.map_or(hold.end, |last| last.min(hold.end));
                by_lock.entry(&events[0].name).or_default().push(hold);
            }
        }
        by_lock.values_mut().for_each(|holds| holds.sort_by_key(|hold| hold.granted));
        by_lock
    }

    pub(crate) fn changed_token(&self, events: &[&Event]) -> Option<Violation> {
        let mut tokens = events.iter().filter_map(|event| match event.what {
            What::Granted { token, .. } => Some(token),
            _ => None,
        });
        let first = tokens.next()?;
        let changed = tokens.any(|token| token != first);
        changed.then(|| self.violation(Oracle::TokenChanged, Duration::ZERO, &[events[0].op], None))
    }

    /// A loss is final: a client that was told of it is not told later that it has the lock beyond that moment.
    pub(crate) fn claim_after_loss(&self, events: &[&Event]) -> Option<Violation> {
        let lost = events.iter().find(|event| event.what == What::Lost)?.at;
        let ends = events.iter().filter(|event| event.at > lost).filter_map(|event| match event.what {
            What::Granted { until, .. } | What::Extended { until } => Some(until),
            _ => None,
        });
        let end = ends.max().filter(|until| *until > lost)?;
        Some(self.violation(Oracle::ClaimAfterLoss, end.since(lost), &[events[0].op], None))
    }

    /// `holds` by grant: each is compared with the conflicting one before it that lasts longest. One that was over
    /// before its holder was told of it has nothing to say: the holder slept meanwhile, and never took itself for one.
    pub(crate) fn overlaps(&self, holds: &[Hold]) -> Vec<Violation> {
        let mut violations = Vec::new();
        let mut longest: HashMap<Mode, Hold> = HashMap::new();
        for hold in holds.iter().filter(|hold| hold.granted <= hold.end) {
            let conflicting = longest.values().filter(|before| before.mode.conflicts_with(hold.mode));
            if let Some(before) = conflicting.max_by_key(|before| before.end).filter(|before| hold.granted < before.end)
            {
                let (ops, early) = ([before.op, hold.op], before.end.since(hold.granted));
                let both_hold = before.end.min(hold.end).since(hold.granted);
                violations.push(self.violation(Oracle::PrematureGrant, early, &ops, None));
                if !both_hold.is_zero() {
                    violations.push(self.violation(Oracle::ClaimOverlap, both_hold, &ops, None));
                }
            }
            if longest.get(&hold.mode).is_none_or(|before| before.end < hold.end) {
                longest.insert(hold.mode, *hold);
            }
        }
        violations
    }

    /// A higher token that the service shows while somebody holds the lock is a grant that came too early, whether or not a
    /// client was told of it. `probes` by time. Of each hold the first that tells, if it was asked for and came within the
    /// hold: at the very moment of its beginning or end, the order is not known.
    pub(crate) fn successors_seen(&self, holds: &[Hold], probes: &[&Probe]) -> Vec<Violation> {
        let of = |hold: &Hold| {
            let first = probes.partition_point(|probe| probe.sent <= hold.granted);
            let mut within = probes[first..].iter().take_while(|probe| probe.sent < hold.end);
            let seen = within.find(|probe| {
                probe.answered < hold.end
                    && probe.mode().conflicts_with(hold.mode)
                    && probe.seen.iter().flatten().any(|token| *token > hold.token)
            })?;
            let early = hold.end.since(seen.answered);
            Some(self.violation(Oracle::PrematureGrant, early, &[hold.op], Some(seen)))
        };
        holds.iter().filter_map(of).collect()
    }

    pub(crate) fn tokens_twice(&self, holds: &[Hold]) -> Vec<Violation> {
        let mut seen: HashMap<FencingToken, Hold> = HashMap::new();
        let mut violations = Vec::new();
        for hold in holds {
            if let Some(before) = seen.insert(hold.token, *hold).filter(|before| before.mode.conflicts_with(hold.mode))
            {
                violations.push(self.violation(Oracle::TokenTwice, Duration::ZERO, &[before.op, hold.op], None));
            }
        }
        violations
    }

    /// Each hold in this `mode` is compared with the highest conflicting token that was known before its request: a
    /// holder had received it, or the service had shown it.
    pub(crate) fn tokens_out_of_order(&self, holds: &[Hold], probes: &[&Probe], mode: Mode) -> Vec<Violation> {
        let told = holds.iter().map(|hold| Known {
            since: hold.granted,
            token: hold.token,
            mode: hold.mode,
            by: Word::Holder(hold.op),
        });
        let shown = probes.iter().flat_map(|probe| {
            let tokens = probe.seen.iter().flatten();
            tokens.map(|token| Known {
                since: probe.answered,
                token: *token,
                mode: probe.mode(),
                by: Word::Service(probe),
            })
        });
        let mut highest: Vec<_> = told.chain(shown).filter(|known| known.mode.conflicts_with(mode)).collect();
        highest.sort_by_key(|known| known.since);
        for at in 1..highest.len() {
            if highest[at].token <= highest[at - 1].token {
                highest[at] = Known { since: highest[at].since, ..highest[at - 1] };
            }
        }
        let mut violations = Vec::new();
        for hold in holds.iter().filter(|hold| hold.mode == mode) {
            let known_before = highest.partition_point(|known| known.since < hold.asked);
            let before = known_before.checked_sub(1).map(|last| highest[last]);
            if let Some(before) = before.filter(|before| before.token >= hold.token) {
                let (ops, seen) = match before.by {
                    Word::Holder(op) => (vec![op, hold.op], None),
                    Word::Service(probe) => (vec![hold.op], Some(probe)),
                };
                violations.push(self.violation(Oracle::TokenOrder, Duration::ZERO, &ops, seen));
            }
        }
        violations
    }
}

impl Probe {
    fn mode(&self) -> Mode {
        if self.is_shared { Mode::Shared } else { Mode::Exclusive }
    }
}

impl Hold {
    /// From the grant that was told to the first of: the release that was sent, the loss that was told, the deadline.
    fn of(events: &[&Event]) -> Option<Self> {
        let (granted, token, mut until) = events.iter().find_map(|event| match event.what {
            What::Granted { token, until } => Some((event.at, token, until)),
            _ => None,
        })?;
        let (mut asked, mut ended) = (None, None);
        for event in events {
            match event.what {
                What::Asks | What::AsksShared => asked = asked.or(Some(event.at)),
                What::Extended { until: extended } => until = until.max(extended),
                What::Releases | What::Lost => ended = ended.or(Some(event.at)),
                _ => {}
            }
        }
        let asked = asked.unwrap_or(BootTime::from_boot(Duration::ZERO));
        let end = ended.map_or(until, |ended| ended.min(until));
        let mode =
            if events.iter().any(|event| event.what == What::AsksShared) { Mode::Shared } else { Mode::Exclusive };
        Some(Self { op: events[0].op, token, asked, granted, end, mode })
    }
}
