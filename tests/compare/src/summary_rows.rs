//! Computes the summary: a row for each deployment, with its grades and its costs. `markdown.rs`,
//! `page/summary_html.rs` and `page/summary_svg.rs` render the rows.
use std::time::Duration;

use lock_config::unstable::{OverviewRow, overview};

use crate::deployments::{Label, deployment, label};
use crate::grades::{Assessment, CLOCK_JUMP, CLOCK_SKEW, FAILOVER, FAULT_GROUPS, Grade, RESTART};
use crate::outcome::median;
use crate::profile::Profile;
use crate::report::{Cell, Report};
use crate::throughput::TASKS;
use crate::{SCENARIOS, schemes};

pub(crate) const WAIT_HEADINGS: [&str; 2] = ["holder crash", "server crash"];

/// Marks a row that [is recommended](Row::is_recommended).
pub(crate) const STAR: &str = "★";
pub(crate) const STAR_MEANING: &str = "recommended: guarantees one holder in a restart, a failover and a clock jump";

/// The IDs of the scenarios that measure the columns "holder crash" and "server crash".
const HOLDER_CRASH: &str = "S4";
const SERVER_CRASH: &str = "S14";

const NOT_MEASURED: &str = "–";

/// The scenarios that a summary does not require, because results saved by an older release lack them.
const OPTIONAL_SCENARIOS: [&str; 8] = ["S13", "S14", "S20", "S21", "S22", "S23", "S24", "S25"];

#[derive(Debug)]
pub(crate) struct Row<'a> {
    pub(crate) deployment: &'a str,
    pub(crate) backend: &'a str,
    /// What a user has to configure.
    pub(crate) settings: String,
    pub(crate) is_featured: bool,
    /// Whether the deployment meets the conditions in [`STAR_MEANING`].
    pub(crate) is_recommended: bool,
    pub(crate) assessments: [Assessment; FAULT_GROUPS.len()],
    /// A value for each of the [`cost_headings`](Report::cost_headings).
    pub(crate) costs: Vec<String>,
}

impl Report {
    /// Returns the rows of the summary. The list is empty if the run left out a required scenario.
    pub(crate) fn summary(&self) -> Vec<Row<'_>> {
        let scenarios = self.scenarios();
        let mut required = SCENARIOS.iter().filter(|scenario| !OPTIONAL_SCENARIOS.contains(&scenario.id));
        if !required.all(|scenario| scenarios.contains(&scenario.id)) {
            return Vec::new();
        }
        self.deployments().into_iter().map(|name| self.row(name)).collect()
    }

    /// Returns the headings of the waits, followed by that of the throughput if the run has measured it.
    pub(crate) fn cost_headings(&self) -> Vec<&'static str> {
        let mut headings = WAIT_HEADINGS.to_vec();
        if !self.throughput.is_empty() {
            headings.push("cycles/s");
        }
        headings
    }

    fn row<'a>(&self, name: &'a str) -> Row<'a> {
        let label = label(name);
        let has_survived = |faults| self.assess(name, faults).grade == Grade::Survived;
        let mut costs = vec![self.format_wait(HOLDER_CRASH, name), self.format_wait(SERVER_CRASH, name)];
        if !self.throughput.is_empty() {
            costs.push(self.throughput.get(name).copied().map_or(NOT_MEASURED.to_owned(), rounded));
        }
        Row {
            deployment: name,
            backend: label.map_or(name, |label| label.backend),
            settings: label.map(|label| settings(name, label)).unwrap_or_default(),
            is_featured: label.is_none_or(|label| label.is_featured),
            is_recommended: [RESTART, FAILOVER, CLOCK_JUMP, CLOCK_SKEW].into_iter().all(has_survived)
                && declared_setup(name).is_some_and(|setup| setup.is_recommended())
                && !self.has_bugs(name),
            assessments: FAULT_GROUPS.map(|faults| self.assess(name, faults)),
            costs,
        }
    }

    /// Formats the median time until the next grant in a scenario. The unit is seconds if the scenario was run with the
    /// default timing, and TTLs otherwise.
    fn format_wait(&self, scenario: &str, deployment: &str) -> String {
        let at_defaults = if self.profile == Profile::Defaults { &self.cells } else { &self.cells_at_defaults };
        let median_wait = |cells: &[Cell]| {
            let cell = cells.iter().find(|cell| cell.scenario == scenario && cell.backend == deployment)?;
            median(&cell.outages_ms)
        };
        if let Some(wait) = median_wait(at_defaults) {
            let seconds = wait.as_secs_f64();
            return if wait < Duration::from_secs(10) { format!("{seconds:.1} s") } else { format!("{seconds:.0} s") };
        }
        match median_wait(&self.cells) {
            Some(wait) => format!("{:.1} TTL", wait.div_duration_f64(Duration::from_millis(self.ttl_ms))),
            None => NOT_MEASURED.to_owned(),
        }
    }

    /// Returns the footnotes for `rows`, including the reason for each untested cell.
    pub(crate) fn notes(&self, rows: &[Row<'_>]) -> Vec<String> {
        let mut notes = vec![
            "A fence is a resource that checks fencing tokens. Where a restore defeats it, raise token_offset."
                .to_owned(),
        ];
        for row in rows {
            let untested = row.assessments.iter().filter(|assessment| assessment.grade == Grade::Untested);
            for reason in untested.filter_map(|assessment| assessment.reason.as_ref()) {
                let note = format!("Not tested on {}: {reason}.", row.backend);
                if !notes.contains(&note) {
                    notes.push(note);
                }
            }
            if self.has_bugs(row.deployment) {
                notes.push(format!("BUG: a guarantee of {} was broken inside its assumptions.", row.deployment));
            }
        }
        notes.push(format!(
            "The crash columns show the wait for the next grant, with {}. A server that is not replaced automatically \
             is restarted immediately.",
            self.timing_of_waits()
        ));
        if !self.throughput.is_empty() {
            notes.push(format!("Cycles/s counts acquire and release by {TASKS} tasks. It cannot rank the backends."));
        }
        notes
    }

    pub(crate) fn timing_of_waits(&self) -> String {
        if self.profile == Profile::Defaults || !self.cells_at_defaults.is_empty() {
            "the default TTL of 30 s and the servers' default timeouts".to_owned()
        } else {
            format!("a TTL of {} s and short timeouts", self.ttl_ms / 1000)
        }
    }
}

/// Returns the row of `lockctl backends` for the deployment with this name, if it has one.
pub(crate) fn declared_setup(name: &str) -> Option<OverviewRow> {
    let label = label(name)?;
    let has_takeover_delay = deployment(name)?.has_takeover_delay();
    overview(&schemes()).into_iter().find(|it| label.describes(it) && it.has_takeover_delay == has_takeover_delay)
}

/// Describes what a user has to configure for a deployment: the URL options, the takeover delay and the servers'
/// settings.
fn settings(name: &str, label: Label) -> String {
    let mut parts = Vec::new();
    if let Some(query_start) = label.url.find('?') {
        parts.push(&label.url[query_start..]);
    }
    if deployment(name).is_some_and(|deployment| deployment.has_takeover_delay()) {
        parts.push("takeover_delay=30s");
    }
    if !label.servers.is_empty() {
        parts.push(label.servers);
    }
    if parts.is_empty() { "defaults".to_owned() } else { parts.join(", ") }
}

/// Keeps two significant digits, and separates the thousands.
fn rounded(number: u64) -> String {
    let digits = number.checked_ilog10().unwrap_or(0) + 1;
    let unit = 10_u64.pow(digits.saturating_sub(2));
    let rounded = (number + unit / 2) / unit * unit;
    if rounded < 1000 { rounded.to_string() } else { format!("{},{:03}", rounded / 1000, rounded % 1000) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DEPLOYMENTS;

    #[test]
    fn throughput_has_two_significant_digits() {
        assert_eq!([0, 7, 994, 996, 15_499].map(rounded), ["0", "7", "990", "1,000", "15,000"]);
    }

    #[test]
    fn a_run_that_left_out_a_scenario_has_no_summary() {
        let mut report = Report::published();
        assert_eq!(report.summary().len(), DEPLOYMENTS.len());
        report.cells.retain(|cell| cell.scenario != "S9");
        assert!(report.summary().is_empty());
    }

    #[test]
    fn the_published_results_have_every_scenario_on_every_deployment() {
        let report = Report::published();
        for deployment in DEPLOYMENTS {
            assert!(label(deployment.name).is_some(), "{} has no label", deployment.name);
            for scenario in SCENARIOS {
                let cell = report.cell(scenario.id, deployment.name).unwrap();
                assert!(cell.completed >= report.trials || cell.not_applicable.is_some(), "{}", cell.name());
            }
            let explorations = report.explorations.iter().filter(|found| found.backend == deployment.name);
            let seconds = explorations.map(|found| found.seconds).fold(0.0, f64::max);
            assert!(seconds >= 180.0, "{} was explored for {seconds} s", deployment.name);
        }
    }

    #[test]
    fn a_star_needs_the_results_and_the_guarantee() {
        let report = Report::published();
        let robust = report.summary().into_iter().filter(|row| row.is_recommended).map(|row| row.deployment);
        let expected = ["sentinel-takeover", "etcd", "zookeeper", "postgres-takeover", "kubernetes-takeover"];
        assert_eq!(Vec::from_iter(robust), expected);
    }

    #[test]
    fn waits_are_for_the_default_ttl_or_in_ttls() {
        let waited = |millis| {
            let mut cell = Cell::new("S4", "redis");
            cell.outages_ms.push(millis);
            vec![cell]
        };
        let mut report = Report { ttl_ms: 2000, cells: waited(1400.0), ..Report::default() };
        assert_eq!(report.format_wait("S4", "redis"), "0.7 TTL");
        report.cells_at_defaults = waited(29_300.0);
        assert_eq!(report.format_wait("S4", "redis"), "29 s");
    }
}
