//! Hazards: events that a backend can assume will not happen. A violation that follows such an event is a trade-off,
//! and any other is a bug.
use std::fmt;

use lock_core::{Capabilities, ExpiryClock, Fencing, Restart};
use serde::{Deserialize, Serialize};

use crate::baselines::{CLASSIC_REDLOCK, DEFAULT_REDLOCK, RSLOCK};
use crate::rule::Rule;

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
    /// All servers are restored from an older backup.
    Restore,
}

const FAILOVERS: [Hazard; 2] = [Hazard::Failover, Hazard::SplitBrain];
const DATA_LOSS: [Hazard; 4] = [Hazard::Restart, Hazard::Failover, Hazard::SplitBrain, Hazard::Restore];

/// The hazards that each guarantee of a backend does not cover.
#[derive(Clone, Debug, Default)]
pub(crate) struct Assumptions {
    /// The hazards that can break mutual exclusion.
    pub(crate) exclusion: Vec<Hazard>,
    /// The hazards that can make a fencing token repeat or go backwards.
    pub(crate) tokens: Vec<Hazard>,
    /// The hazards that can make a periodic job run twice in one period.
    pub(crate) jobs: Vec<Hazard>,
}

impl Assumptions {
    /// Derives the assumptions from the typed fields of `client`, the capabilities of a client at `url`.
    pub(crate) fn of(url: &str, client: &Capabilities) -> Self {
        let mut exclusion = server_hazards(client);
        exclusion.extend(clock_hazards(client));
        let mut tokens = token_hazards(client.fencing);

        // Capabilities have no field for these properties of the built-in schemes.
        match url.split([':', '+']).next().unwrap_or_default() {
            // A failover is safe only if every replica confirms every grant, and then it does not count as a hazard. A
            // lock delay covers a failover in which the old primary stops.
            "redis" | "valkey" | "postgres" | "postgresql" => {
                exclusion.extend(FAILOVERS);
                exclusion.retain(|hazard| !(client.has_lock_delay && *hazard == Hazard::Failover));
            }
            // A minority of the servers may restart.
            "redlock" | DEFAULT_REDLOCK => {
                exclusion.retain(|hazard| *hazard != Hazard::Restart);
                exclusion.push(Hazard::MajorityRestart);
            }
            // The tokens are the clients' timestamps.
            CLASSIC_REDLOCK => tokens = vec![Hazard::ClientClockSkew],
            RSLOCK => {
                tokens = vec![Hazard::ClientClockSkew];
                exclusion.push(Hazard::UnreachableServer);
            }
            _ => {}
        }
        exclusion.sort_unstable();
        exclusion.dedup();

        // A job depends on mutual exclusion, and also on the record of its last run. The backends with the two kinds of
        // fencing below keep that record in memory, so any loss of data can make the job run again.
        let mut jobs = exclusion.clone();
        if matches!(client.fencing, Fencing::ClockAssisted | Fencing::Quorum) {
            jobs.extend(DATA_LOSS);
        }
        Self { exclusion, tokens, jobs }
    }

    /// Returns whether a violation of `rule` contradicts a guarantee, given the `hazards` that preceded it.
    pub(crate) fn is_bug(&self, rule: Rule, hazards: &[Hazard]) -> bool {
        let uncovered = match rule {
            Rule::OneHolder => &self.exclusion,
            Rule::RisingTokens => &self.tokens,
            _ => return false,
        };
        !hazards.iter().any(|hazard| uncovered.contains(hazard))
    }
}

/// Returns the failures of servers that can produce two concurrent holders.
fn server_hazards(client: &Capabilities) -> Vec<Hazard> {
    let mut hazards = Vec::new();
    if !client.has_lock_delay && client.restart < Restart::TokensNoHolders {
        hazards.push(Hazard::Restart);
    }
    if !client.is_failover_safe {
        hazards.extend(FAILOVERS);
    }
    if client.is_sharded {
        hazards.push(Hazard::FailoverInMigration);
    }
    if client.has_paused_leader_risk {
        hazards.push(Hazard::PausedLeader);
    }
    if !client.has_lock_delay {
        hazards.push(Hazard::Restore);
    }
    hazards
}

/// Returns the changes of clocks that can produce two concurrent holders.
fn clock_hazards(client: &Capabilities) -> Vec<Hazard> {
    if client.is_clock_jump_safe {
        return Vec::new();
    }
    if client.expiry_clock == ExpiryClock::Client {
        return vec![Hazard::ClientClockSkew];
    }
    // Skew matters only if another server process takes over a lock and expires it. A lock delay outlasts the lease.
    let is_taken_over = client.is_failover_safe || client.restart == Restart::Everything;
    if client.is_sharded || (is_taken_over && !client.has_lock_delay) {
        return vec![Hazard::ClockForward, Hazard::ClockSkew];
    }
    vec![Hazard::ClockForward]
}

fn token_hazards(fencing: Fencing) -> Vec<Hazard> {
    match fencing {
        Fencing::ClockAssisted | Fencing::DurableClockAssisted => vec![Hazard::ClockSkew],
        Fencing::Consensus => vec![Hazard::Restore],
        Fencing::Quorum => vec![Hazard::MajorityRestart, Hazard::Restore],
        Fencing::Durable => vec![Hazard::Failover, Hazard::SplitBrain, Hazard::Restore],
        _ => DATA_LOSS.into(),
    }
}

impl Hazard {
    /// Returns the hazards that the scenario with this ID causes.
    pub(crate) fn of_scenario(id: &str, waits_for_all_replicas: bool) -> Vec<Self> {
        let mut hazards = match id {
            "S2" | "S5" | "S6" | "S8" => vec![Self::UnreachableServer],
            "S9" => vec![Self::Restart],
            "S10" => vec![Self::Failover],
            "S11" => vec![Self::SplitBrain],
            "S12" => vec![Self::ClockForward, Self::ClientClockSkew],
            "S13" => vec![Self::PausedLeader, Self::SplitBrain],
            "S14" => vec![Self::Restart, Self::Failover],
            "S16" => vec![Self::Restart, Self::MajorityRestart, Self::Failover],
            "S20" | "S21" => vec![Self::ClockSkew, Self::Failover],
            "S22" => vec![Self::ClockSkew, Self::Restart, Self::MajorityRestart],
            "S23" => vec![Self::ClientClockSkew],
            "S24" => vec![Self::Restore],
            "S25" => vec![Self::Restart, Self::MajorityRestart],
            _ => Vec::new(),
        };
        if waits_for_all_replicas {
            hazards.retain(|hazard| !FAILOVERS.contains(hazard));
        }
        hazards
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
            Self::Restore => "restore",
        })
    }
}

#[cfg(test)]
mod tests {
    use Hazard::*;
    use lock_core::Scope;

    use super::{Assumptions, Capabilities, Hazard, Rule};

    #[test]
    fn each_backend_declares_the_hazards_that_its_manual_names() {
        let replicated = [Failover, SplitBrain, ClockForward, ClockSkew, Restore];
        let in_memory = [Restart, Failover, SplitBrain, ClockForward, Restore];
        let expected: &[(&str, &[Hazard])] = &[
            ("redis://a", &in_memory),
            ("redis://a?lock_delay=2s", &[SplitBrain, ClockForward]),
            ("redis+sentinel://a/main", &in_memory),
            ("redis+sentinel://a/main?replicas=1", &[Restart, Failover, SplitBrain, ClockForward, ClockSkew, Restore]),
            (
                "redis+cluster://a?replicas=1",
                &[Restart, Failover, SplitBrain, FailoverInMigration, ClockForward, ClockSkew, Restore],
            ),
            ("redlock://a,b,c", &[MajorityRestart, Failover, SplitBrain, ClockForward, Restore]),
            ("etcd://a", &[PausedLeader, Restore]),
            ("etcd://a#takeover_delay=2s", &[Restore]),
            ("zookeeper://a", &[Restore]),
            ("mysql://user@a/b", &replicated),
            ("postgres://user@a", &replicated),
            ("postgres://user@a#takeover_delay=2s", &[Failover, SplitBrain, Restore]),
            ("kubernetes://default?server=http://a", &[ClockForward, ClockSkew, Restore]),
            ("s3://bucket", &replicated),
            ("redis-counter://a", &in_memory),
            ("redlock-classic://a,b,c", &in_memory),
            ("rslock://a,b,c", &[Restart, Failover, SplitBrain, ClockForward, UnreachableServer, Restore]),
        ];
        for (url, hazards) in expected {
            let assumptions = Assumptions::of(url, crate::client(url).unwrap().capabilities());
            assert_eq!(assumptions.exclusion, *hazards, "{url}");
        }
    }

    #[test]
    fn the_typed_fields_decide_whatever_the_assumption_says() {
        let is_bug = |client: &Capabilities, scenario| {
            Assumptions::of("own://a", client).is_bug(Rule::OneHolder, &Hazard::of_scenario(scenario, false))
        };
        let scenarios = ["S1", "S9", "S10", "S12"];
        let mut client = Capabilities::new(Scope::Network, "the store keeps its acknowledged writes");
        assert_eq!(scenarios.map(|scenario| is_bug(&client, scenario)), [true, false, false, false]);

        client.assumption = "the server keeps its data (no restart, failover, flush), and no clock is set forward";
        client.restart = lock_core::Restart::Everything;
        client.is_clock_jump_safe = true;
        assert_eq!(scenarios.map(|scenario| is_bug(&client, scenario)), [true, true, false, true]);

        client.is_failover_safe = true;
        assert_eq!(scenarios.map(|scenario| is_bug(&client, scenario)), [true; 4]);
    }
}
