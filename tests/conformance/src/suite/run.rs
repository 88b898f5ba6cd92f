//! The suite as a test program: its arguments, what it prints, and its report.
use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use libtest_mimic::{Arguments, Completion, Failed, FormatSetting};

use crate::process::child::{ADDRESS, serve};
use crate::suite::arguments::{HELP, Options};
use crate::suite::failure::Outcome;
use crate::suite::results::{Results, in_ci};
use crate::suite::slots::Slots;
use crate::suite::{former_names, json, junit, summary};
use crate::{Case, Suite};

/// The name of the test that compares the actual skips with the expected ones.
const EXPECTED_SKIPS_TEST: &str = "suite::the_skipped_cases_are_the_expected_ones";

/// A suite, and the results of its cases so far.
struct SuiteRun {
    suite: Suite,
    results: Results,
    slots: Slots,
}

impl Suite {
    /// Runs the suite as a test binary and returns the exit code for `main`.
    ///
    /// Reads the standard test arguments from the command line (a filter, `--list`, `--exact`, `--skip`,
    /// `--test-threads` and so on), as well as `--suite`, `--strict`, `--fail-if-empty`, `--report` and `--junit`.
    /// See `docs/guide/conformance.md`.
    ///
    /// If this process is a child that a case has spawned, this method executes that case's commands instead of running
    /// the suite.
    pub fn run(self) -> ExitCode {
        Self::run_together([self])
    }

    /// Runs the suite like [`run`](Self::run), but with the given arguments instead of the process's command line.
    ///
    /// Use this to embed the suite in a larger program. The first argument is the program name.
    pub fn run_with(self, arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
        run([self], arguments)
    }

    /// Runs several suites concurrently, like [`run`](Self::run).
    ///
    /// Use this to test a backend against several configurations of its service. Each case name is prefixed with the
    /// name of its suite, and each suite keeps its own [parallelism](Self::with_parallelism).
    ///
    /// Child processes connect with the [`with_processes`](Self::with_processes) function of the first suite.
    pub fn run_together(suites: impl IntoIterator<Item = Self>) -> ExitCode {
        run(suites, std::env::args_os())
    }

    fn serve(&self, address: &str) -> ExitCode {
        let Some(connect) = &self.connect else {
            eprintln!("error: {ADDRESS} is set, but this suite does not use Suite::with_processes");
            return ExitCode::from(2);
        };
        serve(connect(address))
    }
}

/// Returns `true` if this process is a child that a case has spawned. Such a process should do nothing but call
/// [`Suite::run`].
///
/// A program that embeds the suite must call this function before it parses its arguments, because child processes are
/// started without arguments.
pub fn is_asked_by_a_case() -> bool {
    std::env::var_os(ADDRESS).is_some()
}

fn run(suites: impl IntoIterator<Item = Suite>, command_line: impl IntoIterator<Item = OsString>) -> ExitCode {
    if let Some(address) = std::env::var_os(ADDRESS) {
        return match suites.into_iter().next() {
            Some(suite) => suite.serve(&address.to_string_lossy()),
            None => ExitCode::SUCCESS,
        };
    }
    let options = match Options::parse(command_line) {
        Ok(options) => options,
        Err(error) => {
            eprintln!("error: {error}");
            return ExitCode::from(2);
        }
    };
    if options.rest.iter().any(|argument| argument == "--help" || argument == "-h") {
        println!("{HELP}");
    }
    let mut arguments = Arguments::from_iter(&options.rest);
    let runs = Vec::from_iter(suites.into_iter().map(|mut suite| {
        suite.version = options.version.unwrap_or(suite.version);
        suite.is_strict |= options.is_strict;
        let slots = Slots::new(arguments.test_threads.unwrap_or(suite.parallelism).max(1));
        Arc::new(SuiteRun { suite, results: Results::default(), slots })
    }));
    for filter in arguments.filter.iter_mut().chain(&mut arguments.skip) {
        *filter = former_names::updated(filter);
    }
    arguments.test_threads.get_or_insert(runs.iter().map(|run| run.suite.parallelism).sum());
    let prefix = |suite: &Suite| if runs.len() == 1 { String::new() } else { format!("{}::", suite.name) };
    let tests = interleave(Vec::from_iter(runs.iter().map(|run| build_tests(run, &prefix(&run.suite), &arguments))));
    let matches_nothing = tests.iter().all(|test| arguments.is_filtered_out(test));
    let mut status = libtest_mimic::run(&arguments, tests).exit_code();

    let finished = Vec::from_iter(runs.iter().map(|run| (&run.suite, &run.results)));
    print_summary(&finished, &arguments, matches_nothing);
    let is_empty =
        if arguments.list { matches_nothing } else { !finished.iter().any(|(_, results)| results.has_run_a_case()) };
    if options.fails_if_empty && is_empty {
        eprintln!("error: no conformance case ran; check the filter, --suite and the reasons for skips");
        status = ExitCode::FAILURE;
    }
    let mut reports = Vec::new();
    if let Some(file) = options.report {
        reports.push((file, json::render(&finished)));
    }
    if let Some(file) = options.junit
        && !arguments.list
    {
        reports.push((file, junit::render(&finished)));
    }
    for (file, text) in reports {
        if let Err(error) = write_report(&file, &text) {
            eprintln!("error: cannot write the report {}: {error}", file.display());
            status = ExitCode::FAILURE;
        }
    }
    status
}

fn write_report(file: &Path, text: &str) -> io::Result<()> {
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(file, text)
}

/// Takes one test from each suite in turn, so that all suites make progress. Each suite starts at a different test, so
/// that their CPU-heavy cases do not coincide.
fn interleave(suites: Vec<Vec<libtest_mimic::Trial>>) -> Vec<libtest_mimic::Trial> {
    let count = suites.len();
    let mut numbered = Vec::new();
    for (index, mut tests) in suites.into_iter().enumerate() {
        let start = tests.len() * index / count;
        tests.rotate_left(start);
        numbered.extend(tests.into_iter().enumerate());
    }
    numbered.sort_by_key(|(position, _)| *position);
    Vec::from_iter(numbered.into_iter().map(|(_, test)| test))
}

/// Returns a suite's tests, with `prefix` before their names.
fn build_tests(run: &Arc<SuiteRun>, prefix: &str, arguments: &Arguments) -> Vec<libtest_mimic::Trial> {
    let test_for_case = |case: &'static Case| {
        // A runner that starts one process per case, such as cargo nextest, lists the ignored tests in advance, so a
        // skipped case must be flagged as ignored for it. A normal run leaves the flag unset. The case then skips
        // itself when it is run, which lets the runner print the reason.
        let is_ignored = (arguments.list || arguments.ignored) && matches!(run.suite.skip_reason(case), Ok(Some(_)));
        let name = format!("{prefix}{}", case.name());
        let run = Arc::clone(run);
        let test = libtest_mimic::Trial::ignorable_test(name.clone(), move || {
            let SuiteRun { suite, results, slots } = &*run;
            let _slot = slots.acquire();
            let outcome = results.record(&case.name(), case.since, |retries| {
                suite.run_case(case, |failure| {
                    summary::print_retry(&name, &failure);
                    retries.push(failure);
                })
            });
            completion(outcome, in_ci())
        });
        test.with_ignored_flag(is_ignored)
    };
    let mut tests = Vec::from_iter(run.suite.cases().map(test_for_case));
    if run.suite.checked_skips().is_some() {
        let run = Arc::clone(run);
        let check = move || {
            // Version 0 marks a test that is not a case.
            let since = 0;
            let outcome = run.results.record(EXPECTED_SKIPS_TEST, since, |_| run.suite.check_skips());
            completion(outcome, in_ci())
        };
        tests.push(libtest_mimic::Trial::ignorable_test(format!("{prefix}{EXPECTED_SKIPS_TEST}"), check));
    }
    tests
}

fn print_summary(runs: &[(&Suite, &Results)], arguments: &Arguments, matches_nothing: bool) {
    let mut text = String::new();
    for (suite, results) in runs {
        let lines = summary::render(suite, results);
        if runs.len() > 1 && !lines.is_empty() {
            text += &format!("{}:\n", suite.name);
        }
        text.extend(lines.into_iter().map(|line| line + "\n"));
    }
    if matches_nothing && !arguments.ignored {
        let filter = match &arguments.filter {
            Some(filter) => format!("filter {filter:?}"),
            None => "filters".to_owned(),
        };
        text += &format!("No conformance case matches the {filter}, so nothing was checked.\n");
    }
    // Other programs parse the output of `--list` and the JSON format, so in those modes the summary goes to standard
    // error. A write error is ignored, since either stream may be closed.
    let is_stdout_parsed = arguments.list || arguments.format == Some(FormatSetting::Json);
    let _ = if is_stdout_parsed {
        io::stderr().write_all(text.as_bytes())
    } else {
        io::stdout().write_all(text.as_bytes())
    };
}

/// Converts an outcome to the test runner's result. A missing service is a failure only in CI.
fn completion(outcome: Outcome, in_ci: bool) -> Result<Completion, Failed> {
    match outcome {
        Outcome::Passed => Ok(Completion::Completed),
        Outcome::Unavailable(reason) if in_ci => {
            Err(format!("{reason}; a missing service fails the run when CI is set").into())
        }
        Outcome::Skipped(reason) | Outcome::Unavailable(reason) => Ok(Completion::ignored_with(reason)),
        Outcome::Failed(failure) => Err(failure.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Mutex;
    use std::thread;
    use std::time::Duration;

    use lock_core::MemoryBackend;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a service starts synchronously")]
    fn a_suite_keeps_its_parallelism_beside_a_suite_with_more() {
        static ALONE: Mutex<()> = Mutex::new(());
        // With paused time, each case starts its own service.
        let start = || {
            let _alone = ALONE.try_lock().expect("two cases run concurrently");
            thread::sleep(Duration::from_millis(20));
            let store = MemoryBackend::new();
            Ok::<_, Infallible>(move || store.clone())
        };
        let serial = Suite::starting("serial", start).with_paused_time().with_parallelism(1);
        let other = Suite::new("other", MemoryBackend::new).with_parallelism(8);
        let arguments = ["program", "--quiet", "--fail-if-empty", "serial::7_no_trace::"].map(OsString::from);
        assert_eq!(run([serial, other], arguments), ExitCode::SUCCESS);
    }

    #[test]
    fn a_missing_service_is_a_failure_only_in_ci() {
        let suite = Suite::starting("there", || Err::<fn() -> MemoryBackend, _>("no server on port 1"));
        let run = || suite.outcome(suite.cases().next().unwrap());
        match completion(run(), false) {
            Ok(Completion::Ignored { reason: Some(reason) }) => {
                assert_eq!(reason, "there is not available: no server on port 1");
            }
            _ => panic!("not ignored"),
        }
        let failed = completion(run(), true).err().unwrap();
        assert!(failed.message().unwrap().contains("no server on port 1"));
    }
}
