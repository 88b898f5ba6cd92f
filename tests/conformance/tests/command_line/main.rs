//! Tests a suite's arguments, exit status and reports, as a user or a runner such as cargo nextest sees them.
//!
//! This program runs itself as the suite under test.
#![allow(clippy::unwrap_used, reason = "a test that fails")]
mod suites;

use std::process::{Command, ExitCode, Output};

use libtest_mimic::{Arguments, Failed, Trial};
use lock_conformance::cases;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde_json::Value;

/// The environment variable that makes this process run the named suite.
const SUITE: &str = "LOCK_CONFORMANCE_TEST_SUITE";

const QUICK: &str = "1_exclusion::a_second_owner_is_refused_while_the_first_holds";
const INSPECTS: &str = "looking::a_holder_is_shown_with_what_it_said_of_itself";
const NEEDS_ORDER: &str = "7_no_trace::waiters_are_served_in_order";
const NEEDS_A_HOOK: &str = "8_tokens::tokens_rise_over_a_restart";

fn main() -> ExitCode {
    match std::env::var(SUITE) {
        Ok(name) => suites::run(&name),
        Err(_) => libtest_mimic::run(&Arguments::from_args(), tests()).exit_code(),
    }
}

fn tests() -> Vec<Trial> {
    let tests: [(&str, fn()); 24] = [
        ("an_empty_run_fails_on_request", an_empty_run_fails_on_request),
        ("a_child_process_follows_the_time_scale", a_child_process_follows_the_time_scale),
        ("a_child_process_connects_before_its_short_lease", a_child_process_connects_before_its_short_lease),
        ("released_skips_stay_valid_in_version_8", released_skips_stay_valid_in_version_8),
        ("a_seed_repeats_a_stress_case_on_paused_time", a_seed_repeats_a_stress_case_on_paused_time),
        ("a_retry_is_printed_and_reported", a_retry_is_printed_and_reported),
        ("a_slow_service_allows_a_retry", a_slow_service_allows_a_retry),
        ("strict_mode_fails_instead_of_retrying", strict_mode_fails_instead_of_retrying),
        ("the_junit_report_has_every_outcome", the_junit_report_has_every_outcome),
        ("skips_are_grouped_by_reason", skips_are_grouped_by_reason),
        ("a_filter_that_matches_nothing_is_reported", a_filter_that_matches_nothing_is_reported),
        ("the_summary_stays_out_of_json_output", the_summary_stays_out_of_json_output),
        ("help_lists_every_option", help_lists_every_option),
        ("every_case_is_listed", every_case_is_listed),
        ("a_runner_can_list_the_skipped_cases_in_advance", a_runner_can_list_the_skipped_cases_in_advance),
        ("a_filter_selects_cases_and_exact_selects_one", a_filter_selects_cases_and_exact_selects_one),
        ("filters_accept_a_former_case_name", filters_accept_a_former_case_name),
        ("skip_excludes_cases", skip_excludes_cases),
        ("a_skip_is_shown_with_its_reason", a_skip_is_shown_with_its_reason),
        ("a_failure_is_the_exit_status", a_failure_is_the_exit_status),
        ("the_report_lists_what_ran", the_report_lists_what_ran),
        ("suites_that_run_together_are_reported_separately", suites_that_run_together_are_reported_separately),
        ("a_report_that_can_not_be_written_is_a_failure", a_report_that_can_not_be_written_is_a_failure),
        ("a_missing_service_fails_the_run_in_ci_only", a_missing_service_fails_the_run_in_ci_only),
    ];
    tests
        .into_iter()
        .map(|(name, test)| {
            Trial::test(name, move || {
                test();
                Ok::<(), Failed>(())
            })
        })
        .collect()
}

fn suite(name: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.env(SUITE, name).env_remove("CI").args(arguments);
    command
}

fn run(name: &str, arguments: &[&str]) -> Output {
    suite(name, arguments).output().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn listed(name: &str, arguments: &[&str]) -> Vec<String> {
    let output = stdout(&run(name, arguments));
    output.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect()
}

fn help_lists_every_option() {
    let output = stdout(&run("memory", &["--help"]));
    assert!(output.contains("--report <FILE>") && output.contains("--test-threads"), "{output}");
}

fn every_case_is_listed() {
    let listed = listed("memory", &["--list", "--format", "terse"]);
    let missing: Vec<_> = cases().map(|case| case.name()).filter(|name| !listed.contains(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

fn a_runner_can_list_the_skipped_cases_in_advance() {
    let ignored = listed("memory", &["--list", "--format", "terse", "--ignored"]);
    assert!(ignored.contains(&NEEDS_A_HOOK.to_owned()), "{ignored:?}");
    assert!(!ignored.contains(&NEEDS_ORDER.to_owned()), "{ignored:?}");
    let ignored = listed("unordered", &["--list", "--format", "terse", "--ignored"]);
    assert!(ignored.contains(&NEEDS_ORDER.to_owned()), "{ignored:?}");
}

fn a_filter_selects_cases_and_exact_selects_one() {
    let output = run("memory", &["10_honest_errors::contention"]);
    assert!(output.status.success());
    assert!(stdout(&output).contains("running 1 test\n"), "{}", stdout(&output));
    let output = run("memory", &["--exact", QUICK, "--nocapture"]);
    assert!(stdout(&output).contains(&format!("test {QUICK} ... ok")), "{}", stdout(&output));
}

fn filters_accept_a_former_case_name() {
    let former = "watching::the_next_in_line_is_called";
    let lists_it = |arguments: &[&str]| {
        String::from_utf8(run("memory", arguments).stdout).unwrap().contains("the_next_in_the_queue_is_called")
    };
    assert!(lists_it(&["--list", "--exact", former]));
    assert!(!lists_it(&["--list", "--skip", former]));
}

fn skip_excludes_cases() {
    let output = run("memory", &["10_honest_errors", "--skip", "contention"]);
    assert!(output.status.success());
    assert!(!stdout(&output).contains("contention_is_an_answer"), "{}", stdout(&output));
}

fn a_skip_is_shown_with_its_reason() {
    let output = stdout(&run("unordered", &["--exact", NEEDS_ORDER]));
    assert!(output.contains("ignored (needs FIFO ordering of waiters)"), "{output}");
    let output = stdout(&run("memory", &["--exact", NEEDS_A_HOOK]));
    assert!(output.contains("ignored (needs the hook Service::with_restart)"), "{output}");
}

fn a_failure_is_the_exit_status() {
    let check_skips = ["--exact", "suite::the_skipped_cases_are_the_expected_ones"];
    assert!(!run("unordered", &check_skips).status.success());
    assert!(run("unordered with expected skips", &check_skips).status.success());
    assert_eq!(run("memory", &["--report"]).status.code(), Some(2));
    assert!(!run("memory", &["--no-such-flag"]).status.success());
}

fn suites_that_run_together_are_reported_separately() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("report.json");
    let output = run("memory and unordered", &[QUICK, "--report", file.to_str().unwrap()]);
    for name in ["memory", "unordered"] {
        assert!(stdout(&output).contains(&format!("test {name}::{QUICK} ")), "{}", stdout(&output));
    }
    let reports: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let names = reports.as_array().unwrap().iter().map(|report| report["backend"]["name"].as_str().unwrap());
    assert_eq!(names.collect::<Vec<_>>(), ["memory", "unordered"]);
}

fn the_report_lists_what_ran() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("report.json");
    let filter = ["1_exclusion", "--report", file.to_str().unwrap()];
    assert!(run("unordered", &filter).status.success());
    let report: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert_eq!(report["suite"]["version"], 1);
    assert_eq!(report["backend"]["name"], "unordered");
    assert_eq!(report["backend"]["capabilities"]["order"], "none");
    assert!(report["unexpected_skips"].as_str().unwrap().contains(NEEDS_ORDER), "{report}");
    let outcome_of = |name: &str| {
        let case = report["cases"].as_array().unwrap().iter().find(|case| case["name"] == name).unwrap();
        (case["outcome"].as_str().unwrap().to_owned(), case["reason"].as_str().map(str::to_owned))
    };
    assert_eq!(outcome_of(QUICK), ("passed".to_owned(), None));
    assert_eq!(outcome_of(NEEDS_ORDER), ("skipped".to_owned(), Some("not selected".to_owned())));
    assert_eq!(report["cases"].as_array().unwrap().len(), cases().count());
}

fn a_report_that_can_not_be_written_is_a_failure() {
    let output = run("memory", &["--exact", QUICK, "--report=/proc/no/such/place"]);
    assert!(!output.status.success());
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("cannot write the report /proc/no/such/place: "), "{error}");
}

fn a_missing_service_fails_the_run_in_ci_only() {
    let output = run("absent", &["--exact", QUICK]);
    assert!(output.status.success());
    assert!(stdout(&output).contains("ignored (absent is not available: no server)"), "{}", stdout(&output));
    let output = suite("absent", &["--exact", QUICK]).env("CI", "true").output().unwrap();
    assert!(!output.status.success());
    // A runner that lists the ignored tests in advance must not skip it either.
    let listed = suite("absent", &["--list", "--format", "terse", "--ignored"]).env("CI", "true").output().unwrap();
    assert!(!stdout(&listed).contains(QUICK), "{}", stdout(&listed));
}

/// Runs a suite, and returns its output and the report that `option` writes.
fn run_with_report(mut suite: Command, option: &str) -> (Output, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let output = suite.arg(option).arg(file.path()).output().unwrap();
    (output, std::fs::read_to_string(file.path()).unwrap())
}

fn reported_case(report: &str, name: &str) -> Value {
    let report: Value = serde_json::from_str(report).unwrap();
    report["cases"].as_array().unwrap().iter().find(|case| case["name"] == name).unwrap().clone()
}

fn a_retry_is_printed_and_reported() {
    let (output, report) = run_with_report(suite("unavailable once", &[INSPECTS]), "--report");
    assert!(output.status.success(), "{output:?}");
    let retries = String::from_utf8_lossy(&output.stderr);
    assert!(retries.starts_with(&format!("retrying {INSPECTS}: ")) && retries.contains("<busy>"), "{retries}");
    assert!(stdout(&output).ends_with(&format!("--strict would fail:\n  {INSPECTS} (2 attempts)\n")), "{output:?}");
    let case = reported_case(&report, INSPECTS);
    assert_eq!((&case["outcome"], &case["attempts"]), (&"passed".into(), &2.into()));
    assert!(case["retries"][0].as_str().unwrap().contains("<busy>"), "{case}");
    assert_eq!(reported_case(&report, QUICK)["attempts"], 0);

    let (output, report) = run_with_report(suite("memory", &[INSPECTS, "--strict"]), "--report");
    assert!(output.status.success() && stdout(&output).ends_with("No case was retried.\n"), "{output:?}");
    assert_eq!(reported_case(&report, INSPECTS)["attempts"], 1);
}

fn a_slow_service_allows_a_retry() {
    // On a busy machine, the control lock can be slow in the second suite too.
    for (suite, evidence) in
        [("slow and unavailable once", "is slow: the control lock took"), ("connects slowly", "is slow: ")]
    {
        let output = run(suite, &["--exact", INSPECTS, "--suite", "9"]);
        assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains(evidence), "{output:?}");
    }
}

fn strict_mode_fails_instead_of_retrying() {
    let (output, report) = run_with_report(suite("unavailable once", &[INSPECTS, "--strict"]), "--report");
    assert_eq!(output.status.code(), Some(101));
    let case = reported_case(&report, INSPECTS);
    assert_eq!((&case["outcome"], &case["attempts"]), (&"failed".into(), &1.into()));
    assert!(case["reason"].as_str().unwrap().contains("<busy>"), "{case}");
}

fn the_junit_report_has_every_outcome() {
    const CHECK_SKIPS: &str = "suite::the_skipped_cases_are_the_expected_ones";
    let mut absent_in_ci = suite("absent", &[QUICK]);
    absent_in_ci.env("CI", "true");
    let retry = "rerunFailure stackTrace";
    for (suite, counts, elements) in [
        (suite("memory", &[QUICK]), [0, 0, 0], String::new()),
        (suite("memory", &[NEEDS_A_HOOK]), [0, 0, 1], "skipped".to_owned()),
        (suite("unordered", &[CHECK_SKIPS]), [1, 0, 0], "failure".to_owned()),
        (suite("unavailable once", &[INSPECTS]), [0, 0, 0], "flakyFailure stackTrace".to_owned()),
        (suite("always unavailable", &[INSPECTS]), [1, 0, 0], format!("failure {retry} {retry} {retry}")),
        (suite("absent", &[QUICK]), [0, 0, 1], "skipped".to_owned()),
        (absent_in_ci, [0, 1, 0], "error".to_owned()),
    ] {
        let (_, xml) = run_with_report(suite, "--junit");
        let mut reader = Reader::from_str(&xml);
        let mut found = Vec::new();
        loop {
            match reader.read_event().unwrap() {
                Event::Start(tag) | Event::Empty(tag) => found.push(tag.name().0.to_owned()),
                Event::Eof => break,
                _ => {}
            }
        }
        assert_eq!(found.join(" "), format!("testsuites testsuite testcase {elements}").trim_end(), "{xml}");
        let [failures, errors, skipped] = counts;
        assert!(
            xml.contains(&format!(r#"tests="1" failures="{failures}" errors="{errors}" skipped="{skipped}""#)),
            "{xml}"
        );
        assert!(!xml.contains("<busy>") && !xml.contains("<b>") && !xml.contains('\u{ffff}'), "{xml}");
    }
}

fn skips_are_grouped_by_reason() {
    let output = stdout(&run("memory", &["client_restart", "--suite", "latest"]));
    assert!(output.ends_with("Skipped 2 cases:\n    2  needs the hook Service::with_restart\n"), "{output}");
}

fn a_filter_that_matches_nothing_is_reported() {
    let output = run("memory", &["no_such_case"]);
    assert!(stdout(&output).contains("No conformance case matches the filter \"no_such_case\""), "{output:?}");
    // `cargo test FILTER` passes its filter to every test program.
    assert!(output.status.success());
    assert!(!stdout(&run("memory", &[NEEDS_A_HOOK])).contains("No conformance case"));
}

fn the_summary_stays_out_of_json_output() {
    let output = run("memory", &["semaphores", "--format", "json"]);
    assert!(stdout(&output).lines().all(|line| serde_json::from_str::<Value>(line).is_ok()), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("--suite latest"), "{output:?}");
}

fn a_seed_repeats_a_stress_case_on_paused_time() {
    let [first, second, other] = ["1", "1", "2"].map(|seed| {
        let mut suite = suite("printing", &["--exact", "stress::the_history_of_a_crowd_is_sound"]);
        let output = stdout(&suite.env("LOCK_CONFORMANCE_SEED", seed).output().unwrap());
        Vec::from_iter(output.lines().filter(|line| line.contains("acquire at")).map(str::to_owned))
    });
    assert!(first.len() > 100 && first != other, "{first:?}");
    assert!(first == second, "the same seed gave two histories");
}

fn an_empty_run_fails_on_request() {
    for (arguments, status) in [
        (&["no_such_case"][..], 1),
        (&["no_such_case", "--list"], 1),
        (&[NEEDS_A_HOOK], 1),
        (&["semaphores::"], 1),
        (&["suite::"], 1),
        (&[QUICK], 0),
        (&[QUICK, "--list"], 0),
    ] {
        let output = run("memory", &[arguments, &["--fail-if-empty"]].concat());
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("no conformance case ran"), status == 1);
    }
}

/// The processes do not share their locks, so the case fails after they have started.
fn a_child_process_follows_the_time_scale() {
    let mut suite = suite("with processes", &["processes::a_lock_is_held"]);
    let output = suite.env("LOCK_CONFORMANCE_TIME_SCALE", "2").output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("child: Timeouts { op_timeout: 30s, connect_timeout: 60s }"), "{output:?}");
}

/// As in the previous test, the cases fail after their process has acquired the lock.
fn a_child_process_connects_before_its_short_lease() {
    for case in [
        "the_lock_of_a_killed_process_comes_free_in_time",
        "the_lock_of_a_process_that_ends_without_a_release_comes_free_in_time",
        "a_holder_that_was_stopped_too_long_knows_it_at_once",
        "a_holder_that_was_stopped_too_long_does_not_revive_a_free_lock",
    ] {
        let output = run("with processes", &[case, "--suite", "9"]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let acquires = Vec::from_iter(stderr.lines().filter_map(|line| line.strip_prefix("child acquires: ")));
        assert!(acquires.len() >= 2, "{output:?}");
        // The first request is for another lock, with the same TTL.
        assert_eq!(acquires[0], acquires[1].replace(" for ", "/connect for "), "{output:?}");
    }
}

fn released_skips_stay_valid_in_version_8() {
    let output = run("unordered with released skips", &["suite::", "--suite", "8"]);
    assert!(output.status.success() && stdout(&output).contains(" 1 passed"), "{output:?}");
}
