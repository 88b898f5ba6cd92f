//! The events that a backend's assumptions can rule out, and when they occurred in a round.
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use lock_core::{BootTime, Capabilities, Fencing};
use serde::{Deserialize, Serialize};

use super::incident::{Incident, Roles, Span};
use super::schedule::{Fault, ServerFault, WorkerFault};

/// An event that some backend assumes not to happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Hazard {
    /// A primary restarts, or a replica that is promoted later.
    Restart,
    /// A majority of the servers restarts within one TTL.
    MajorityRestart,
    /// A replica is promoted that need not have confirmed every grant.
    Failover,
    /// A replaced primary keeps running, and needs no confirmation from the new one.
    SplitBrain,
    /// A replica is promoted while slots migrate.
    FailoverInMigration,
    /// A leader resumes from a pause during which another was elected.
    PausedLeader,
    /// A primary's clock is set forward.
    ClockForward,
    /// A restart, a failover or a slot migration coincides with a primary's clock that was set, in either direction.
    ClockSkew,
    /// A client's clock is set, in either direction.
    ClientClockSkew,
    /// A server is paused, or a client's requests to it fail or are delayed.
    UnreachableServer,
}

/// A hazard, and when it occurred.
pub(super) type Occurrence = (Hazard, Span);

const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

/// How long a paused server may have run again when the end of its pause is recorded.
const RESUMING: Duration = Duration::from_secs(1);

/// The clauses of [`Capabilities::assumption`], and the hazards that they rule out. A clause that is missing here makes
/// violations count as bugs, so it cannot hide one.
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
    pub(super) exclusion: Vec<Hazard>,
    pub(super) tokens: Vec<Hazard>,
    /// For running a job at most once per period.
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
        // A job needs mutual exclusion and its record, which these backends keep in memory.
        let is_volatile = matches!(capabilities.fencing, Fencing::ClockAssisted | Fencing::Quorum);
        let jobs = exclusion.iter().copied().chain(DATA_LOSS.into_iter().filter(|_| is_volatile)).collect();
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
    /// Returns whether `fault` aims at this hazard. Others can still lead to it, as a pause can lead to a failover.
    pub(super) fn is_aim_of(self, fault: Fault) -> bool {
        match (self, fault) {
            (Self::ClockForward, Fault::Server(_, ServerFault::ClockJump(ttls))) => ttls > 0.0,
            (Self::Restart, Fault::Server(_, ServerFault::Kill))
            | (Self::Failover, Fault::ManualFailover | Fault::PlannedFailover)
            | (Self::SplitBrain, Fault::PlannedFailover)
            | (Self::PausedLeader, Fault::Server(_, ServerFault::Pause))
            | (Self::ClockSkew, Fault::Server(_, ServerFault::ClockJump(_)))
            | (Self::ClientClockSkew, Fault::Worker(_, WorkerFault::ClockJump(_))) => true,
            _ => false,
        }
    }
}

/// What decides whether an incident is a hazard.
#[derive(Clone, Copy, Debug)]
pub(super) struct Topology {
    pub(super) servers: usize,
    pub(super) data_servers: usize,
    pub(super) waits_for_all_replicas: bool,
}

/// Returns the hazards that occurred in a round. A fault of a replica is none until that replica is promoted.
pub(super) fn occurrences(incidents: &[Incident], roles: &Roles, topology: Topology, ttl: Duration) -> Vec<Occurrence> {
    let mut found: Vec<Occurrence> = Vec::new();
    let mut failovers = Vec::from_iter(roles.promotions.iter().map(|(_, span)| *span));
    let mut splits = roles.splits.clone();
    let mut migrations = Vec::new();
    let mut restarts: Vec<(usize, Span)> = Vec::new();
    let mut jumps = Vec::new();
    for Incident { step, injected, from, until } in incidents {
        let span = (*from, *until);
        let promotion = roles.promotions.iter().find(|(server, (_, end))| *server == injected.target && from <= end);
        let as_primary = if injected.was_primary { Some(span) } else { promotion.map(|(_, span)| *span) };
        if makes_a_server_unreachable(step.fault) {
            found.push((Hazard::UnreachableServer, span));
        }
        match step.fault {
            Fault::Server(_, ServerFault::Kill) => restarts.extend(as_primary.map(|span| (injected.target, span))),
            Fault::Server(_, ServerFault::Pause) if injected.was_primary => {
                // It revokes leases in batches, and a later grant may have reused one of them.
                let was_replaced = roles.promotions.iter().any(|(_, promotion)| overlap(*promotion, span));
                found.extend(was_replaced.then_some((Hazard::PausedLeader, (*until - RESUMING, NEVER))));
            }
            Fault::Server(_, ServerFault::ClockJump(ttls)) => {
                found.extend((ttls > 0.0 && injected.was_primary).then_some((Hazard::ClockForward, span)));
                jumps.extend(as_primary);
            }
            Fault::Worker(_, WorkerFault::ClockJump(_)) => found.push((Hazard::ClientClockSkew, (*from, NEVER))),
            Fault::ManualFailover => failovers.push(span),
            Fault::PlannedFailover => {
                failovers.push(span);
                splits.push(span);
            }
            Fault::SlotMigration => migrations.push(span),
            _ => {}
        }
    }
    for (_, span) in &restarts {
        found.push((Hazard::Restart, *span));
        let recent = restarts.iter().filter(|(_, other)| other.0 <= span.0 && span.0 <= other.1 + ttl);
        if 2 * BTreeSet::from_iter(recent.map(|(server, _)| server)).len() > topology.data_servers {
            found.push((Hazard::MajorityRestart, *span));
        }
    }
    let in_migration = failovers.iter().filter(|failover| migrations.iter().any(|span| overlap(**failover, *span)));
    found.extend(in_migration.map(|span| (Hazard::FailoverInMigration, *span)));
    let changes = restarts.iter().map(|(_, span)| span).chain(&failovers).chain(&splits).chain(&migrations);
    for change in changes {
        found.extend(jumps.iter().map(|jump| (Hazard::ClockSkew, (jump.0.max(change.0), jump.1.max(change.1)))));
    }
    if !topology.waits_for_all_replicas {
        found.extend(failovers.iter().map(|span| (Hazard::Failover, *span)));
        found.extend(splits.iter().map(|span| (Hazard::SplitBrain, *span)));
    }
    found
}

fn makes_a_server_unreachable(fault: Fault) -> bool {
    match fault {
        Fault::Server(_, fault) => matches!(fault, ServerFault::Pause | ServerFault::Partition),
        Fault::Worker(_, fault) => !matches!(fault, WorkerFault::Kill | WorkerFault::Pause | WorkerFault::ClockJump(_)),
        _ => false,
    }
}

pub(super) fn overlap(one: Span, other: Span) -> bool {
    one.0 <= other.1 && other.0 <= one.1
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
