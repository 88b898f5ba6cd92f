//! Checks mutual exclusion and token order, from the periods in which clients held each lock.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{BootTime, FencingToken, LockName, Mode};

use crate::history::oracles::{Oracle, Violation};
use crate::history::process_timeline::ProcessTimeline;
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

/// A token that is known to have been granted, with when and how it became known.
#[derive(Clone, Copy)]
struct KnownToken<'a> {
    since: BootTime,
    token: FencingToken,
    mode: Mode,
    source: Source<'a>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    /// The acquisition with this ID received the token.
    Holder(u64),
    /// This probe saw the token at the service.
    Service(&'a Probe),
}

impl History {
    /// Returns the granted acquisitions of each lock, ordered by when the client received the grant.
    pub fn holds_by_lock(&self) -> HashMap<&LockName, Vec<Hold>> {
        let timelines = self.timelines();
        let mut by_lock: HashMap<&LockName, Vec<Hold>> = HashMap::new();
        for events in self.by_acquisition().values() {
            if let Some(mut hold) = Hold::from_events(events) {
                // End the hold when its process last ran. A dead process holds nothing, and a service that detects the
                // death is allowed to grant the lock again.
                let timeline = timelines.get(&events[0].process());
                if let Some(last_active) = timeline.and_then(ProcessTimeline::last_active) {
                    hold.end = hold.end.min(last_active);
                }
                by_lock.entry(&events[0].name).or_default().push(hold);
            }
        }
        for holds in by_lock.values_mut() {
            holds.sort_by_key(|hold| hold.granted);
        }
        by_lock
    }

    /// Returns a violation if the `events` of one acquisition contain grants with different tokens.
    pub(crate) fn changed_token(&self, events: &[&Event]) -> Option<Violation> {
        let mut tokens = events.iter().filter_map(|event| match event.what {
            What::Granted { token, .. } => Some(token),
            _ => None,
        });
        let first = tokens.next()?;
        if tokens.all(|token| token == first) {
            return None;
        }
        Some(self.violation(Oracle::TokenChanged, Duration::ZERO, &[events[0].op], None))
    }

    /// Returns a violation if the `events` of one acquisition show that it claimed the lock after losing it. A loss is
    /// final: no grant or extension that is recorded after the loss may have a deadline later than the loss.
    pub(crate) fn claim_after_loss(&self, events: &[&Event]) -> Option<Violation> {
        let lost = events.iter().find(|event| event.what == What::Lost)?.at;
        let ends = events.iter().filter(|event| event.at > lost).filter_map(|event| match event.what {
            What::Granted { until, .. } | What::Extended { until } => Some(until),
            _ => None,
        });
        let end = ends.max()?;
        if end <= lost {
            return None;
        }
        Some(self.violation(Oracle::ClaimAfterLoss, end.since(lost), &[events[0].op], None))
    }

    /// Finds holds that began before a conflicting hold had ended. `holds` must be ordered by the time of their grants.
    ///
    /// Each hold is compared with one earlier hold: of those that conflict with it, the one that ends last. A hold is
    /// ignored if its lease had already expired when the client received the grant. Such a client was paused, and never
    /// acted as the holder.
    pub(crate) fn overlaps(&self, holds: &[Hold]) -> Vec<Violation> {
        let mut violations = Vec::new();
        let mut last_to_end_by_mode: HashMap<Mode, Hold> = HashMap::new();
        for hold in holds.iter().filter(|hold| hold.granted <= hold.end) {
            let conflicting = last_to_end_by_mode.values().filter(|before| before.mode.conflicts_with(hold.mode));
            let last_to_end = conflicting.max_by_key(|before| before.end);
            if let Some(before) = last_to_end
                && hold.granted < before.end
            {
                let ops = [before.op, hold.op];
                let early = before.end.since(hold.granted);
                let overlap = before.end.min(hold.end).since(hold.granted);
                violations.push(self.violation(Oracle::PrematureGrant, early, &ops, None));
                if !overlap.is_zero() {
                    violations.push(self.violation(Oracle::ClaimOverlap, overlap, &ops, None));
                }
            }
            if last_to_end_by_mode.get(&hold.mode).is_none_or(|before| before.end < hold.end) {
                last_to_end_by_mode.insert(hold.mode, *hold);
            }
        }
        violations
    }

    /// Finds probes that saw a higher token during a hold. The higher token is a premature grant, even if no client
    /// received it. `probes` must be in chronological order.
    ///
    /// A probe counts only if it lies strictly within the hold, because the order of events with equal timestamps is
    /// unknown. For each hold, only the first such probe is reported.
    pub(crate) fn successors_seen(&self, holds: &[Hold], probes: &[&Probe]) -> Vec<Violation> {
        let check = |hold: &Hold| {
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
        holds.iter().filter_map(check).collect()
    }

    pub(crate) fn duplicate_tokens(&self, holds: &[Hold]) -> Vec<Violation> {
        let mut seen: HashMap<FencingToken, Hold> = HashMap::new();
        let mut violations = Vec::new();
        for hold in holds {
            let same_token = seen.insert(hold.token, *hold);
            if let Some(before) = same_token
                && before.mode.conflicts_with(hold.mode)
            {
                violations.push(self.violation(Oracle::TokenTwice, Duration::ZERO, &[before.op, hold.op], None));
            }
        }
        violations
    }

    /// Finds holds in `mode` whose token is too low. A hold's token must be higher than every conflicting token that
    /// was known before the hold was requested. A token is known once a holder has received it or a probe has seen it.
    pub(crate) fn tokens_out_of_order(&self, holds: &[Hold], probes: &[&Probe], mode: Mode) -> Vec<Violation> {
        let known_token = |since, token, mode, source| KnownToken { since, token, mode, source };
        let received =
            holds.iter().map(|hold| known_token(hold.granted, hold.token, hold.mode, Source::Holder(hold.op)));
        let observed = probes.iter().flat_map(|probe| {
            let tokens = probe.seen.iter().flatten();
            tokens.map(|token| known_token(probe.answered, *token, probe.mode(), Source::Service(probe)))
        });
        let mut highest: Vec<_> = received.chain(observed).filter(|known| known.mode.conflicts_with(mode)).collect();
        highest.sort_by_key(|known| known.since);
        // Turn the list into a running maximum: each entry gets the highest token that was known at that entry's time.
        for index in 1..highest.len() {
            if highest[index].token <= highest[index - 1].token {
                highest[index] = KnownToken { since: highest[index].since, ..highest[index - 1] };
            }
        }
        let mut violations = Vec::new();
        for hold in holds.iter().filter(|hold| hold.mode == mode) {
            let known_before = highest.partition_point(|known| known.since < hold.asked);
            let Some(highest_known) = highest[..known_before].last() else { continue };
            if highest_known.token >= hold.token {
                let (ops, seen) = match highest_known.source {
                    Source::Holder(op) => (vec![op, hold.op], None),
                    Source::Service(probe) => (vec![hold.op], Some(probe)),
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
    /// Derives the hold from the events of one acquisition, or returns `None` if the acquisition got no grant.
    ///
    /// A hold starts when the client receives the grant. It ends at the release, the loss or the lease deadline,
    /// whichever comes first.
    fn from_events(events: &[&Event]) -> Option<Self> {
        let (granted, token, mut until) = events.iter().find_map(|event| match event.what {
            What::Granted { token, until } => Some((event.at, token, until)),
            _ => None,
        })?;
        let mut requested = None;
        let mut ended = None;
        for event in events {
            match event.what {
                What::Asks | What::AsksShared => requested = requested.or(Some(event.at)),
                What::Extended { until: extended } => until = until.max(extended),
                What::Releases | What::Lost => ended = ended.or(Some(event.at)),
                _ => {}
            }
        }
        let asked = requested.unwrap_or(BootTime::from_boot(Duration::ZERO));
        let end = ended.map_or(until, |ended| ended.min(until));
        let is_shared = events.iter().any(|event| event.what == What::AsksShared);
        let mode = if is_shared { Mode::Shared } else { Mode::Exclusive };
        Some(Self { op: events[0].op, token, asked, granted, end, mode })
    }
}
