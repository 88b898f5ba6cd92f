//! `lockctl doctor`.
use lock_config::Schemes;
use lock_core::internal::visible;
use lock_core::unstable::{check_watermarks, health_finding};
use lock_core::{Error, ErrorKind, Finding, Level, LockClient};
use serde_json::{Value, json};

use crate::exit::{Failure, Status};
use crate::output::{print, print_json};
use crate::platform;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs};

/// Run the preflight checks on a service
///
/// Prints the result of each check and, for each problem, its impact and how to fix it. The exit status is 0 if all
/// checks pass, and 1 if a check produced a warning. Otherwise it is the status of the failure, as in `lockctl run`,
/// which makes only the essential checks.
///
/// The checks use a test lock and a test watermark, which creates what any first lock creates. In a SQL database that
/// is the schema with the lock tables, unless the URL has `create_schema=false`. They also compare the configuration
/// with the records of earlier migrations, and its `require` with the server's settings. The last one acquires and
/// releases a lock, so a full or read-only server fails.
#[derive(clap::Args, Debug)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    service: ServiceArgs,

    /// Print the findings as JSON
    #[arg(long)]
    json: bool,
}

/// Runs the preflight checks, and prints each finding with its remedy.
pub(crate) async fn doctor(args: &DoctorArgs, schemes: &Schemes) -> Result<Status, Failure> {
    let service = Service::find(&args.service, schemes)?;
    let locks = service.open(schemes)?;
    let findings = diagnose(&service, &locks, schemes).await?;
    let address = service.address()?;
    if args.json {
        print_json(&to_json(&address, &findings))?;
    } else {
        print(&to_text(&address, &findings))?;
    }
    locks.close(CLOSE_TIMEOUT).await;
    Ok(status(findings))
}

/// Returns what `lockctl doctor` would print.
#[cfg(feature = "conformance")]
pub(super) async fn report(service: &Service, schemes: &Schemes) -> Result<String, Failure> {
    let locks = service.open(schemes)?;
    let findings = diagnose(service, &locks, schemes).await;
    locks.close(CLOSE_TIMEOUT).await;
    Ok(to_text(&service.address()?, &findings?))
}

async fn diagnose(service: &Service, locks: &LockClient, schemes: &Schemes) -> Result<Vec<Finding>, Failure> {
    let mut findings = locks.preflight().await.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")]);
    if findings.is_empty() {
        findings.push(Finding::good("connection", "the service is reachable; this backend has no other checks"));
    }
    if worst(&findings) != Level::Refused {
        findings.extend(check_watermarks(locks).await);
        findings.extend(service.check_history(schemes, locks).await?);
    }
    // A lock delay has its own warning.
    if worst(&findings) != Level::Refused && !findings.iter().any(|finding| finding.blocks_grants) {
        findings.push(health_finding(locks).await);
    }
    findings.extend(service.check_requirements(locks, &findings));
    findings.extend(platform::diagnose().await);
    Ok(findings)
}

fn worst(findings: &[Finding]) -> Level {
    findings.iter().map(|finding| finding.level).max().unwrap_or(Level::Good)
}

/// Returns the exit status for the first refused check. If no check was refused, returns 1 if there is a warning, and
/// otherwise 0.
fn status(findings: Vec<Finding>) -> Status {
    let worst = worst(&findings);
    match findings.into_iter().find_map(Finding::into_error) {
        Some(error) => Status::of(error.kind()),
        None if worst == Level::Warning => Status::WARNED,
        None => Status::DONE,
    }
}

fn to_json(service: &str, findings: &[Finding]) -> Value {
    let entries = findings.iter().map(|finding| {
        json!({
            "level": finding.level.to_string(),
            "check": finding.check,
            "found": finding.found,
            "consequence": consequence(finding),
            "remedy": remedy(finding),
        })
    });
    json!({ "service": service, "level": worst(findings).to_string(), "findings": entries.collect::<Value>() })
}

/// Returns a line for each finding, followed by lines for its impact and its fix.
fn to_text(service: &str, findings: &[Finding]) -> String {
    let mut text = format!("{}\n\n", visible(service));
    for finding in findings {
        // The text output calls this check "permissions". The JSON output keeps "rights", since that name is released.
        let check = if finding.check == "rights" { "permissions" } else { finding.check };
        text += &format!("{:8} {check:14} {}\n", finding.level, visible(&finding.found));
        for (title, more) in [("impact", consequence(finding)), ("fix", remedy(finding))] {
            if !more.is_empty() {
                text += &format!("{:23} {title}: {}\n", "", visible(more));
            }
        }
    }
    let summary = match worst(findings) {
        Level::Good | Level::Note => "\nThe service passed the preflight checks.\n",
        Level::Warning if findings.iter().any(|finding| finding.blocks_grants) => {
            "\nThe service passed the preflight checks with warnings, but no lock can be acquired at present.\n"
        }
        Level::Warning => "\nThe service passed the preflight checks with warnings; see the impact of each.\n",
        _ => "\nThe service failed the preflight checks: some or all locks cannot be used.\n",
    };
    text + summary
}

/// Returns the impact of a finding. If a refusal states no impact, the impact is that locks cannot be acquired.
fn consequence(finding: &Finding) -> &str {
    match finding.consequence.as_str() {
        "" if finding.level == Level::Refused => "locks cannot be acquired",
        consequence => consequence,
    }
}

/// Returns the fix for a finding. Most refusals are errors from the service and include no fix, so this supplies a
/// generic one for the kind of error.
fn remedy(finding: &Finding) -> &str {
    match (finding.remedy.as_str(), finding.error.as_ref().map(Error::kind)) {
        // The error says why, and the service has responded to the earlier checks.
        ("", _) if finding.check == "health" => "",
        ("", Some(ErrorKind::Unavailable)) => {
            "check that the service is running, that the address is correct, and that no firewall blocks it"
        }
        ("", Some(ErrorKind::Denied)) => "check the credentials, the user's permissions, and any TLS options",
        (remedy, _) => remedy,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_that_of_the_worst_finding() {
        let good = || Finding::good("version", "7.2");
        let note = || Finding::note("role", "a primary", "a failover loses locks");
        let warning = || Finding::warning("eviction", "allowed", "locks vanish", "forbid it");
        let refused = || Finding::refused("rights", Error::new(ErrorKind::Denied, "no SET"), "grant it");
        assert_eq!(status(vec![good(), note()]), Status::DONE);
        assert_eq!(status(vec![warning(), good()]), Status::WARNED);
        assert_eq!(status(vec![warning(), refused(), good()]), Status::DENIED);
    }

    #[test]
    fn each_finding_says_what_it_means_and_what_to_do() {
        let refused = Finding::refused("rights", Error::new(ErrorKind::Denied, "no \u{202e}SET"), "grant it");
        let text = to_text("redis://db", &[Finding::good("version", "7.2"), refused]);
        let lines = text.lines().collect::<Vec<_>>();
        assert_eq!(lines[0], "redis://db");
        assert_eq!(lines[2], "good     version        7.2");
        assert_eq!(lines[3], r"refused  permissions    no \u{202e}SET");
        assert_eq!((lines[4].trim(), lines[5].trim()), ("impact: locks cannot be acquired", "fix: grant it"));
        assert!(text.ends_with("some or all locks cannot be used.\n"), "{text}");
    }
}
