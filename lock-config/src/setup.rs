//! Finds the setups that meet some requirements.
use std::time::Duration;

use lock_core::{LockClientBuilder, Scope};

use crate::Scheme;
use crate::catalog::TAKEOVER_DELAY;
use crate::requirement::Requirement;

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
    /// The scope of mutual exclusion.
    pub scope: Scope,
    /// Whether the configuration also needs the field `takeover_delay`.
    pub needs_takeover_delay: bool,
    /// A value for that field.
    pub takeover_delay: Option<Duration>,
}

/// Returns the setups of `scheme` that meet all `requirements`.
pub(crate) fn meeting(scheme: &Scheme, requirements: &[Requirement]) -> Vec<Setup> {
    let meets_all =
        |client: &LockClientBuilder| requirements.iter().all(|needed| needed.is_met_by(&client.capabilities()));
    let mut setups = Vec::new();
    let mut candidates = vec![(scheme.name(), scheme.example())];
    candidates.extend(scheme.catalog.variants.iter().copied());
    for (name, url) in candidates {
        let Ok(mut client) = scheme.builder_at(url) else { continue };
        let needs_takeover_delay = !meets_all(&client);
        if needs_takeover_delay {
            // Both delays limit the TTL, and a setup's lock delay is chosen for the TTL that it needs.
            let plain = client.capabilities();
            let delay = if plain.has_lock_delay { plain.ttl_max } else { TAKEOVER_DELAY };
            let Ok(delayed) = client.takeover_delay(delay) else { continue };
            if !meets_all(&delayed) {
                continue;
            }
            client = delayed;
        }
        let capabilities = client.capabilities();
        setups.push(Setup {
            scheme: scheme.name().to_owned(),
            name: if needs_takeover_delay { format!("{name} + takeover_delay") } else { name.to_owned() },
            url: url.to_owned(),
            conditions: scheme.catalog.conditions_for(requirements, &capabilities),
            scope: capabilities.scope,
            needs_takeover_delay,
            takeover_delay: capabilities.takeover_delay(),
        });
    }
    setups
}
