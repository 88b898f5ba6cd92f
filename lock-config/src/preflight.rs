//! Runs the preflight checks, and compares their findings with a configuration's requirements.
use std::time::Duration;

use lock_core::internal::{URL_LIMIT, truncate};
use lock_core::unstable::check_with_retries;
use lock_core::{Capabilities, Error, Finding, Level, LockClient, Result};

use crate::LockConfig;
use crate::requirement::{Exclusion, Requirement, clock_conditions};

/// Runs the checks of [`Schemes::connect`](crate::Schemes::connect) on a client that was built from `config`. Logs and
/// returns the warnings.
///
/// A short-lived error is retried for a period that is derived from the client's timeouts. Any `Unavailable` error,
/// short-lived or not, is retried until `wait` has elapsed. `on_failure` receives the error and the duration of each
/// failed attempt.
///
/// # Errors
///
/// See [`Schemes::connect`](crate::Schemes::connect).
pub async fn check(
    config: &LockConfig,
    locks: &LockClient,
    wait: Duration,
    on_failure: impl FnMut(&Error, Duration),
) -> Result<Vec<Finding>> {
    let url = truncate(&config.fields()?.address(), URL_LIMIT);
    let mut findings = check_with_retries(locks, wait, on_failure).await.map_err(|error| error.in_context(&url))?;
    let unmet = check_requirements(config, &findings);
    if let Some(error) = unmet.iter().cloned().find_map(Finding::into_error) {
        return Err(error.in_context(&url));
    }
    findings.extend(unmet);
    findings.retain(|finding| finding.level == Level::Warning);
    for finding in &findings {
        log_warning(&url, finding);
    }
    Ok(findings)
}

/// Returns a finding for each requirement of `config` that the preflight's `findings` contradict or put in doubt.
pub fn check_requirements(config: &LockConfig, findings: &[Finding]) -> Vec<Finding> {
    let Ok(fields) = config.fields() else { return Vec::new() };
    let mut unmet = Vec::new();
    for requirement in &fields.require {
        unmet.extend(findings.iter().filter_map(|finding| requirement.check(finding)));
    }
    unmet
}

/// Returns a note for each condition on the servers' clocks that the guarantees of `config` depend on. No check can
/// verify them. `client` has the capabilities of a client that was built from `config`.
pub fn clock_notes(config: &LockConfig, client: &Capabilities) -> Vec<Finding> {
    let Ok(fields) = config.fields() else { return Vec::new() };
    let mut expected = fields.require.clone();
    if client.has_lock_delay && client.takeover_delay().is_some() {
        // Even without a requirement, the two delays together suggest that no combination of their faults matters.
        expected.push(Requirement::Exclusion(Exclusion::DataLoss));
    }
    let note = |condition| {
        let found = format!("mutual exclusion assumes that {condition}");
        Finding::note("assumption", found, "otherwise a lock can have two concurrent holders")
    };
    clock_conditions(&expected, client).into_iter().map(note).collect()
}

fn log_warning(url: &str, finding: &Finding) {
    tracing::event!(
        name: "lock.finding",
        // Released versions log to this target, and applications may filter by it. So the target stays the same,
        // although it differs from this module's name.
        target: "lock_config::schemes",
        tracing::Level::WARN,
        event = "lock.finding",
        %url,
        check = finding.check,
        found = finding.found.as_str(),
        consequence = finding.consequence.as_str(),
        remedy = finding.remedy.as_str(),
        "preflight check reported a warning"
    );
}
