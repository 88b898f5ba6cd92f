//! Runs the trials of `lock-compare run`, and saves their logs.
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, stream};
use indicatif::{ProgressBar, ProgressStyle};

use crate::report::{Cell, Report};
use crate::trial::TrialRecord;
use crate::{Deployment, Scenario, Trial, TrialError, client, trial_log};

pub(crate) struct PlannedTrial {
    trial: Trial,
    /// The index of the report's cell that receives the result.
    cell: usize,
    /// The trial's number within that cell, counted from 1.
    number: u64,
}

/// Adds an empty cell to `report` for each scenario and deployment, and returns the trials that will fill the cells.
pub(crate) fn plan_trials(
    report: &mut Report,
    scenarios: &[Scenario],
    deployments: &[Deployment],
) -> Vec<PlannedTrial> {
    let mut trials = Vec::new();
    for scenario in scenarios {
        for deployment in deployments {
            let cell = report.cells.len();
            report.cells.push(Cell::new(scenario.id, deployment.name));
            for number in 1..=report.trials {
                // The seed depends only on the run's seed and the trial's number, so every deployment gets the same
                // seeds, no matter which scenarios and deployments are selected.
                let seed = report.seed.wrapping_add(number);
                let trial = Trial { scenario: *scenario, deployment: *deployment, seed, client };
                trials.push(PlannedTrial { trial, cell, number });
            }
        }
    }
    // Run the first trial of every cell, then the second, and so on. Otherwise, all trials of a CPU-heavy deployment
    // would run concurrently.
    trials.sort_by_key(|planned| planned.number);
    trials
}

/// Runs `jobs` trials at a time, adds their results to `report`, and saves their logs in the directory `events`.
pub(crate) async fn run_trials(
    report: &mut Report,
    trials: Vec<PlannedTrial>,
    jobs: usize,
    events: Option<&Path>,
) -> io::Result<()> {
    let profile = report.profile;
    let progress = progress_bar(trials.len());
    let run_trial = async |planned: PlannedTrial| {
        progress.set_message(format!("{} on {}", planned.trial.scenario.id, planned.trial.deployment.name));
        let record = planned.trial.record(profile).await;
        progress.inc(1);
        (planned, record)
    };

    let mut logs = Logs { events, temporary: None };
    let mut running = stream::iter(trials).map(run_trial).buffer_unordered(jobs);
    while let Some((planned, record)) = running.next().await {
        let cell = &mut report.cells[planned.cell];
        let name = format!("{}-{}", cell.name(), planned.number);
        if let Some(path) = logs.save(&name, &record)?
            && record.has_failed()
        {
            progress.suspend(|| eprintln!("trial {name} failed: its log is {}", path.display()));
        }
        cell.add_trial(record);
    }
    progress.finish_and_clear();
    Ok(())
}

/// Where the logs of the trials are saved.
struct Logs<'a> {
    /// The directory for all logs.
    events: Option<&'a Path>,
    /// Without `events`, the directory for the logs of failed trials. It is created for the first one.
    temporary: Option<PathBuf>,
}

impl Logs<'_> {
    /// Saves the logs of the trial `name`, if they are wanted. Returns the path of its event log.
    fn save(&mut self, name: &str, trial: &TrialRecord) -> io::Result<Option<PathBuf>> {
        if trial.lines.is_empty() || matches!(trial.result, Err(TrialError::NotApplicable(_))) {
            return Ok(None);
        }
        if self.events.is_none() && !trial.has_failed() {
            return Ok(None);
        }
        let directory = self.directory()?;
        for (number, output) in (1..).zip(&trial.server_output) {
            fs::write(directory.join(format!("{name}-server-{number}.log")), output)?;
        }
        let path = directory.join(format!("{name}.jsonl"));
        trial_log::write(&trial.lines, BufWriter::new(File::create(&path)?))?;
        Ok(Some(path))
    }

    fn directory(&mut self) -> io::Result<PathBuf> {
        if let Some(directory) = self.events.or(self.temporary.as_deref()) {
            return Ok(directory.to_owned());
        }
        let directory = tempfile::Builder::new().prefix("lock-compare-").tempdir()?.keep();
        Ok(self.temporary.insert(directory).clone())
    }
}

fn progress_bar(trials: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} trials, {eta} left, {msg}");
    ProgressBar::new(trials as u64).with_style(style.expect("the template is valid"))
}
