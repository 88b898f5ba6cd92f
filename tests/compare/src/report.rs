use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::Played;
use crate::explore::Exploration;
use crate::profile::Profile;
use crate::trial_log::{Line, abridged};
use crate::{Rule, Trouble, Verdict};

/// What a run has shown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The seed of the random numbers.
    pub(crate) seed: u64,
    /// How often each scenario was played on each deployment.
    pub(crate) trials: u64,
    /// How long a lock outlived a holder of which nothing was heard.
    pub(crate) ttl_ms: u64,
    /// The timing of the scenarios.
    #[serde(default)]
    pub(crate) profile: Profile,
    /// The servers' versions.
    pub(crate) servers: BTreeMap<String, String>,
    /// The acquire and release cycles per second of each deployment, if they were measured.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) throughput: BTreeMap<String, u64>,
    /// The results of `explore`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) explorations: Vec<Exploration>,
    /// The cells of another run, which had the default timing.
    #[serde(skip)]
    pub(crate) cells_at_defaults: Vec<Cell>,
    /// By scenario and deployment, in the order of the matrix.
    pub(crate) cells: Vec<Cell>,
}

/// What one scenario did to one deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) scenario: String,
    pub(crate) backend: String,
    /// How many trials were played to their end.
    pub(crate) played: u64,
    /// Why the scenario makes no sense there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) not_applicable: Option<String>,
    /// What kept trials from their end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) troubles: Vec<String>,
    /// The rules that were broken.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) broken: Vec<Broken>,
    /// The longest time in which nobody had the lock although somebody waited, in each trial.
    pub(crate) outages_ms: Vec<f64>,
    /// How long before the next grant the old holder knew, in each trial in which a lock was lost.
    pub(crate) notices_ms: Vec<i64>,
    /// What happened in one of the trials: in the one that broke most rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) example: Vec<Line>,
    #[serde(skip)]
    broken_in_example: usize,
}

/// A rule that was broken.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Broken {
    pub(crate) rule: Rule,
    /// In how many trials.
    pub(crate) trials: u64,
    /// For how long at most, where that says something.
    pub(crate) longest_ms: u64,
}

impl Report {
    /// The scenarios and deployments that were played, in their order.
    pub(crate) fn rows_and_columns(&self) -> (Vec<&str>, Vec<&str>) {
        let (mut rows, mut columns) = (Vec::new(), Vec::new());
        for cell in &self.cells {
            if !rows.contains(&cell.scenario.as_str()) {
                rows.push(&cell.scenario);
            }
            if !columns.contains(&cell.backend.as_str()) {
                columns.push(&cell.backend);
            }
        }
        (rows, columns)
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

    /// Returns whether the scenario was left out although its fault can occur where this backend is really run.
    pub(crate) fn is_untested(&self) -> bool {
        // These have a network, clocks and failovers, so they can have every fault.
        let has_every_fault = ["etcd", "kubernetes", "s3"].iter().any(|backend| self.backend.starts_with(backend));
        let is_reboot = self.backend == "file" && self.scenario == "S25";
        self.not_applicable.is_some() && (has_every_fault || is_reboot)
    }

    /// Adds a trial.
    pub(crate) fn adds(&mut self, outcome: Played<(Verdict, Vec<Line>)>) {
        let (verdict, lines) = match outcome {
            Ok(verdict) => verdict,
            Err(Trouble::NotApplicable(reason)) => {
                self.not_applicable = Some(reason.to_owned());
                return;
            }
            Err(trouble) => return self.troubles.push(trouble.to_string()),
        };
        self.played += 1;
        self.outages_ms.push((verdict.outage.as_secs_f64() * 1e4).round() / 10.0);
        self.notices_ms.extend(verdict.notice_ms);
        let broken = verdict.broken();
        if self.example.is_empty() || broken.len() > self.broken_in_example {
            let longest = verdict.findings.iter().max_by_key(|finding| finding.duration);
            self.example = abridged(lines, longest.map_or(&[], |finding| &finding.evidence));
            self.broken_in_example = broken.len();
        }
        for (rule, longest) in broken {
            let longest_ms = u64::try_from(longest.as_millis()).unwrap_or(u64::MAX);
            match self.broken.iter_mut().find(|broken| broken.rule == rule) {
                Some(broken) => {
                    broken.trials += 1;
                    broken.longest_ms = broken.longest_ms.max(longest_ms);
                }
                None => self.broken.push(Broken { rule, trials: 1, longest_ms }),
            }
        }
        self.broken.sort_by_key(|broken| broken.rule);
    }
}

#[cfg(test)]
impl Report {
    pub(crate) fn project() -> std::path::PathBuf {
        std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
    }

    /// What the project's pages show.
    #[allow(clippy::unwrap_used, reason = "a test that fails")]
    pub(crate) fn published() -> Self {
        let read = |file| serde_json::from_slice::<Self>(&std::fs::read(Self::project().join(file)).unwrap()).unwrap();
        let mut report = read("docs/comparison.json");
        for file in ["docs/exploration.json", "docs/exploration-defaults.json", "docs/recovery-defaults.json"] {
            report.include(read(file)).unwrap();
        }
        report
    }
}
