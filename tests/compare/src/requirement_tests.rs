//! Tests `require` against the published results: if a deployment failed under a fault, it must not satisfy any
//! requirement that covers that fault.
use lock_config::LockConfig;
use lock_core::ErrorKind;
use serde_json::json;

use crate::deployments::label;
use crate::grades::{CLOCK_JUMP, CLOCK_SKEW, FAILOVER, FaultGroup, PAUSED_LEADER, RESTART, RESTORE};
use crate::report::Report;
use crate::{DEPLOYMENTS, Deployment, Rule, schemes};

const RESTART_WITH_CLOCK_BEHIND: FaultGroup = FaultGroup { scenarios: &["S22"], hazards: &[], ..CLOCK_SKEW };

/// The faults that each requirement covers, according to its definition in docs/backends/guarantees.md. By those
/// definitions, `exclusion:failover`, `fencing:restart` and `fencing:clock-assisted` assume that the servers' clocks
/// agree, so they do not cover clock skew.
const REQUIREMENTS: &[(&str, &[FaultGroup])] = &[
    ("exclusion:restart", &[RESTART]),
    ("exclusion:failover", &[FAILOVER, PAUSED_LEADER]),
    ("exclusion:clock-jump", &[CLOCK_JUMP, CLOCK_SKEW]),
    ("exclusion:data-loss", &[RESTART, RESTORE]),
    ("fencing:restart", &[RESTART]),
    ("fencing:durable", &[RESTART, RESTART_WITH_CLOCK_BEHIND]),
    ("fencing:clock-assisted", &[RESTART, FAILOVER, PAUSED_LEADER, RESTORE]),
    ("fencing:durable-clock-assisted", &[RESTART, RESTART_WITH_CLOCK_BEHIND, FAILOVER, PAUSED_LEADER, RESTORE]),
    ("fencing:quorum", &[RESTART, FAILOVER, PAUSED_LEADER, CLOCK_JUMP, CLOCK_SKEW]),
    ("fencing:consensus", &[RESTART, FAILOVER, PAUSED_LEADER, CLOCK_JUMP, CLOCK_SKEW]),
];

/// Returns each requirement that is accepted although a timeline in `report` contradicts it.
async fn contradictions(report: &Report) -> Vec<String> {
    let mut found = Vec::new();
    for deployment in DEPLOYMENTS {
        if report.has_bugs(deployment.name) {
            found.push(format!("{} broke a guarantee inside its assumptions", deployment.name));
        }
        for (requirement, fault_groups) in REQUIREMENTS {
            let find_violation =
                if requirement.starts_with("exclusion:") { Report::two_holders } else { Report::fencing_failure };
            let mut covered =
                fault_groups.iter().filter(|faults| !is_documented_exception(deployment, requirement, faults));
            if let Some(timeline) = covered.find_map(|faults| find_violation(report, deployment.name, *faults))
                && is_accepted(deployment, requirement).await
            {
                found.push(format!("{requirement} is accepted despite {timeline}"));
            }
        }
    }
    found
}

/// The definition of `exclusion:failover` names etcd's paused leader as a fault that it does not cover.
fn is_documented_exception(deployment: &Deployment, requirement: &str, faults: &FaultGroup) -> bool {
    deployment.name == "etcd" && requirement == "exclusion:failover" && faults.name == PAUSED_LEADER.name
}

/// Returns whether a client of `deployment` accepts `requirement`. Starts the servers only if the URL alone does not
/// rule the requirement out.
async fn is_accepted(deployment: &Deployment, requirement: &str) -> bool {
    let config = |url: &str| {
        let delay = if deployment.has_takeover_delay() { "30s" } else { "0s" };
        let fields = json!({ "url": url, "require": requirement, "takeover_delay": delay });
        serde_json::from_value::<LockConfig>(fields).unwrap()
    };
    let refusal = match schemes().builder(config(label(deployment.name).unwrap().url)) {
        Err(refusal) => refusal,
        Ok(_) => {
            let servers = (deployment.start)().await.unwrap();
            let Err(refusal) = schemes().connect(config(&servers.direct_url())).await else { return true };
            refusal
        }
    };
    let names_requirement = refusal.to_string().contains(requirement);
    assert!(refusal.kind() == ErrorKind::InvalidConfig && names_requirement, "{}: {refusal}", deployment.name);
    false
}

#[tokio::test]
async fn no_deployment_is_accepted_for_a_fault_that_it_failed() {
    assert_eq!(contradictions(&Report::published()).await, [""; 0]);
}

#[tokio::test]
async fn a_result_that_contradicts_a_requirement_is_noticed() {
    let mut report = Report::published();
    let mut failed = report.cell("S12", "redis").unwrap().clone();
    assert!(failed.broken.iter().any(|broken| broken.rule == Rule::OneHolder));
    failed.backend = "file".to_owned();
    report.cells = vec![failed];
    report.explorations.clear();
    assert_eq!(contradictions(&report).await, ["exclusion:clock-jump is accepted despite S12-file"]);
}

#[test]
fn every_requirement_about_a_fault_is_checked() {
    let refusal = lock_config::unstable::setups(&schemes(), &["unknown"]).unwrap_err().to_string();
    let (_, known) = refusal.split_once("expected one of ").unwrap();
    let mut unchecked = Vec::from_iter(known.split(", "));
    unchecked.retain(|name| name.starts_with("exclusion:") || name.starts_with("fencing:"));
    unchecked.retain(|name| REQUIREMENTS.iter().all(|(checked, _)| checked != name));
    assert_eq!(unchecked, ["fencing:best-effort", "fencing:process", "exclusion:best-effort"]);
}
