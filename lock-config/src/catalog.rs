//! The setups of the built-in schemes: the different ways to deploy a backend, each of which has its own guarantees.
use std::time::Duration;

use lock_core::{Capabilities, Weakness};

use crate::requirement::{Exclusion, Requirement, clock_conditions};

/// The usual takeover delay of a setup that needs one. It has to be at least the TTL, so it is the default TTL.
pub(crate) const TAKEOVER_DELAY: Duration = Duration::from_secs(30);

/// The setups of one scheme.
#[derive(Clone, Copy, Default)]
pub(crate) struct Catalog {
    /// The name and URL of each setup, ordered from simplest to most complex. The scheme's example URL is also a setup,
    /// but is not listed here.
    pub(crate) variants: &'static [(&'static str, &'static str)],
    /// Pairs of a weakness and the condition that the servers must meet to avoid it.
    pub(crate) conditions: &'static [(Weakness, &'static str)],
    /// What the servers need if the clients have both a lock delay and a takeover delay.
    pub(crate) with_both_delays: Option<&'static str>,
    /// The rows of the overview that follow the one for the scheme's example URL.
    pub(crate) overview: &'static [Step],
}

/// How a row of the overview differs from the previous one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// It starts again with this URL.
    Url(&'static str),
    UrlOption(&'static str),
    /// Without this step, a failover is unsafe whatever the backend declares.
    SynchronousStandby,
    TakeoverDelay,
}

impl Catalog {
    pub(crate) fn with_conditions(conditions: &'static [(Weakness, &'static str)]) -> Self {
        Self { conditions, ..Self::default() }
    }

    pub(crate) fn needs_synchronous_standby(&self) -> bool {
        self.overview.contains(&Step::SynchronousStandby)
    }

    /// Returns the conditions that the servers must meet, so that `requirements` hold for `client`.
    pub(crate) fn conditions_for(&self, requirements: &[Requirement], client: &Capabilities) -> Vec<&'static str> {
        let mut conditions = Vec::new();
        for &(weakness, condition) in self.conditions {
            if requirements.iter().any(|needed| needed.is_defeated_by(weakness)) {
                conditions.push(condition);
            }
        }
        if client.is_sharded && requirements.contains(&Requirement::Exclusion(Exclusion::Failover)) {
            conditions.push("no failover during a resharding");
        }
        conditions.extend(self.setting_for_delays(client));
        conditions.extend(clock_conditions(requirements, client));
        conditions
    }

    pub(crate) fn setting_for_delays(&self, client: &Capabilities) -> Option<&'static str> {
        self.with_both_delays.filter(|_| client.has_lock_delay && client.takeover_delay().is_some())
    }
}

pub(crate) const REDIS: Catalog = Catalog {
    variants: &[
        ("redis with lock_delay", "redis://localhost?lock_delay=30s"),
        ("redis with replicas", "redis://localhost?replicas=1"),
        ("redis with Sentinel", "redis+sentinel://one,two,three/main"),
        ("redis with Sentinel and replicas", "redis+sentinel://one,two,three/main?replicas=2"),
        (
            "redis with Sentinel, replicas and lock_delay",
            "redis+sentinel://one,two,three/main?replicas=2&lock_delay=90s",
        ),
        ("redis cluster", "redis+cluster://one,two,three"),
        ("redis cluster with replicas", "redis+cluster://one,two,three?replicas=1"),
        (
            "redis cluster with replicas and lock_delay",
            "redis+cluster://one,two,three?replicas=1&lock_delay=90s&prefix={locks}:",
        ),
    ],
    conditions: &[
        (Weakness::UnsafeFailover, "replicas= counts every replica of a primary"),
        (Weakness::Eviction, "maxmemory-policy noeviction"),
    ],
    // The two delays alone do not cover a restart that is followed by a clock jump.
    with_both_delays: Some("appendfsync always"),
    overview: &[
        Step::Url("redis://localhost?lock_delay=30s"),
        Step::Url("redis://localhost?replicas=1"),
        Step::Url("redis+sentinel://one,two,three/main"),
        Step::UrlOption("replicas=2"),
        Step::UrlOption("lock_delay=30s"),
        Step::TakeoverDelay,
        Step::Url("redis+cluster://one,two,three"),
        Step::UrlOption("replicas=1"),
    ],
};

pub(crate) const POSTGRES: Catalog = Catalog {
    variants: &[],
    conditions: &[
        (Weakness::LostWrites, "fsync=on"),
        (Weakness::UnsafeFailover, "one or more standbys, all synchronous"),
    ],
    with_both_delays: None,
    overview: &[Step::SynchronousStandby, Step::TakeoverDelay],
};

pub(crate) const KUBERNETES: Catalog =
    Catalog { variants: &[], conditions: &[], with_both_delays: None, overview: &[Step::TakeoverDelay] };
