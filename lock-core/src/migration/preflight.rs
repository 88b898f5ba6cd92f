//! The checks with which a migrating client connects.
use std::time::Duration;

use futures_util::future::join;

use super::copies;
use super::record::NO_SWITCH;
use super::services::{Service, Services};
use crate::backend::{Depth, TRIAL_NAMES, trial_name};
use crate::{Attempt, Claim, Error, ErrorKind, Finding, Level, LockName, Result, TtlPer, report_progress};

/// Checks both services, and then the migration. The quick checks write no record.
pub(super) async fn run(services: &Services, ttl: Duration, depth: Depth) -> Vec<Finding> {
    let (old, new) = join(check_service(&services.old, ttl, depth), check_service(&services.new, ttl, depth)).await;
    let mut findings = [old, new].concat();
    if findings.iter().any(|finding| finding.level == Level::Refused) {
        return findings;
    }
    report_progress();
    let is_quick = depth == Depth::Quick;
    match are_one_service(services, ttl).await {
        Ok(false) => {}
        // The comparison inspects a lock. A client can use locks without that permission, so the quick checks pass.
        Err(error) if is_quick && error.kind() == ErrorKind::Denied => {}
        Err(error) => {
            findings.push(refusal(error));
            return findings;
        }
        Ok(true) => {
            findings.push(refusal(same_service()));
            return findings;
        }
    }
    // The quick checks only read the record, by raising it to 0. The full checks also test that it can be written.
    let to = if is_quick { 0 } else { NO_SWITCH };
    let id = &services.id;
    match copies::read(id, || services.on_both(|backend| backend.raise_watermark(&id.name, to))).await {
        Ok(copies) if is_quick => findings.extend(copies.warning_for_client(id)),
        Ok(copies) => {
            let good = || Finding::good("migration", copies.latest().phase().to_string());
            findings.push(copies.warning(id).unwrap_or_else(good));
        }
        // The quick checks ignore this error, since the client's first acquire will report it.
        Err(_) if is_quick => {}
        Err(error) => {
            findings.push(Finding::refused("migration", error, "let this client read and write watermarks on both"));
        }
    }
    findings
}

/// Returns the finding for two services that are the same, or that could not be compared.
fn refusal(error: Error) -> Finding {
    let is_same = error.kind() == ErrorKind::InvalidConfig;
    let remedy = if is_same { "use another server, database or prefix for migrate_to" } else { "" };
    Finding::refused("migration", error, remedy)
}

pub(super) fn same_service() -> Error {
    Error::new(ErrorKind::InvalidConfig, "url and migrate_to name the same service")
}

async fn check_service(service: &Service, ttl: Duration, depth: Depth) -> Vec<Finding> {
    let findings = service.call(async |backend| match depth {
        Depth::Quick => Ok(backend.quick_preflight(ttl).await),
        Depth::Full => Ok(backend.preflight(ttl).await),
    });
    let named = findings.await.unwrap_or_default().into_iter().map(|finding| Finding {
        found: format!("{}: {}", service.role, finding.found),
        error: finding.error.map(|error| error.in_context(service.role)),
        ..finding
    });
    named.collect()
}

/// Returns whether the two URLs name the same service, by checking whether a trial lock on the old service is also
/// visible on the new one.
async fn are_one_service(services: &Services, ttl: Duration) -> Result<bool> {
    let claim = acquire_trial(&services.old, ttl).await?;
    let seen = services.new.call(|backend| backend.inspect(&claim.name)).await;
    report_progress();
    services.old.call(|backend| backend.release(&claim)).await?;
    report_progress();
    Ok(seen?.is_some_and(|holder| holder.owner == claim.owner.to_string()))
}

async fn acquire_trial(service: &Service, ttl: Duration) -> Result<Claim> {
    let capabilities = service.backend.capabilities().normalized();
    let first = fastrand::u8(..TRIAL_NAMES);
    for number in (first..TRIAL_NAMES).chain(0..first) {
        let mut claim = Claim::on_trial();
        claim.name = LockName::new(trial_name(number))?;
        // If TTLs belong to sessions, use the client's TTL, since any other TTL would need a second session.
        claim.ttl = if capabilities.ttl_per == TtlPer::Session { ttl } else { claim.ttl.min(capabilities.ttl_max) };
        let attempt = service.call(|backend| backend.try_acquire(&claim)).await?;
        report_progress();
        if let Attempt::Granted(grant) = attempt {
            return Ok(Claim { token: Some(grant.token), place: grant.place, ..claim });
        }
    }
    Err(Error::new(ErrorKind::Unavailable, "old service: no test lock was granted"))
}
