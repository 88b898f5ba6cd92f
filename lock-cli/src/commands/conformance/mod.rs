//! `lockctl conformance`.
mod faults;
mod relays;

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use lock_config::Schemes;
use lock_conformance::{Service as Tested, Suite};
use lock_core::Backend;
use tokio::runtime::Runtime;

use self::faults::RelayedService;
use crate::exit::Failure;
use crate::service::{CLOSE_TIMEOUT, Service, ServiceArgs};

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
/// A case is retried up to three times with longer TTLs if a lease has expired or the service was unavailable. Each
/// retry is printed with its reason.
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
    if could_relay {
        let hint = "To run the cases that need Service::with_link, pass --network-faults.";
        suite = lock_conformance::unstable::with_link_hint(suite, hint);
    }
    Ok(suite.run_with(suite_arguments(args)))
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
