use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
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
    DEFAULT_TTL, DEPLOYMENTS, Deployment, SCENARIOS, TTL, Trial, Verdict, client, plays_a_part, throughput, trial_log,
};

/// Runs the `lock-compare` command line and returns its exit status.
pub fn main() -> ExitCode {
    if let Some(played) = plays_a_part(client) {
        return played;
    }
    shown(match Args::parse().command {
        args::Command::Run(run) => until_interrupted(plays(run)),
        args::Command::Explore(options) => until_interrupted(explore_all(options)),
        args::Command::Judge { file } => judges(&file),
        args::Command::Report(page) => reports(&page),
        args::Command::List => {
            SCENARIOS.iter().for_each(|scenario| println!("{:20} {}", scenario.id, scenario.title));
            DEPLOYMENTS.iter().for_each(|deployment| println!("{:20} {}", deployment.name, deployment.about));
            Ok(ExitCode::SUCCESS)
        }
    })
}

fn until_interrupted(command: impl Future<Output = std::io::Result<ExitCode>>) -> std::io::Result<ExitCode> {
    // The relays of concurrent runs need more than the usual 1,024 descriptors.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    Runtime::new()?.block_on(async {
        tokio::select! {
            result = command => result,
            // Dropping the command ends its processes, and removes what those have on disk.
            signal = interrupted() => Ok(ExitCode::from(128 + u8::try_from(signal.as_raw()).unwrap_or(0))),
        }
    })
}

fn shown(played: std::io::Result<ExitCode>) -> ExitCode {
    played.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::FAILURE
    })
}

fn judges(file: &Path) -> std::io::Result<ExitCode> {
    let verdict = Verdict::of(&trial_log::read(open(file)?).map_err(|error| about(file, error))?);
    verdict.findings.iter().for_each(|finding| println!("{finding}"));
    println!("longest time without a holder while a client was waiting: {:?}", verdict.outage);
    if let Some(notice) = verdict.notice_ms {
        println!("shortest time from loss notification to the next grant: {notice} ms (negative if late)");
    }
    Ok(ExitCode::SUCCESS)
}

fn reports(page: &args::Page) -> std::io::Result<ExitCode> {
    let read = |file: &Path| serde_json::from_reader::<_, Report>(open(file)?).map_err(|error| about(file, error));
    let mut report = read(&page.file)?;
    for file in &page.explorations {
        report.include(read(file)?).map_err(|error| about(file, error))?;
    }
    let Some(out) = &page.out else {
        print!("{report}");
        return Ok(ExitCode::SUCCESS);
    };
    let written = match &page.picture {
        Some(name) => report.picture(name).ok_or_else(|| {
            let names: Vec<_> = report.cells.iter().filter(|cell| !cell.example.is_empty()).map(Cell::name).collect();
            about(
                &page.file,
                format!(
                    "no picture named {name}: expected `summary` after a complete run, or one of {}",
                    names.join(", ")
                ),
            )
        })?,
        None => report.page(),
    };
    fs::write(out, written.into_string()).map_err(|error| about(out, error))?;
    Ok(ExitCode::SUCCESS)
}

fn open(file: &Path) -> std::io::Result<BufReader<File>> {
    File::open(file).map(BufReader::new).map_err(|error| about(file, error))
}

fn about(file: &Path, error: impl std::fmt::Display) -> std::io::Error {
    std::io::Error::other(format!("{}: {error}", file.display()))
}

async fn interrupted() -> Signal {
    let mut interrupt = signal(SignalKind::interrupt()).expect("failed to install a signal handler");
    let mut terminate = signal(SignalKind::terminate()).expect("failed to install a signal handler");
    tokio::select! {
        _ = interrupt.recv() => Signal::INT,
        _ = terminate.recv() => Signal::TERM,
    }
}

async fn plays(run: Run) -> std::io::Result<ExitCode> {
    let scenarios = if run.scenarios.is_empty() { SCENARIOS.to_vec() } else { run.scenarios };
    let deployments = installed(run.backends);
    if deployments.is_empty() {
        return Ok(ExitCode::from(69));
    }
    run.events.as_deref().map_or(Ok(()), fs::create_dir_all)?;
    let seed = run.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    let profile = run.profile;
    let ttl = if profile == Profile::Defaults { DEFAULT_TTL } else { TTL };
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    let servers = versions(&deployments);
    let mut report = Report { seed, trials: run.trials, ttl_ms, profile, servers, ..Report::default() };
    for deployment in deployments.iter().filter(|_| run.throughput) {
        let measured = throughput::measure(deployment).await;
        let measured = measured.map_err(|error| std::io::Error::other(format!("{}: {error}", deployment.name)))?;
        report.throughput.insert(deployment.name.to_owned(), measured);
    }
    let mut trials = Vec::new();
    for scenario in &scenarios {
        for deployment in &deployments {
            report.cells.push(Cell::new(scenario.id, deployment.name));
            for trial in 1..=run.trials {
                // The same for all deployments, whatever else is played.
                let seed = seed.wrapping_add(trial);
                trials.push((
                    report.cells.len() - 1,
                    trial,
                    Trial { scenario: *scenario, deployment: *deployment, seed, client },
                ));
            }
        }
    }
    // The trials of a deployment that needs much CPU then do not run concurrently.
    trials.sort_by_key(|(_, number, _)| *number);
    let progress = progress(trials.len());
    let events = run.events.as_deref();
    let mut playing = stream::iter(trials.into_iter().map(|(cell, number, trial)| {
        let progress = &progress;
        async move {
            progress.set_message(format!("{} on {}", trial.scenario.id, trial.deployment.name));
            let played = trial.run(profile).await;
            progress.inc(1);
            let lines = played.as_ref().map(|(_, lines)| lines.as_slice()).unwrap_or_default();
            if let Some(directory) = events.filter(|_| !lines.is_empty()) {
                let file = format!("{}-{}-{number}.jsonl", trial.scenario.id, trial.deployment.name);
                trial_log::write(lines, BufWriter::new(File::create(directory.join(file))?))?;
            }
            std::io::Result::Ok((cell, played))
        }
    }))
    .buffer_unordered(concurrency(run.jobs));
    while let Some(played) = playing.next().await {
        let (cell, played) = played?;
        report.cells[cell].adds(played);
    }
    progress.finish_and_clear();
    print!("{report}");
    run.json.as_deref().map_or(Ok(()), |file| write(&report, file))?;
    let is_whole = report.cells.iter().all(|cell| cell.troubles.is_empty());
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn explore_all(options: Explore) -> std::io::Result<ExitCode> {
    let deployments = installed(options.backends);
    if deployments.is_empty() {
        return Ok(ExitCode::from(69));
    }
    let events = options.events.as_deref();
    events.map_or(Ok(()), fs::create_dir_all)?;
    let seed = options.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!("Exploring with seed {seed}.\n");
    let explorations = stream::iter(&deployments).map(async |deployment| {
        let subject = Subject { deployment: *deployment, profile: options.profile, seed };
        let exploration = explore(subject, options.duration, options.reduce_for, events).await;
        exploration.discoveries.iter().for_each(|discovery| println!("{}: {discovery}\n", deployment.name));
        exploration.errors.iter().for_each(|error| eprintln!("error: {}, {error}", deployment.name));
        exploration
    });
    let mut explorations: Vec<_> = explorations.buffer_unordered(concurrency(options.jobs)).collect().await;
    explorations.sort_by_key(|done| deployments.iter().position(|deployment| deployment.name == done.backend));
    let has_failed = explorations.iter().any(|exploration| exploration.has_bugs() || !exploration.errors.is_empty());
    let report = Report { seed, servers: versions(&deployments), explorations, ..Report::default() };
    print!("{report}");
    options.json.as_deref().map_or(Ok(()), |file| write(&report, file))?;
    Ok(if has_failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn concurrency(jobs: Option<NonZeroUsize>) -> usize {
    jobs.or(std::thread::available_parallelism().ok()).map_or(1, usize::from)
}

/// Returns the `selected` deployments, or else all, without those whose server is not installed.
fn installed(selected: Vec<Deployment>) -> Vec<Deployment> {
    let deployments = if selected.is_empty() { DEPLOYMENTS.to_vec() } else { selected };
    deployments.into_iter().filter(is_installed).collect()
}

/// Says what is missing and how to get it.
fn is_installed(deployment: &Deployment) -> bool {
    let missing = deployment.program.and_then(|program| program.find().err());
    if let Some(missing) = &missing {
        eprintln!("skipping {}: {missing}", deployment.name);
    }
    missing.is_none()
}

fn progress(trials: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{bar:30} {pos}/{len} trials, {eta} left, {msg}");
    ProgressBar::new(trials as u64).with_style(style.expect("the template is right"))
}

/// A line for each cell, so that two runs are easily compared.
fn write(report: &Report, file: &Path) -> std::io::Result<()> {
    let cells = report.cells.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    let head = serde_json::to_string(&Report { cells: Vec::new(), ..report.clone() })?;
    let head = head.strip_suffix("]}").expect("the cells come last");
    fs::write(file, format!("{head}\n{}\n]}}\n", cells.join(",\n")))
}
