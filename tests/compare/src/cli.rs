//! The subcommands of `lock-compare`.
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter};
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use futures_util::StreamExt;
use futures_util::stream;
use indicatif::{ProgressBar, ProgressStyle};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::{self, Args, Explore, Run};
use crate::explore::{Subject, explore};
use crate::profile::Profile;
use crate::report::{Cell, Report};
use crate::versions::versions;
use crate::{
    DEFAULT_TTL, DEPLOYMENTS, Deployment, SCENARIOS, Scenario, TTL, Trial, Verdict, client, run_if_child_process,
    throughput, trial_log,
};

/// `EX_UNAVAILABLE` of sysexits.h: the servers of all selected deployments are missing.
const EXIT_UNAVAILABLE: u8 = 69;

/// Runs the `lock-compare` command line and returns its exit status.
pub fn main() -> ExitCode {
    if let Some(status) = run_if_child_process(client) {
        return status;
    }
    let result = match Args::parse().command {
        args::Command::Run(run) => until_interrupted(run_scenarios(run)),
        args::Command::Explore(options) => until_interrupted(explore_all(options)),
        args::Command::Judge { file } => judge(&file),
        args::Command::Report(page) => render_report(&page),
        args::Command::List => {
            for scenario in SCENARIOS {
                println!("{:20} {}", scenario.id, scenario.title);
            }
            for deployment in DEPLOYMENTS {
                println!("{:20} {}", deployment.name, deployment.about);
            }
            Ok(ExitCode::SUCCESS)
        }
    };
    result.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn until_interrupted(command: impl Future<Output = io::Result<ExitCode>>) -> io::Result<ExitCode> {
    // The relays of concurrent trials or rounds need more file descriptors than the usual limit of 1,024.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    Runtime::new()?.block_on(async {
        tokio::select! {
            result = command => result,
            // Dropping the command kills its processes and removes their files.
            signal = interrupted() => Ok(ExitCode::from(128 + u8::try_from(signal.as_raw()).unwrap_or(0))),
        }
    })
}

fn judge(file: &Path) -> io::Result<ExitCode> {
    let lines = trial_log::read(open(file)?).map_err(|error| file_error(file, error))?;
    let verdict = Verdict::of(&lines);
    for finding in &verdict.findings {
        println!("{finding}");
    }
    println!("longest time without a holder while a client was waiting: {:?}", verdict.outage);
    if let Some(notice) = verdict.notice_ms {
        println!("shortest time from loss notification to the next grant: {notice} ms (negative if late)");
    }
    Ok(ExitCode::SUCCESS)
}

fn render_report(page: &args::Page) -> io::Result<ExitCode> {
    let read = |file: &Path| serde_json::from_reader::<_, Report>(open(file)?).map_err(|error| file_error(file, error));
    let mut report = read(&page.file)?;
    for file in &page.explorations {
        report.include(read(file)?).map_err(|error| file_error(file, error))?;
    }
    let Some(out) = &page.out else {
        print!("{report}");
        return Ok(ExitCode::SUCCESS);
    };
    let markup = match &page.picture {
        Some(name) => report.picture(name).ok_or_else(|| file_error(&page.file, unknown_picture(&report, name)))?,
        None => report.page(),
    };
    fs::write(out, markup.into_string()).map_err(|error| file_error(out, error))?;
    Ok(ExitCode::SUCCESS)
}

fn unknown_picture(report: &Report, name: &str) -> String {
    let names: Vec<_> = report.cells.iter().filter(|cell| !cell.example.is_empty()).map(Cell::name).collect();
    format!("no picture named {name}: expected `summary` after a complete run, or one of {}", names.join(", "))
}

fn open(file: &Path) -> io::Result<BufReader<File>> {
    File::open(file).map(BufReader::new).map_err(|error| file_error(file, error))
}

fn file_error(file: &Path, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{}: {error}", file.display()))
}

async fn interrupted() -> Signal {
    let mut interrupt = signal(SignalKind::interrupt()).expect("failed to install a signal handler");
    let mut terminate = signal(SignalKind::terminate()).expect("failed to install a signal handler");
    tokio::select! {
        _ = interrupt.recv() => Signal::INT,
        _ = terminate.recv() => Signal::TERM,
    }
}

async fn run_scenarios(run: Run) -> io::Result<ExitCode> {
    let scenarios = if run.scenarios.is_empty() { SCENARIOS.to_vec() } else { run.scenarios };
    let deployments = installed(run.backends);
    if deployments.is_empty() {
        return Ok(ExitCode::from(EXIT_UNAVAILABLE));
    }
    if let Some(directory) = &run.events {
        fs::create_dir_all(directory)?;
    }

    let seed = run.seed.unwrap_or_else(random_seed);
    let profile = run.profile;
    let ttl = if profile == Profile::Defaults { DEFAULT_TTL } else { TTL };
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let servers = versions(&deployments);
    let mut report = Report { seed, trials: run.trials, ttl_ms, profile, servers, ..Report::default() };
    if run.throughput {
        for deployment in &deployments {
            let rate = throughput::measure(deployment)
                .await
                .map_err(|error| io::Error::other(format!("{}: {error}", deployment.name)))?;
            report.throughput.insert(deployment.name.to_owned(), rate);
        }
    }
    let trials = plan_trials(&mut report, &scenarios, &deployments);
    run_trials(&mut report, trials, concurrency(run.jobs), run.events.as_deref()).await?;

    print!("{report}");
    if let Some(file) = &run.json {
        save_report(&report, file)?;
    }
    let is_complete = report.cells.iter().all(|cell| cell.errors.is_empty());
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

struct PlannedTrial {
    trial: Trial,
    /// The index of the report's cell that receives the result.
    cell: usize,
    /// The trial's number within that cell, counted from 1.
    number: u64,
}

/// Adds an empty cell to `report` for each scenario and deployment, and returns the trials that will fill the cells.
fn plan_trials(report: &mut Report, scenarios: &[Scenario], deployments: &[Deployment]) -> Vec<PlannedTrial> {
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
async fn run_trials(
    report: &mut Report,
    trials: Vec<PlannedTrial>,
    jobs: usize,
    events: Option<&Path>,
) -> io::Result<()> {
    let profile = report.profile;
    let progress = progress_bar(trials.len());
    let run_trial = async |planned: PlannedTrial| {
        let PlannedTrial { trial, cell, number } = planned;
        progress.set_message(format!("{} on {}", trial.scenario.id, trial.deployment.name));
        let result = trial.run_with_profile(profile).await;
        progress.inc(1);
        if let Some(directory) = events
            && let Ok((_, lines)) = &result
            && !lines.is_empty()
        {
            let file = format!("{}-{}-{number}.jsonl", trial.scenario.id, trial.deployment.name);
            trial_log::write(lines, BufWriter::new(File::create(directory.join(file))?))?;
        }
        io::Result::Ok((cell, result))
    };

    let mut running = stream::iter(trials).map(run_trial).buffer_unordered(jobs);
    while let Some(finished) = running.next().await {
        let (cell, result) = finished?;
        report.cells[cell].add_trial(result);
    }
    progress.finish_and_clear();
    Ok(())
}

async fn explore_all(options: Explore) -> io::Result<ExitCode> {
    let deployments = installed(options.backends);
    if deployments.is_empty() {
        return Ok(ExitCode::from(EXIT_UNAVAILABLE));
    }
    let events = options.events.as_deref();
    if let Some(directory) = events {
        fs::create_dir_all(directory)?;
    }

    let seed = options.seed.unwrap_or_else(random_seed);
    println!("Exploring with seed {seed}.\n");
    let pending = stream::iter(&deployments).map(async |deployment| {
        let subject = Subject { deployment: *deployment, profile: options.profile, seed };
        let exploration = explore(subject, options.duration, options.reduce_for, events).await;
        exploration.discoveries.iter().for_each(|discovery| println!("{}: {discovery}\n", deployment.name));
        exploration.errors.iter().for_each(|error| eprintln!("error: {}, {error}", deployment.name));
        exploration
    });
    let mut explorations: Vec<_> = pending.buffer_unordered(concurrency(options.jobs)).collect().await;
    explorations.sort_by_key(|done| deployments.iter().position(|deployment| deployment.name == done.backend));

    let has_failed = explorations.iter().any(|exploration| exploration.has_bugs() || !exploration.errors.is_empty());
    let report = Report { seed, servers: versions(&deployments), explorations, ..Report::default() };
    print!("{report}");
    if let Some(file) = &options.json {
        save_report(&report, file)?;
    }
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn random_seed() -> u64 {
    fastrand::u64(..1 << 32)
}

fn concurrency(jobs: Option<NonZeroUsize>) -> usize {
    match jobs {
        Some(jobs) => jobs.get(),
        None => std::thread::available_parallelism().map_or(1, usize::from),
    }
}

/// Returns the `selected` deployments, or all deployments if none is selected. Skips each one whose server is not
/// installed.
fn installed(selected: Vec<Deployment>) -> Vec<Deployment> {
    let deployments = if selected.is_empty() { DEPLOYMENTS.to_vec() } else { selected };
    let mut installed = Vec::new();
    for deployment in deployments {
        if let Some(program) = deployment.program
            && let Err(missing) = program.find()
        {
            eprintln!("skipping {}: {missing}", deployment.name);
        } else {
            installed.push(deployment);
        }
    }
    installed
}

fn progress_bar(trials: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} trials, {eta} left, {msg}");
    ProgressBar::new(trials as u64).with_style(style.expect("the template is valid"))
}

/// Writes the report as JSON with one line per cell, so that two runs are easy to diff.
fn save_report(report: &Report, file: &Path) -> io::Result<()> {
    let cells = report.cells.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    // Without cells, the JSON ends in `"cells":[]}`. The cells are inserted between those brackets.
    let json_without_cells = serde_json::to_string(&Report { cells: Vec::new(), ..report.clone() })?;
    let head = json_without_cells.strip_suffix("]}").expect("the cells come last");
    fs::write(file, format!("{head}\n{}\n]}}\n", cells.join(",\n")))
}
