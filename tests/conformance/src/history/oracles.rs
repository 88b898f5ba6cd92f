//! The invariants of a history, and the report of their violations.
use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use lock_core::{LockName, Mode};

use crate::history::{Event, History, Line, Probe};

/// An invariant that every valid [`History`] satisfies.
///
/// Together, the invariants define a mutex with leases and fencing tokens: no grant is made before the previous lease
/// ends, and tokens increase in grant order. A linearizability check would be weaker than these invariants, because it
/// would have to treat lease expiry as a release that no client called.
///
/// An invariant that compares two grants does not apply if both are shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Oracle {
    /// No two acquisitions consider themselves the holder of the same lock at the same time.
    ClaimOverlap,
    /// No grant is received by a client, or observed at the service, while an earlier holder still holds the lock. This
    /// applies even if the new grant ends immediately.
    PrematureGrant,
    /// An acquisition that has lost its lock never considers itself the holder again.
    ClaimAfterLoss,
    /// No two grants of one lock have the same token.
    TokenTwice,
    /// No acquisition is granted two tokens.
    TokenChanged,
    /// If a client received grant A, or a probe observed it, before grant B was requested, then B has a higher token
    /// than A.
    TokenOrder,
    /// The service removes a grant that was released. It also expires a grant on time once the holder stops extending
    /// it.
    GhostLock,
}

/// A violation of an [`Oracle`], with the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The invariant that was violated.
    pub oracle: Oracle,
    /// How long the violation lasted, or zero if it has no duration.
    pub duration: Duration,
    /// The events of the acquisitions involved, in chronological order, and the relevant probes.
    pub evidence: Vec<Line>,
}

impl History {
    /// Returns all violations in this history, except ghost locks. Ghost locks depend on [`Limits`](crate::Limits) and
    /// are reported by [`ghosts`](Self::ghosts).
    ///
    /// A slow machine cannot cause a false positive, because a late request or response only weakens the evidence. For
    /// that reason, the following are not violations:
    ///
    /// - An extension recorded after the previous deadline. The client may have extended the lease automatically in
    ///   between.
    /// - An extension recorded after the release. Its response may have been in flight. The hold still ends when the
    ///   release is sent.
    /// - A probe that finds no holder, or an older token, while the lock is held. The service may respond from a
    ///   lagging replica.
    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        for events in self.by_acquisition().values() {
            violations.extend(self.changed_token(events));
            violations.extend(self.claim_after_loss(events));
        }
        let probes_by_lock = self.probes_by_lock();
        for (name, holds) in &self.holds_by_lock() {
            let probes = probes_by_lock.get(name).map(Vec::as_slice).unwrap_or_default();
            violations.extend(self.overlaps(holds));
            violations.extend(self.successors_seen(holds, probes));
            violations.extend(self.duplicate_tokens(holds));
            for mode in [Mode::Exclusive, Mode::Shared] {
                violations.extend(self.tokens_out_of_order(holds, probes, mode));
            }
        }
        violations
    }

    /// Returns the events of each acquisition, in chronological order.
    pub(crate) fn by_acquisition(&self) -> HashMap<u64, Vec<&Event>> {
        let mut by_op: HashMap<u64, Vec<&Event>> = HashMap::new();
        for event in self.events() {
            by_op.entry(event.op).or_default().push(event);
        }
        by_op
    }

    fn probes_by_lock(&self) -> HashMap<&LockName, Vec<&Probe>> {
        let mut by_lock: HashMap<_, Vec<_>> = HashMap::new();
        for probe in self.probes() {
            by_lock.entry(&probe.name).or_default().push(probe);
        }
        by_lock
    }

    /// Builds a violation whose evidence is the events of the acquisitions `ops`, and the probe `seen`.
    pub(crate) fn violation(&self, oracle: Oracle, duration: Duration, ops: &[u64], seen: Option<&Probe>) -> Violation {
        let events = self.events().iter().filter(|event| ops.contains(&event.op)).cloned().map(Line::from);
        Violation { oracle, duration, evidence: events.chain(seen.cloned().map(Line::from)).collect() }
    }
}

impl Violation {
    /// Returns a summary that gives, for each violated invariant, the number of its violations and the details of the
    /// longest one.
    pub(crate) fn summary(violations: &[Self]) -> String {
        let mut by_oracle: Vec<Vec<&Self>> = Vec::new();
        for violation in violations {
            match by_oracle.iter_mut().find(|group| group[0].oracle == violation.oracle) {
                Some(group) => group.push(violation),
                None => by_oracle.push(vec![violation]),
            }
        }
        let lines = by_oracle.iter().filter_map(|group| {
            let worst = group.iter().max_by_key(|violation| violation.duration)?;
            Some(format!("{} violation(s), worst: {worst}", group.len()))
        });
        lines.collect::<Vec<_>>().join("\n  ")
    }
}

impl fmt::Display for Oracle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClaimOverlap => "two clients held the same lock concurrently",
            Self::PrematureGrant => "a lock was granted while it was still held",
            Self::ClaimAfterLoss => "a client considered itself the holder after it lost the lock",
            Self::TokenTwice => "two grants of the same lock have the same fencing token",
            Self::TokenChanged => "one acquisition was granted two different fencing tokens",
            Self::TokenOrder => "a later grant does not have a higher fencing token",
            Self::GhostLock => "the service stores a lock that no client can still own",
        })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.oracle)?;
        if !self.duration.is_zero() {
            write!(f, ", for {:?}", self.duration)?;
        }
        self.evidence.iter().try_for_each(|event| write!(f, "\n    {event}"))
    }
}

#[cfg(test)]
mod tests;
