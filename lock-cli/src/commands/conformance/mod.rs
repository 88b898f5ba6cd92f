//! `lockctl conformance`.
mod faults;
mod relays;

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use lock_config::Schemes;
use lock_config::unstable::urls_mut;
use lock_conformance::unstable::{with_skip_reason, with_stable_name};
use lock_conformance::{Need, Service as Tested, Suite};
use lock_core::Backend;
use lock_core::internal::visible;
use tokio::runtime::Runtime;

use self::faults::RelayedService;
use super::doctor;
use crate::exit::Failure;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs};

/// The exit status of a suite in which a case has failed.
const CASE_FAILED: u8 = 101;

/// Run the conformance suite against a service
///
/// The suite runs for a minute or two and acquires thousands of locks, whose names contain `conformance-` and random
/// letters. It leaves none of them held. However, a `file:` directory keeps a small file for every name that was ever
/// locked, so use a temporary directory.
///
/// The suite never restarts the service, and does not touch other clients' locks. Cases that would need to are reported
/// as skipped. For a slow or distant service, set LOCK_CONFORMANCE_TIME_SCALE=3 to triple all waits. The exit status is
/// 0 if no case failed, 101 if one did, and 1 for --fail-if-empty or if a report could not be written.
///
/// A case is retried up to three times with longer TTLs if a lease has expired or the service was unavailable. From
/// suite version 9 on, a control lock must also have been slow. Each retry is printed with its reason. If a case fails,
/// the findings of `lockctl doctor` follow on standard error.
#[derive(clap::Args, Debug)]
pub(crate) struct ConformanceArgs {
    /// Run only cases whose names contain this string
    filter: Option<String>,

    #[command(flatten)]
    service: ServiceArgs,

    /// Suite version to run [default: 1]
    ///
    /// Only latest has all cases. A number keeps an update of lockctl from adding checks.
    #[arg(long, value_name = "N|latest", value_parser = parse_suite_version)]
    suite: Option<u32>,

    /// Also run the cases with network faults
    ///
    /// The suite's clients then connect through relays in this process, which delay, drop and reset their traffic. The
    /// service and its other clients are not affected, and TLS still verifies the server's name. It does not work with
    /// Redis Sentinel or Cluster, whose servers announce their own addresses.
    #[arg(long)]
    network_faults: bool,

    /// Fail if no case ran
    #[arg(long)]
    fail_if_empty: bool,

    /// Fail a case instead of retrying it
    #[arg(long)]
    strict: bool,

    /// Write the result of each case to a file, as JSON
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Write the result of each case to a file, as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,

    /// Test runner options, such as --list or --test-threads 4
    #[arg(last = true, value_name = "OPTION")]
    more: Vec<OsString>,
}

fn parse_suite_version(text: &str) -> Result<u32, String> {
    let latest = lock_conformance::Suite::VERSION;
    if text == "latest" {
        return Ok(latest);
    }
    match text.parse() {
        Ok(version) if (1..=latest).contains(&version) => Ok(version),
        _ => Err(format!("expected 1 to {latest}, or latest")),
    }
}

/// Runs the conformance suite on the operator's own service, with lock names that no other client uses.
///
/// Cases that need to control the service, for example to restart it, are skipped.
pub(crate) fn conformance(args: &ConformanceArgs, schemes: &Schemes, runtime: &Runtime) -> Result<ExitCode, Failure> {
    remove_old_reports(args);
    let service = Service::find(&args.service, schemes)?;
    let relayed = RelayedService::new(&service, schemes);
    let could_relay = relayed.is_ok();
    let relayed = if args.network_faults { Some(relayed?) } else { None };
    // Report an unusable service once. Otherwise every case would fail with its own error.
    let locks = runtime.block_on(service.connect(schemes))?;
    runtime.block_on(locks.close(CLOSE_TIMEOUT));
    let mut tested = tested_service(&service.to_json(), schemes);
    if let Some(relayed) = relayed {
        runtime.block_on(relayed.check())?;
        tested = tested.with_link(move || {
            let (backend, relays) = relayed.open().unwrap_or_else(cannot_recreate);
            (backend, move |network| relays.set(network))
        });
    }
    let mut suite = suite(&service.address()?, tested, schemes);
    if let Some(cases) = service.properties.iter().filter_map(|scheme| scheme.parallelism).min() {
        suite = suite.with_parallelism(cases.max(1));
    }
    for (need, reason) in skip_reasons(could_relay) {
        suite = with_skip_reason(suite, need, reason);
    }
    let status = with_stable_name(suite, scheme_names(&service)).run_with(suite_arguments(args));
    if status == ExitCode::from(CASE_FAILED) {
        // A setting or a missing permission often explains the failures, and only doctor can name it.
        let report = runtime.block_on(doctor::report(&service, schemes));
        let report = report.unwrap_or_else(|failure| format!("{}\n", visible(&failure.message)));
        // Standard output may be in a format that a program parses.
        let _ = write!(io::stderr(), "\nThe findings of `lockctl doctor` for {report}");
    }
    Ok(status)
}

/// Returns why lockctl cannot meet the needs for which the suite would name a Rust API.
fn skip_reasons(could_relay: bool) -> [(Need, &'static str); 4] {
    let link = if could_relay {
        "needs network faults: pass --network-faults"
    } else {
        "needs network faults, which lockctl cannot inject for this service"
    };
    [
        (Need::Link, link),
        (Need::Evict, "needs to delete a lock with the service's own tools, which lockctl does not have"),
        (Need::Look, "needs to read a lock with the service's own tools, which lockctl does not have"),
        (Need::Restart, "needs to restart the service, which lockctl never does"),
    ]
}

/// Names the service without its host, port or path, which differ from one CI run to the next.
fn scheme_names(service: &Service) -> String {
    let mut config = service.config().clone();
    Vec::from_iter(urls_mut(&mut config).map(|url| url.scheme().to_owned())).join(" to ")
}

/// Removes the reports of the previous run, so that a CI system does not publish them if this run ends early.
fn remove_old_reports(args: &ConformanceArgs) {
    if args.more.contains(&"--list".into()) {
        return;
    }
    for file in args.report.iter().chain(&args.junit) {
        if file.symlink_metadata().is_ok_and(|metadata| metadata.is_file()) {
            let _ = fs::remove_file(file);
        }
    }
}

/// Returns the command line for the suite's test runner.
fn suite_arguments(args: &ConformanceArgs) -> Vec<OsString> {
    let mut arguments = vec![OsString::from("lockctl conformance")];
    if let Some(filter) = &args.filter {
        arguments.push(filter.into());
    }
    if let Some(version) = args.suite {
        arguments.push(format!("--suite={version}").into());
    }
    if args.fail_if_empty {
        arguments.push("--fail-if-empty".into());
    }
    if args.strict {
        arguments.push("--strict".into());
    }
    if let Some(file) = &args.report {
        arguments.extend(["--report".into(), file.into()]);
    }
    if let Some(file) = &args.junit {
        arguments.extend(["--junit".into(), file.into()]);
    }
    arguments.extend(args.more.iter().cloned());
    arguments
}

/// The entry point of a child process that a conformance case has started.
pub(crate) fn serve(schemes: &Schemes) -> ExitCode {
    suite("", tested_service("", schemes), schemes).run()
}

fn suite(name: &str, service: Tested, schemes: &Schemes) -> Suite {
    let schemes = schemes.clone();
    Suite::new(name, service).with_service_in_use().with_processes(move |config| open(config, &schemes))
}

/// Returns the service to test. `config` is its configuration in JSON.
fn tested_service(config: &str, schemes: &Schemes) -> Tested {
    let own_config = config.to_owned();
    let schemes = schemes.clone();
    Tested::new(move || open(&own_config, &schemes)).with_address(config)
}

fn open(config: &str, schemes: &Schemes) -> Arc<dyn Backend> {
    let backend = Service::from_json(config).and_then(|service| Ok(schemes.builder(service.config())?.into_backend()));
    backend.unwrap_or_else(cannot_recreate)
}

fn cannot_recreate<T>(failure: Failure) -> T {
    panic!("cannot recreate the backend: {}", failure.message)
}
