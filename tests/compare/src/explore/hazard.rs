//! Hazards: events that a backend can assume will not happen. This module also determines which hazards each backend
//! rules out.
use std::fmt;

use lock_core::{Capabilities, Fencing};
use serde::{Deserialize, Serialize};

use super::schedule::{Fault, ServerFault, WorkerFault};

/// An event that some backend assumes not to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hazard {
    /// A primary restarts, or a replica restarts and is promoted later.
    Restart,
    /// A majority of the servers restarts within one TTL.
    MajorityRestart,
    /// A replica is promoted although it was not required to confirm every grant.
    Failover,
    /// A replaced primary keeps running, and can grant locks without confirmation from the new primary.
    SplitBrain,
    /// A replica is promoted while slots migrate.
    FailoverInMigration,
    /// A leader resumes from a pause during which another leader was elected.
    PausedLeader,
    /// A primary's clock is set forward.
    ClockForward,
    /// A primary's clock is set forward or back, and a restart, a failover or a slot migration occurs as well.
    ClockSkew,
    /// A client's clock is set forward or back.
    ClientClockSkew,
    /// A server is paused, or a client's requests to it fail or are delayed.
    UnreachableServer,
}

/// Maps each clause of [`Capabilities::assumption`] to the hazards that it rules out. If a clause is missing from this
/// list, the violations that it would explain are reported as bugs. An omission therefore cannot hide a bug.
const CLAUSES: &[(&str, &[Hazard])] = &[
    ("(no restart,", &[Hazard::Restart]),
    ("(no restart, failover,", &[Hazard::Failover, Hazard::SplitBrain]),
    ("the replica that a failover promotes has confirmed", &[Hazard::Failover, Hazard::SplitBrain]),
    ("no promotion of a lagging", &[Hazard::Failover, Hazard::SplitBrain]),
    ("no replaced primary keeps granting", &[Hazard::SplitBrain]),
    ("no shard fails over while slots migrate", &[Hazard::FailoverInMigration]),
    ("no majority of the servers restarts", &[Hazard::MajorityRestart]),
    ("no leader resumes from a pause", &[Hazard::PausedLeader]),
    ("set forward", &[Hazard::ClockForward]),
    ("jump forward", &[Hazard::ClockForward]),
    ("is ahead of", &[Hazard::ClockSkew]),
    ("every server responds to each extension", &[Hazard::UnreachableServer]),
    ("agree within", &[Hazard::ClockSkew]),
];

const DATA_LOSS: [Hazard; 3] = [Hazard::Restart, Hazard::Failover, Hazard::SplitBrain];

/// The hazards that each guarantee of a backend does not cover.
#[derive(Clone, Debug, Default)]
pub(super) struct Assumptions {
    /// The hazards that can break mutual exclusion.
    pub(super) exclusion: Vec<Hazard>,
    /// The hazards that can make a fencing token repeat or go backwards.
    pub(super) tokens: Vec<Hazard>,
    /// The hazards that can make a periodic job run twice in one period.
    pub(super) jobs: Vec<Hazard>,
}

impl Assumptions {
    pub(super) fn declared_by(capabilities: &Capabilities) -> Self {
        let clauses = CLAUSES.iter().filter(|(clause, _)| capabilities.assumption.contains(clause));
        let exclusion = Vec::from_iter(clauses.flat_map(|(_, hazards)| *hazards).copied());
        let tokens = match capabilities.fencing {
            Fencing::BestEffort if capabilities.assumption.contains("the clients' clocks agree") => {
                vec![Hazard::ClientClockSkew]
            }
            Fencing::BestEffort => DATA_LOSS.into(),
            Fencing::ClockAssisted | Fencing::DurableClockAssisted => vec![Hazard::ClockSkew],
            Fencing::Quorum => vec![Hazard::MajorityRestart],
            _ => Vec::new(),
        };
        // A job depends on mutual exclusion, and also on the record of its last run. The backends with the two kinds of
        // fencing below keep that record in memory, so any loss of data can make the job run again.
        let mut jobs = exclusion.clone();
        if matches!(capabilities.fencing, Fencing::ClockAssisted | Fencing::Quorum) {
            jobs.extend(DATA_LOSS);
        }
        Self { exclusion, tokens, jobs }
    }

    /// Removes the hazards that end a grant early without losing data, since a takeover delay covers those.
    pub(super) fn add_takeover_delay(&mut self) {
        let remains =
            |hazard: &Hazard| !matches!(hazard, Hazard::ClockForward | Hazard::ClockSkew | Hazard::PausedLeader);
        self.exclusion.retain(remains);
        self.jobs.retain(remains);
    }
}

impl Hazard {
    /// Returns whether `fault` is meant to cause this hazard. Other faults can still lead to it, as a pause can lead to
    /// a failover.
    pub(super) fn is_aim_of(self, fault: Fault) -> bool {
        match self {
            Self::Restart => matches!(fault, Fault::Server(_, ServerFault::Kill)),
            Self::Failover => matches!(fault, Fault::ManualFailover | Fault::PlannedFailover),
            Self::SplitBrain => matches!(fault, Fault::PlannedFailover),
            Self::PausedLeader => matches!(fault, Fault::Server(_, ServerFault::Pause)),
            Self::ClockForward => matches!(fault, Fault::Server(_, ServerFault::ClockJump(ttls)) if ttls > 0.0),
            Self::ClockSkew => matches!(fault, Fault::Server(_, ServerFault::ClockJump(_))),
            Self::ClientClockSkew => matches!(fault, Fault::Worker(_, WorkerFault::ClockJump(_))),
            Self::MajorityRestart | Self::FailoverInMigration | Self::UnreachableServer => false,
        }
    }
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restart => "restart",
            Self::MajorityRestart => "restart of a majority",
            Self::Failover => "failover",
            Self::SplitBrain => "split brain",
            Self::FailoverInMigration => "failover during resharding",
            Self::PausedLeader => "paused leader",
            Self::ClockForward => "clock jump",
            Self::ClockSkew => "clock skew",
            Self::ClientClockSkew => "client clock skew",
            Self::UnreachableServer => "unreachable server",
        })
    }
}

#[cfg(test)]
mod tests {
    use Hazard::*;

    use super::*;

    #[test]
    fn each_backend_declares_the_hazards_that_its_manual_names() {
        let confirmed = [Restart, Failover, SplitBrain, ClockForward, ClockSkew];
        let expected: &[(&str, &[Hazard])] = &[
            ("file:/tmp/locks", &[]),
            ("redis://a", &[Restart, Failover, SplitBrain, ClockForward]),
            ("redis://a?lock_delay=2s", &[SplitBrain, ClockForward]),
            ("redis+sentinel://a/main", &[Restart, Failover, SplitBrain, ClockForward]),
            ("redis+sentinel://a/main?replicas=1", &confirmed),
            (
                "redis+cluster://a?replicas=1",
                &[Restart, Failover, SplitBrain, FailoverInMigration, ClockForward, ClockSkew],
            ),
            ("redlock://a,b,c", &[MajorityRestart, ClockForward]),
            ("etcd://a", &[PausedLeader]),
            ("zookeeper://a", &[]),
            ("mysql://user@a/b", &[Failover, SplitBrain, ClockForward, ClockSkew]),
            ("postgres://user@a", &[Failover, SplitBrain, ClockForward, ClockSkew]),
            ("kubernetes://default?server=http://a", &[ClockForward, ClockSkew]),
            ("s3://bucket", &[ClockForward, ClockSkew]),
            ("redis-counter://a", &[Restart, Failover, SplitBrain, ClockForward]),
            ("redlock-classic://a,b,c", &[Restart, ClockForward]),
            ("rslock://a,b,c", &[Restart, ClockForward, UnreachableServer]),
        ];
        for (url, hazards) in expected {
            assert_eq!(
                Assumptions::declared_by(crate::client(url).unwrap().capabilities()).exclusion,
                *hazards,
                "{url}"
            );
        }
    }
}
