//! The command-line arguments.
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};
use lock_core::internal::parse_duration;

use crate::profile::Profile;
use crate::{Deployment, SCENARIOS, Scenario, deployments, scenarios};

/// Inject faults into real lock services and report which guarantees hold
#[derive(Debug, Parser)]
#[command(name = "lock-compare", version)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run scenarios against real servers and print a matrix of outcomes
    Run(Run),
    /// Search for violations with random, overlapping faults
    ///
    /// Exits with status 1 if a guarantee was broken inside the backend's declared assumptions, if a worker got no
    /// lock after the faults had ended, or if a round did not complete.
    Explore(Explore),
    /// Render saved results as a Markdown matrix, an HTML page or an SVG timeline
    Report(Page),
    /// Check a trial's event log and print each violation with its evidence
    Judge {
        /// Event log written by `run --events`
        file: PathBuf,
    },
    /// List all scenarios and deployments
    List,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Run {
    /// Scenarios to run, such as S1,S9 (default: all)
    #[arg(long, value_delimiter = ',', value_parser = scenario)]
    pub(crate) scenarios: Vec<Scenario>,
    /// Deployments to test, such as redis,etcd (default: those that the program adds, or else all)
    #[arg(long, value_delimiter = ',', value_parser = deployment)]
    pub(crate) backends: Vec<Deployment>,
    /// Number of trials per scenario and deployment
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) trials: u64,
    /// Random seed, to repeat an earlier run (default: random)
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Timing of the servers and clients
    #[arg(long, value_enum, default_value_t)]
    pub(crate) profile: Profile,
    /// Trials to run concurrently (default: one per CPU)
    #[arg(long)]
    pub(crate) jobs: Option<NonZeroUsize>,
    /// Also measure each deployment's throughput without faults; use a release build
    #[arg(long)]
    pub(crate) throughput: bool,
    /// Save the results as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Save each trial's event log as JSON Lines (default: only those of failed trials, in a temporary directory)
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) events: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Explore {
    /// Deployments to test, such as redis,etcd (default: those that the program adds, or else all)
    #[arg(long, value_delimiter = ',', value_parser = deployment)]
    pub(crate) backends: Vec<Deployment>,
    /// Random seed, to repeat the schedules of an earlier run (default: random)
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Time to explore each deployment; the last round is completed
    #[arg(long, default_value = "3m", value_parser = parse_duration)]
    pub(crate) duration: Duration,
    /// Timing of the servers and clients
    #[arg(long, value_enum, default_value_t)]
    pub(crate) profile: Profile,
    /// Time limit for reducing each violation to the faults that it needs; 0 skips that
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    pub(crate) reduce_for: Duration,
    /// Deployments to explore concurrently (default: one per CPU)
    #[arg(long)]
    pub(crate) jobs: Option<NonZeroUsize>,
    /// Save the results as JSON, for `report`
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Save each round's event log as JSON Lines
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) events: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Page {
    /// Results file written by `run --json` or `explore --json`
    pub(crate) file: PathBuf,
    /// Further results to include, from `explore` or from `run --profile defaults`
    pub(crate) explorations: Vec<PathBuf>,
    /// Write an HTML report with timelines instead of printing the matrix
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Write only this picture as SVG: `summary`, or a timeline such as S1-redis
    #[arg(long, value_name = "SCENARIO-BACKEND", requires = "out")]
    pub(crate) picture: Option<String>,
}

fn scenario(id: &str) -> Result<Scenario, String> {
    let found = scenarios::scenario(&id.to_uppercase()).copied();
    found.ok_or_else(|| format!("expected one of {}", names(SCENARIOS.iter().map(|scenario| scenario.id))))
}

fn deployment(name: &str) -> Result<Deployment, String> {
    deployments::deployment(name)
        .copied()
        .ok_or_else(|| format!("expected one of {}", names(deployments::all().map(|deployment| deployment.name))))
}

fn names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.collect::<Vec<_>>().join(", ")
}
