//! Setups: the different ways to deploy a backend, each of which has its own guarantees.
use std::time::Duration;

use lock_core::{LockClientBuilder, Weakness};

use crate::Scheme;
use crate::requirement::{Requirement, clock_conditions};

/// An arbitrary takeover delay. Its length has no effect on which requirements a setup meets.
const ANY_DELAY: Duration = Duration::from_secs(30);

/// The setups of one scheme.
#[derive(Clone, Copy, Default)]
pub(crate) struct Catalog {
    /// The name and URL of each setup, ordered from simplest to most complex. The scheme's example URL is also a setup,
    /// but is not listed here.
    pub(crate) variants: &'static [(&'static str, &'static str)],
    /// Pairs of a weakness and the condition that the servers must meet to avoid it.
    pub(crate) conditions: &'static [(Weakness, &'static str)],
}

/// A setup that meets a given list of requirements.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The name of its scheme.
    pub scheme: String,
    /// The scheme and what distinguishes the setup, such as "redis with lock_delay".
    pub name: String,
    /// A URL to start from.
    pub url: String,
    /// The conditions that the servers must meet for the requirements to hold.
    pub conditions: Vec<&'static str>,
    /// Whether the configuration also needs the field `takeover_delay`.
    pub needs_takeover_delay: bool,
}

/// Returns the setups of `scheme` that meet all `requirements`.
pub(crate) fn meeting(scheme: &Scheme, requirements: &[Requirement]) -> Vec<Setup> {
    let mut conditions = Vec::new();
    for &(weakness, condition) in scheme.catalog.conditions {
        if requirements.iter().any(|needed| needed.is_defeated_by(weakness)) {
            conditions.push(condition);
        }
    }
    let meets_all =
        |client: &LockClientBuilder| requirements.iter().all(|needed| needed.is_met_by(&client.capabilities()));
    let mut setups = Vec::new();
    let mut candidates = vec![(scheme.name(), scheme.example())];
    candidates.extend(scheme.catalog.variants.iter().copied());
    for (name, url) in candidates {
        let Ok(mut client) = scheme.builder_at(url) else { continue };
        let needs_takeover_delay = !meets_all(&client);
        if needs_takeover_delay {
            let Ok(delayed) = client.takeover_delay(ANY_DELAY) else { continue };
            if !meets_all(&delayed) {
                continue;
            }
            client = delayed;
        }
        let mut conditions = conditions.clone();
        conditions.extend(clock_conditions(requirements, &client.capabilities()));
        setups.push(Setup {
            scheme: scheme.name().to_owned(),
            name: if needs_takeover_delay { format!("{name} + takeover_delay") } else { name.to_owned() },
            url: url.to_owned(),
            conditions,
            needs_takeover_delay,
        });
    }
    setups
}
