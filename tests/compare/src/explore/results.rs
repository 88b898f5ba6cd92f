//! What an exploration has found, as it is saved and printed.
use std::fmt;

use serde::{Deserialize, Serialize};

use super::round::{Round, Subject};
use super::violations::{Kind, healthy_losses};
use crate::hazard::Hazard;
use crate::profile::Profile;
use crate::trial_log::{Line, history};

/// The results for one deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Exploration {
    pub(crate) backend: String,
    pub(crate) profile: Profile,
    pub(crate) seed: u64,
    pub(crate) ttl_ms: u64,
    /// How long the workers ran, excluding replays and the time that the servers took to start.
    pub(crate) seconds: f64,
    pub(crate) rounds: u64,
    pub(crate) faults: usize,
    pub(crate) grants: usize,
    /// The leases that healthy holders lost while at most a minority of the servers had failed.
    pub(crate) healthy_losses: usize,
    /// The errors of rounds and replays that did not complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) errors: Vec<String>,
    /// One discovery for each combination of kind and cause.
    pub(crate) discoveries: Vec<Discovery>,
}

/// A violation, with the smallest schedule that is known to produce it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Discovery {
    pub(crate) kind: Kind,
    /// The hazard that puts the violation outside the backend's assumptions. `None` means that the violation is a bug.
    pub(crate) cause: Option<Hazard>,
    /// The numbers of the rounds in which the violation occurred, counted from 1. Replays have no number and are not
    /// listed.
    pub(crate) rounds: Vec<u64>,
    pub(crate) reduction: Reduction,
    pub(crate) faults: Vec<String>,
    pub(crate) timeline: Vec<Line>,
}

/// How far the faults of a discovery were reduced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reduction {
    /// Either no replay ran, or no replay reproduced the violation.
    None,
    /// The time limit ended the reduction.
    Partial,
    Complete,
}

impl Exploration {
    pub(super) fn new(subject: Subject) -> Self {
        Self {
            backend: subject.deployment.name.to_owned(),
            profile: subject.profile,
            seed: subject.seed,
            ..Self::default()
        }
    }

    /// Adds the counts of a round.
    pub(super) fn add(&mut self, round: &Round) {
        self.ttl_ms = round.ttl.as_millis().try_into().unwrap_or(u64::MAX);
        self.seconds += round.duration.as_secs_f64();
        self.rounds += 1;
        self.faults += round.incidents.len();
        self.grants += history(&round.lines).grants();
        self.healthy_losses += healthy_losses(round);
    }

    pub(crate) fn has_bugs(&self) -> bool {
        self.discoveries.iter().any(|discovery| discovery.cause.is_none())
    }

    /// Returns the deployment's name, followed by "(defaults)" if it was explored with the default timing.
    pub(crate) fn title(&self) -> String {
        format!("{}{}", self.backend, if self.profile == Profile::Defaults { " (defaults)" } else { "" })
    }

    /// Returns the name of a discovery's timeline in the report.
    pub(crate) fn timeline_name(&self, discovery: &Discovery) -> String {
        let name =
            format!("{} {:?} {} {} {}", self.backend, self.profile, self.seed, discovery.kind, discovery.cause());
        name.to_lowercase().replace(' ', "-")
    }

    /// Lists each kind of violation with its causes. Returns "none" if there were no violations and no errors.
    pub(crate) fn outcome(&self) -> String {
        let mut parts = Vec::new();
        for same_kind in self.discoveries.chunk_by(|one, other| one.kind == other.kind) {
            let causes = Vec::from_iter(same_kind.iter().map(Discovery::cause));
            parts.push(format!("{}: {}", same_kind[0].kind, causes.join(", ")));
        }
        if !self.errors.is_empty() {
            parts.push("INCOMPLETE".to_owned());
        }
        if parts.is_empty() { "none".to_owned() } else { parts.join("; ") }
    }
}

impl Discovery {
    pub(crate) fn cause(&self) -> String {
        self.cause.map_or("BUG".to_owned(), |hazard| hazard.to_string())
    }

    pub(crate) fn title(&self) -> String {
        match self.cause {
            Some(hazard) => format!("{}, outside the assumptions ({hazard})", self.kind),
            None => format!("{}, INSIDE THE ASSUMPTIONS", self.kind),
        }
    }
}

impl fmt::Display for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, in rounds {:?}. {}:", self.title(), self.rounds, self.reduction)?;
        if self.faults.is_empty() {
            f.write_str(" no fault")?;
        }
        self.faults.iter().try_for_each(|fault| write!(f, "\n  - {fault}"))
    }
}

impl fmt::Display for Reduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "Not reduced. It followed",
            Self::Partial => "Partly reduced, to",
            Self::Complete => "Reduced to",
        })
    }
}
