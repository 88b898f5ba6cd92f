//! The ways to deploy a backend that differ in their guarantees.
use std::time::Duration;

use lock_core::{LockClientBuilder, Weakness};

use crate::Scheme;
use crate::requirement::Requirement;

/// Which requirements a takeover delay meets does not depend on its length.
const ANY_DELAY: Duration = Duration::from_secs(30);

/// The setups of one scheme.
#[derive(Clone, Copy, Default)]
pub(crate) struct Catalog {
    /// The name and URL of each setup besides the scheme's example, the simplest first.
    pub(crate) variants: &'static [(&'static str, &'static str)],
    /// What the servers need in order not to have each weakness.
    pub(crate) conditions: &'static [(Weakness, &'static str)],
}

/// A setup that meets some requirements.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// The name of its scheme.
    pub scheme: String,
    /// The scheme and what distinguishes the setup, such as "redis with lock_delay".
    pub name: String,
    /// A URL to start from.
    pub url: String,
    /// What the servers need for those requirements.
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
        let Ok(client) = scheme.builder_at(url) else { continue };
        let needs_takeover_delay = !meets_all(&client);
        if needs_takeover_delay {
            let Ok(delayed) = client.takeover_delay(ANY_DELAY) else { continue };
            if !meets_all(&delayed) {
                continue;
            }
        }
        setups.push(Setup {
            scheme: scheme.name().to_owned(),
            name: if needs_takeover_delay { format!("{name} + takeover_delay") } else { name.to_owned() },
            url: url.to_owned(),
            conditions: conditions.clone(),
            needs_takeover_delay,
        });
    }
    setups
}
