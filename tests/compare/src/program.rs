use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::Parser;
use futures_util::StreamExt;
use futures_util::stream;
use indicatif::{ProgressBar, ProgressStyle};
use lock_lab::{ETCD, POSTGRES, Program, REDIS, ZOOKEEPER};
use rustix::process::Signal;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::{self, Args, Run};
use crate::report::{Cell, Report};
use crate::{DEPLOYMENTS, Deployment, SCENARIOS, TTL, Trial, Verdict, client, plays_a_part, trial_log};

/// With which argument each server tells its version.
const VERSIONS: [(Program, &str); 4] =
    [(REDIS, "--version"), (ETCD, "--version"), (ZOOKEEPER, "version"), (POSTGRES, "--version")];

/// Runs the `lock-compare` command line and returns its exit status.
pub fn main() -> ExitCode {
    if let Some(played) = plays_a_part(client) {
        return played;
    }
    let args = Args::parse();
    let run = match args.command {
        args::Command::Run(run) => run,
        args::Command::Judge { file } => return shown(judges(&file)),
        args::Command::Report(page) => return shown(reports(&page)),
        args::Command::List => {
            SCENARIOS.iter().for_each(|scenario| println!("{:16} {}", scenario.id, scenario.title));
            DEPLOYMENTS.iter().for_each(|deployment| println!("{:16} {}", deployment.name, deployment.about));
            return ExitCode::SUCCESS;
        }
    };
    let runtime = Runtime::new().expect("failed to start the Tokio runtime");
    let played = runtime.block_on(async {
        tokio::select! {
            played = plays(run) => played,
            // Dropping the trials ends their processes, and removes what those have on disk.
            signal = interrupted() => Ok(ExitCode::from(128 + u8::try_from(signal.as_raw()).unwrap_or(0))),
        }
    });
    shown(played)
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
    let report: Report = serde_json::from_reader(open(&page.file)?).map_err(|error| about(&page.file, error))?;
    let Some(out) = &page.out else {
        print!("{report}");
        return Ok(ExitCode::SUCCESS);
    };
    let written = match &page.picture {
        Some(name) => report.picture(name).ok_or_else(|| {
            let names: Vec<_> = report.cells.iter().filter(|cell| !cell.example.is_empty()).map(Cell::name).collect();
            about(&page.file, format!("no timeline named {name}: expected one of {}", names.join(", ")))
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
    let mut deployments = if run.backends.is_empty() { DEPLOYMENTS.to_vec() } else { run.backends };
    deployments.retain(is_installed);
    if deployments.is_empty() {
        return Ok(ExitCode::from(69));
    }
    run.events.as_deref().map_or(Ok(()), fs::create_dir_all)?;
    let seed = run.seed.unwrap_or_else(|| fastrand::u64(..1 << 32));
    let ttl_ms = u64::try_from(TTL.as_millis()).unwrap_or(u64::MAX);
    let mut report = Report { seed, trials: run.trials, ttl_ms, servers: versions(&deployments), cells: Vec::new() };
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
    let progress = progress(trials.len());
    let events = run.events.as_deref();
    // Most of a trial is waiting.
    let at_once = std::thread::available_parallelism().map_or(1, usize::from);
    let mut playing = stream::iter(trials.into_iter().map(|(cell, number, trial)| {
        let progress = &progress;
        async move {
            progress.set_message(format!("{} on {}", trial.scenario.id, trial.deployment.name));
            let played = trial.play().await;
            progress.inc(1);
            let lines = played.as_ref().map(|(_, lines)| lines.as_slice()).unwrap_or_default();
            if let Some(directory) = events.filter(|_| !lines.is_empty()) {
                let file = format!("{}-{}-{number}.jsonl", trial.scenario.id, trial.deployment.name);
                trial_log::write(lines, BufWriter::new(File::create(directory.join(file))?))?;
            }
            std::io::Result::Ok((cell, played))
        }
    }))
    .buffer_unordered(at_once);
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

/// Says what is missing and how to get it.
fn is_installed(deployment: &Deployment) -> bool {
    let missing = deployment.program.and_then(|program| program.find().err());
    if let Some(missing) = &missing {
        eprintln!("skipping {}: {missing}", deployment.name);
    }
    missing.is_none()
}

fn versions(deployments: &[Deployment]) -> BTreeMap<String, String> {
    let used = |program: &Program| deployments.iter().any(|deployment| deployment.program == Some(*program));
    let mut versions = BTreeMap::new();
    for (program, argument) in VERSIONS.into_iter().filter(|(program, _)| used(program)) {
        let said = program.find().ok().and_then(|path| Command::new(path).arg(argument).output().ok());
        let said = said.map(|said| String::from_utf8_lossy(&said.stdout).into_owned()).unwrap_or_default();
        let line = said.lines().find(|line| line.contains(|c: char| c.is_ascii_digit())).unwrap_or("unknown");
        versions.insert(program.package.to_owned(), line.to_owned());
    }
    versions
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
