//! The results on one screen: one row for each deployment.
use std::collections::BTreeSet;

use crate::SCENARIOS;
use crate::explore::{Hazard, Kind};
use crate::outcome::{Outcome, median};
use crate::report::{Cell, Report, UNTESTED};
use crate::scenarios::title;

pub(crate) const HEADINGS: [&str; 6] =
    ["deployment", "two holders after", "fencing fails after", "holder crash", "server crash", "cycles/s"];

/// What stands for an empty list of causes.
pub(crate) const NONE_FOUND: &str = "none found";

/// The scenario in which the holder crashes, and the one in which a server does.
pub(crate) const RECOVERIES: [&str; 2] = ["S4", "S14"];

#[derive(Debug)]
pub(crate) struct Row<'a> {
    pub(crate) deployment: &'a str,
    pub(crate) two_holders: Vec<Cause>,
    pub(crate) fencing_failures: Vec<Cause>,
    /// The faults that can occur, but were not injected.
    untested: BTreeSet<String>,
    /// The time until the next grant in each of the [`RECOVERIES`].
    pub(crate) recoveries: [String; 2],
    pub(crate) throughput: Option<u64>,
}

/// A fault that broke a guarantee.
#[derive(Debug)]
pub(crate) struct Cause {
    pub(crate) name: String,
    /// The name of a timeline that shows it.
    pub(crate) timeline: String,
}

impl Report {
    /// Returns nothing if a scenario is missing, because it could change the result.
    pub(crate) fn summary(&self) -> Vec<Row<'_>> {
        let (scenarios, deployments) = self.rows_and_columns();
        let is_complete = |cell: &Cell| cell.played > 0 || cell.not_applicable.is_some();
        // Saved results may be older than these scenarios.
        let mut required = SCENARIOS.iter().filter(|scenario| !["S13", "S14"].contains(&scenario.id));
        if !required.all(|scenario| scenarios.contains(&scenario.id)) || !self.cells.iter().all(is_complete) {
            return Vec::new();
        }
        let row = |deployment| Row {
            deployment,
            two_holders: self.causes(deployment, Outcome::Two, &[Kind::TwoHolders]),
            fencing_failures: self.causes(deployment, Outcome::Harmed, &[Kind::StaleWrite, Kind::BadToken]),
            untested: self.untested_faults(deployment),
            recoveries: RECOVERIES.map(|scenario| {
                let time = self.cell(scenario, deployment).and_then(|cell| median(&cell.outages_ms));
                time.map_or("–".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
            }),
            throughput: self.throughput.get(deployment).copied(),
        };
        deployments.into_iter().map(row).collect()
    }

    fn untested_faults(&self, deployment: &str) -> BTreeSet<String> {
        let cells = self.cells.iter().filter(|cell| cell.backend == deployment && cell.is_untested());
        let fault = |cell: &Cell| match cell.scenario.as_str() {
            // A planned failover and a paused leader need no words of their own.
            "S11" | "S13" => Hazard::Failover.to_string(),
            scenario => fault_of(scenario),
        };
        cells.map(fault).collect()
    }

    /// Returns the faults that had `outcome` in a scenario, or that an exploration found to cause one of `kinds`.
    fn causes(&self, deployment: &str, outcome: Outcome, kinds: &[Kind]) -> Vec<Cause> {
        let cells = self.cells.iter().filter(|cell| cell.backend == deployment && cell.shows(outcome));
        let scripted = cells.map(|cell| Cause { name: fault_of(&cell.scenario), timeline: cell.name() });
        let explorations = self.explorations.iter().filter(|exploration| exploration.backend == deployment);
        let explored = explorations.flat_map(|exploration| {
            let discoveries = exploration.discoveries.iter().filter(|discovery| kinds.contains(&discovery.kind));
            discoveries.map(|found| Cause { name: found.cause(), timeline: exploration.timeline_name(found) })
        });
        let mut causes: Vec<Cause> = Vec::new();
        for cause in scripted.chain(explored) {
            if causes.iter().all(|known| known.name != cause.name) {
                causes.push(cause);
            }
        }
        causes
    }
}

impl Row<'_> {
    /// Returns what qualifies both lists of causes, if some faults were not injected.
    pub(crate) fn caveat(&self) -> Option<String> {
        let faults = Vec::from_iter(self.untested.iter().map(String::as_str));
        (!faults.is_empty()).then(|| format!("{UNTESTED}: {}", faults.join(", ")))
    }

    /// Returns the text under each of the [`HEADINGS`].
    pub(crate) fn texts(&self) -> [String; 6] {
        let list = |causes: &[Cause]| {
            let names = Vec::from_iter(causes.iter().map(|cause| cause.name.as_str())).join(", ");
            match (causes, self.caveat()) {
                ([], None) => NONE_FOUND.to_owned(),
                ([], Some(caveat)) => caveat,
                (_, None) => names,
                (_, Some(caveat)) => format!("{names}; {caveat}"),
            }
        };
        let [holder_crash, server_crash] = self.recoveries.clone();
        let throughput = self.throughput.map_or("–".to_owned(), rounded);
        let deployment = self.deployment.to_owned();
        [deployment, list(&self.two_holders), list(&self.fencing_failures), holder_crash, server_crash, throughput]
    }
}

/// Names the fault of a scenario as the explorer does.
fn fault_of(scenario: &str) -> String {
    match scenario {
        "S9" | "S16" => Hazard::Restart.to_string(),
        "S10" => Hazard::Failover.to_string(),
        "S11" => Hazard::SplitBrain.to_string(),
        "S12" => Hazard::ClockForward.to_string(),
        other => title(other).to_owned(),
    }
}

/// Keeps two significant digits, and separates the thousands.
fn rounded(number: u64) -> String {
    let unit = 10_u64.pow(number.checked_ilog10().unwrap_or(0).saturating_sub(1));
    match (number + unit / 2) / unit * unit {
        rounded @ ..1000 => rounded.to_string(),
        rounded => format!("{},{:03}", rounded / 1000, rounded % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_has_two_significant_digits() {
        assert_eq!([0, 7, 994, 996, 15_499].map(rounded), ["0", "7", "990", "1,000", "15,000"]);
    }

    #[test]
    fn a_fault_that_was_not_injected_is_not_shown_as_survived() {
        let report = Report::published();
        let rows = report.summary();
        let texts = |name| rows.iter().find(|row| row.deployment == name).unwrap().texts();
        for name in ["kubernetes", "s3"] {
            assert_eq!(texts(name)[1..3], ["untested: clock jump, failover"; 2]);
        }
        assert_eq!(texts("etcd")[1], "paused leader; untested: clock jump");
        assert_eq!(texts("zookeeper")[1], NONE_FOUND);
    }

    #[test]
    fn a_run_that_left_out_a_scenario_has_no_summary() {
        let mut report = Report::published();
        assert_eq!(report.summary().len(), crate::DEPLOYMENTS.len());
        report.cells.retain(|cell| cell.scenario != "S9");
        assert!(report.summary().is_empty());
    }
}
