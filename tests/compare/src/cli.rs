//! The subcommands of `lock-compare`.
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;

use clap::Parser;
use futures_util::StreamExt;
use futures_util::stream;
use lock_config::Scheme;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

use crate::args::{self, Args, Explore, Run};
use crate::baselines::ADDED_SCHEMES;
use crate::deployments::{self, ADDED_DEPLOYMENTS};
use crate::explore::{Subject, explore};
use crate::profile::Profile;
use crate::report::{Cell, Report};
use crate::run::{plan_trials, run_trials};
use crate::versions::versions;
use crate::{
    DEFAULT_TTL, Deployment, SCENARIOS, TTL, Verdict, client, run_if_child_process, schemes, throughput, trial_log,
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
            for deployment in deployments::all() {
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

/// Runs the `lock-compare` command line with further `deployments`, and the `schemes` that their URLs need. Returns its
/// exit status.
///
/// Call it first in `main`, because each trial runs the program again for its workers. Without `--backends`, only
/// `deployments` are tested. A fault that their [`Servers`](crate::Servers) do not support is shown as untested. A
/// violation is a bug if the backend's [`Capabilities`](lock_core::Capabilities) rule it out, and otherwise a
/// trade-off.
///
/// It fails if the name of a deployment or a scheme is already in use. `docs/backends/writing-a-backend.md` has an
/// example.
pub fn main_with(deployments: &[Deployment], schemes: &[Scheme]) -> ExitCode {
    if let Err(error) = register(deployments, schemes) {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    main()
}

fn register(added_deployments: &[Deployment], added_schemes: &[Scheme]) -> Result<(), String> {
    let mut names = Vec::from_iter(deployments::all().map(|deployment| deployment.name));
    for Deployment { name, .. } in added_deployments {
        // The name is an item of a list on the command line, and a part of file names.
        if name.is_empty() || name.contains([',', '/']) {
            return Err(format!("invalid deployment name {name:?}: expected a name without commas and slashes"));
        }
        if names.contains(name) {
            return Err(format!("the deployment name {name:?} is already in use"));
        }
        names.push(name);
    }
    // Replacing a scheme would silently change the rows of the built-in deployments.
    for scheme in added_schemes {
        if schemes().iter().any(|built_in| built_in.name() == scheme.name()) {
            return Err(format!("the scheme name {:?} is already in use", scheme.name()));
        }
    }
    if ADDED_DEPLOYMENTS.set(added_deployments.to_vec()).is_err() || ADDED_SCHEMES.set(added_schemes.to_vec()).is_err()
    {
        return Err("main_with can be called only once".to_owned());
    }
    Ok(())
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

/// Returns the `selected` deployments, or the default ones if none is selected. Skips each one whose server is not
/// installed.
fn installed(selected: Vec<Deployment>) -> Vec<Deployment> {
    let deployments = if selected.is_empty() { deployments::default_selection().to_vec() } else { selected };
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

/// Writes the report as JSON with one line per cell, so that two runs are easy to diff.
fn save_report(report: &Report, file: &Path) -> io::Result<()> {
    let cells = report.cells.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
    // Without cells, the JSON ends in `"cells":[]}`. The cells are inserted between those brackets.
    let json_without_cells = serde_json::to_string(&Report { cells: Vec::new(), ..report.clone() })?;
    let head = json_without_cells.strip_suffix("]}").expect("the cells come last");
    fs::write(file, format!("{head}\n{}\n]}}\n", cells.join(",\n")))
}

#[cfg(test)]
mod tests {
    use lock_core::MemoryBackend;

    use super::*;
    use crate::DEPLOYMENTS;

    #[test]
    fn a_name_that_is_in_use_or_unsuitable_is_refused() {
        let named = |name| Deployment { name, ..DEPLOYMENTS[0] };
        let refusal = |deployments: &[Deployment]| register(deployments, &[]).unwrap_err();
        assert_eq!(refusal(&[named("etcd")]), "the deployment name \"etcd\" is already in use");
        assert_eq!(refusal(&[named("own"), named("own")]), "the deployment name \"own\" is already in use");
        assert!(refusal(&[named("a/b")]).starts_with("invalid deployment name"));
        let replacement = Scheme::new("redis", |_| Ok(MemoryBackend::new()));
        assert_eq!(register(&[], &[replacement]).unwrap_err(), "the scheme name \"redis\" is already in use");
    }
}
