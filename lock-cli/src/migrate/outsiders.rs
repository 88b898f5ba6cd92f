//! Reports the clients that use only one service of a migration.
use lock_core::internal::quoted;
use lock_core::unstable::migration::{Activity, Migration, Outsider, Outsiders};
use serde_json::Value;

use crate::exit::{Failure, Status, warn};
use crate::holder;

// The values of `Outsider::service`, and their names.
pub(super) const OLD_SERVICE: usize = 0;
pub(super) const NEW_SERVICE: usize = 1;
const SERVICES: [&str; 2] = ["old", "new"];

/// Fails if a client uses only one service, unless that service is `allowed`. Only warns about a waiter whose
/// configuration is unknown, since that waiter might use both services.
pub(super) async fn check(migration: &Migration, allowed: Option<usize>) -> Result<(), Failure> {
    let outcome = if allowed.is_some() { "not safe to finish" } else { "not switched" };
    let mut found = migration.outsiders().await.map_err(|error| {
        let advice = if error.is_retryable() { "" } else { "; --force skips this check" };
        Failure::new(Status::of(error.kind()), format!("{outcome}: cannot list the holders: {error}{advice}"))
    })?;
    found.claims.retain(|outsider| Some(outsider.service) != allowed);
    let others = if found.claims.len() > 1 { " (lockctl migrate status shows more)" } else { "" };
    // Unidentified waiters are sorted last, so if the first claim is one of them, all claims are.
    match found.claims.first() {
        Some(first) if first.activity != Activity::WaitsUnidentified => {
            let message = format!("{outcome}: {}{others}; give that client this configuration", describe(first));
            return Err(Failure::new(Status::CONTENDED, message));
        }
        Some(first) => warn(&format!("{}{others}; check that every standby has migrate_to", describe(first))),
        None => {}
    }
    if let Some(error) = found.waiters_error {
        warn(&format!("waiters were not checked: {error}; check that every standby has migrate_to"));
    }
    Ok(())
}

pub(super) fn to_json(found: &Outsiders, activity: Activity) -> Value {
    let claims = found.claims.iter().filter(|outsider| outsider.activity == activity).map(|outsider| {
        let mut claim = holder::to_json(&outsider.claim);
        claim["service"] = SERVICES[outsider.service].into();
        claim
    });
    claims.collect()
}

pub(super) fn to_text(found: &Outsiders) -> String {
    let mut lines = Vec::from_iter(found.claims.iter().map(describe));
    if lines.is_empty() {
        lines.push("No current holder uses only one service.".to_owned());
    }
    if let Some(error) = &found.waiters_error {
        lines.push(format!("The waiters are unknown: {error}"));
    }
    lines.join("\n")
}

fn describe(outsider: &Outsider) -> String {
    let name = quoted(outsider.claim.name.as_str());
    let service = SERVICES[outsider.service];
    let client = holder::describe(&outsider.claim);
    match outsider.activity {
        Activity::Holds => format!("{name} is held only on the {service} service, by {client}"),
        Activity::Waits => format!("{name} has a waiter that uses only the {service} service: {client}"),
        Activity::WaitsUnidentified => {
            format!("{name} has a waiter on the {service} service, which does not show its configuration: {client}")
        }
    }
}
