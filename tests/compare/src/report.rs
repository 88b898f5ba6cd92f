//! The results of a run, as `--json` saves them.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::deployments::label;
use crate::explore::Exploration;
use crate::profile::Profile;
use crate::trial::TrialRecord;
use crate::trial_log::{Line, abridged};
use crate::{Rule, TrialError};

/// The results of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The seed of the random numbers.
    pub(crate) seed: u64,
    /// The number of trials per scenario and deployment.
    pub(crate) trials: u64,
    /// The TTL of the leases, unless a scenario needed a longer one.
    pub(crate) ttl_ms: u64,
    /// The timing of the scenarios.
    #[serde(default)]
    pub(crate) profile: Profile,
    /// The servers' versions.
    pub(crate) servers: BTreeMap<String, String>,
    /// The throughput of each deployment in acquire-release cycles per second, if it was measured.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) throughput: BTreeMap<String, u64>,
    /// The results of `explore`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) explorations: Vec<Exploration>,
    /// The cells of another run, which had the default timing.
    #[serde(skip)]
    pub(crate) cells_at_defaults: Vec<Cell>,
    /// One cell for each combination of scenario and deployment, in the order of the matrix.
    pub(crate) cells: Vec<Cell>,
}

/// The results of one scenario on one deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) scenario: String,
    pub(crate) backend: String,
    /// The number of trials that completed.
    #[serde(rename = "played")]
    pub(crate) completed: u64,
    /// Why the scenario does not apply to the deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) not_applicable: Option<String>,
    /// The error of each trial that did not complete.
    #[serde(rename = "troubles", default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) errors: Vec<String>,
    /// The rules that were broken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) broken: Vec<BrokenRule>,
    /// The rules that were broken although the backend guarantees them under the scenario's faults.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) bugs: BTreeSet<Rule>,
    /// The [outage](crate::Verdict::outage) of each trial.
    pub(crate) outages_ms: Vec<f64>,
    /// The [notice](crate::Verdict::notice_ms) of each trial in which a lock was lost.
    pub(crate) notices_ms: Vec<i64>,
    /// The abridged log of the trial that broke the most rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) example: Vec<Line>,
    /// How many rules the trial in `example` broke.
    #[serde(skip)]
    broken_in_example: usize,
}

/// A rule that was broken.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BrokenRule {
    pub(crate) rule: Rule,
    /// The number of trials that broke the rule.
    pub(crate) trials: u64,
    /// The duration of the longest violation, or 0 if violations of this rule have no duration.
    pub(crate) longest_ms: u64,
}

impl Report {
    /// Returns the IDs of the scenarios that were run, in order.
    pub(crate) fn scenarios(&self) -> Vec<&str> {
        distinct(self.cells.iter().map(|cell| cell.scenario.as_str()))
    }

    /// Returns the names of the deployments that were tested, in order.
    pub(crate) fn deployments(&self) -> Vec<&str> {
        distinct(self.cells.iter().map(|cell| cell.backend.as_str()))
    }

    /// Adds the results of an exploration, or of a run with the default timing.
    pub(crate) fn include(&mut self, other: Self) -> Result<(), &'static str> {
        if !other.explorations.is_empty() {
            self.explorations.extend(other.explorations);
        } else if other.profile == Profile::Defaults {
            self.cells_at_defaults.extend(other.cells);
        } else {
            return Err("expected the results of `explore --json` or `run --profile defaults --json`");
        }
        Ok(())
    }

    pub(crate) fn cell(&self, scenario: &str, backend: &str) -> Option<&Cell> {
        self.cells.iter().find(|cell| cell.scenario == scenario && cell.backend == backend)
    }
}

impl Cell {
    pub(crate) fn new(scenario: &str, backend: &str) -> Self {
        Self { scenario: scenario.to_owned(), backend: backend.to_owned(), ..Self::default() }
    }

    /// Returns the cell's name, which is its anchor in the page and its argument for `--picture`.
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.scenario, self.backend)
    }

    /// Returns whether the scenario was skipped although its fault can occur in a production deployment of this
    /// backend.
    pub(crate) fn is_untested(&self) -> bool {
        // In production, these services have a network, clocks and failovers, so every fault can occur.
        let has_every_fault = ["etcd", "kubernetes", "s3"].iter().any(|backend| self.backend.starts_with(backend));
        let is_reboot = self.backend == "file" && self.scenario == "S25";
        // Nothing is known about the production setups of a deployment that another program has added.
        let is_added = label(&self.backend).is_none();
        self.not_applicable.is_some() && (has_every_fault || is_reboot || is_added)
    }

    /// Describes each trial that did not complete, and each bug.
    pub(crate) fn failures(&self) -> Vec<String> {
        let name = self.name();
        let describe = |rule| format!("BUG in {name}: {rule}, although the backend's capabilities rule that out");
        let mut failures = Vec::from_iter(self.bugs.iter().map(describe));
        if !self.errors.is_empty() {
            failures.push(format!("{name} did not complete: {}", self.errors.join("; ")));
        }
        failures
    }

    /// Adds the result of a trial.
    pub(crate) fn add_trial(&mut self, trial: TrialRecord) {
        let verdict = match trial.result {
            Ok(verdict) => verdict,
            Err(TrialError::NotApplicable(reason)) => {
                self.not_applicable = Some(reason.to_owned());
                return;
            }
            Err(error) => {
                self.errors.push(error.to_string());
                return;
            }
        };
        self.completed += 1;
        self.bugs.extend(trial.bugs);
        // Round to 0.1 ms.
        self.outages_ms.push((verdict.outage.as_secs_f64() * 1e4).round() / 10.0);
        self.notices_ms.extend(verdict.notice_ms);

        let broken = verdict.broken();
        if self.example.is_empty() || broken.len() > self.broken_in_example {
            let longest_finding = verdict.findings.iter().max_by_key(|finding| finding.duration);
            self.example = abridged(trial.lines, longest_finding.map_or(&[], |finding| &finding.evidence));
            self.broken_in_example = broken.len();
        }

        for (rule, longest) in broken {
            let longest_ms = u64::try_from(longest.as_millis()).unwrap_or(u64::MAX);
            match self.broken.iter_mut().find(|entry| entry.rule == rule) {
                Some(entry) => {
                    entry.trials += 1;
                    entry.longest_ms = entry.longest_ms.max(longest_ms);
                }
                None => self.broken.push(BrokenRule { rule, trials: 1, longest_ms }),
            }
        }
        self.broken.sort_by_key(|broken| broken.rule);
    }
}

/// Returns the first occurrence of each name.
fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for name in names {
        if !distinct.contains(&name) {
            distinct.push(name);
        }
    }
    distinct
}

#[cfg(test)]
impl Report {
    pub(crate) fn project() -> std::path::PathBuf {
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    /// Returns the results that are published in the docs.
    #[allow(clippy::unwrap_used, reason = "a panic fails the test")]
    pub(crate) fn published() -> Self {
        let read = |file| serde_json::from_slice::<Self>(&std::fs::read(Self::project().join(file)).unwrap()).unwrap();
        let mut report = read("docs/data/comparison.json");
        for file in
            ["docs/data/exploration.json", "docs/data/exploration-defaults.json", "docs/data/recovery-defaults.json"]
        {
            report.include(read(file)).unwrap();
        }
        report
    }
}
