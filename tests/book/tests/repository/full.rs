//! `scripts/test --full` runs the right commands, and its summary hides nothing. Stand-ins replace cargo and the tests.
use std::env;
use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::project;

const BACKENDS: [&str; 9] = ["etcd", "file", "kubernetes", "mysql", "postgres", "redis", "redlock", "s3", "zookeeper"];
const PASSED: &str = "echo 'test result: ok. 1 passed; 0 failed; 0 ignored'";

/// Lists two test programs for each backend, and logs any other command.
const CARGO: &str = r#"
    [ "$1" = build ] || { echo "cargo $*" >>calls; exit; }
    for backend in $(scripts/backends); do
        for name in conformance server; do
            jq -n --arg package "$(pwd -P)/lock-$backend" --arg name $name --arg program "$PWD/bin/$name" '{
                profile: {test: true}, executable: $program, manifest_path: "\($package)/Cargo.toml",
                target: {kind: ["test"], src_path: "\($package)/tests/\($name).rs"}}'
        done
    done"#;

/// A copy of the scripts and their tables, in which every other command logs its arguments and succeeds.
struct Checkout(TempDir);

struct Run {
    status: Option<i32>,
    stdout: String,
    /// One line for each call of a stand-in.
    calls: String,
}

impl Checkout {
    fn new() -> Self {
        const COPY: &str = r#"
            mkdir bin tests $1 && cp -r "$0/scripts" . && cp "$0/tests/parts.txt" "$0/tests/programs.txt" tests"#;
        let checkout = Self(tempfile::tempdir().unwrap());
        let packages = BACKENDS.map(|backend| format!("lock-{backend}")).join(" ");
        let mut shell = Command::new("sh");
        shell.args(["-ec", COPY]).arg(project("")).arg(packages).current_dir(&checkout.0);
        assert!(shell.status().unwrap().success());

        for script in ["test-setup", "test-quick", "test-platforms", "test-mutants"] {
            checkout.stand_in(&format!("scripts/{script}"), &format!(r#"echo "{script} $* CI=$CI" >>calls"#));
        }
        checkout.stand_in("scripts/backends", &format!("echo {}", BACKENDS.join(" ")));
        checkout.stand_in("bin/cargo", CARGO);
        for name in ["conformance", "server"] {
            let log = format!(r#"echo "${{PWD##*/}} {name} $* full=$LOCK_TEST_FULL" >>../calls"#);
            checkout.stand_in(&format!("bin/{name}"), &format!("{log}; {PASSED}"));
        }
        checkout
    }

    /// A shell writes the file. If this process did, another test's child could inherit it, and make it "busy".
    fn stand_in(&self, path: &str, script: &str) {
        const WRITE: &str = r#"printf '#!/bin/sh\n%s\n' "$1" >"$0" && chmod +x "$0""#;
        assert!(Command::new("sh").args(["-c", WRITE, path, script]).current_dir(&self.0).status().unwrap().success());
    }

    /// Runs a shell command outside CI.
    fn run(&self, command: &str) -> Run {
        let calls = self.0.path().join("calls");
        fs::write(&calls, "").unwrap();
        let path = format!("{}/bin:{}", self.0.path().display(), env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        let output = shell.args(["-c", command]).env_clear().env("PATH", path).current_dir(&self.0).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        Run { status: output.status.code(), stdout, calls: fs::read_to_string(calls).unwrap() }
    }
}

#[test]
fn merge_runs_each_of_its_parts_once_and_with_fixed_seeds() {
    let checkout = Checkout::new();
    checkout.stand_in("scripts/test-programs", PASSED);
    let Run { status, stdout, calls } = checkout.run("scripts/test --full merge cost");
    assert_eq!(status, Some(0), "{stdout}");
    assert!(calls.starts_with("test-setup oldest seeds mutants cost CI=true\ntest-platforms oldest "), "{calls}");
    assert!(calls.contains(" merge_seeds "), "{calls}");
}

#[test]
fn the_whole_run_omits_the_parts_that_others_cover() {
    let checkout = Checkout::new();
    checkout.stand_in("scripts/test-setup", r#"echo "$*" >calls; exit 69"#);
    let Run { status, calls, .. } = checkout.run("scripts/test --full");
    assert_eq!(status, Some(69));
    for part in ["default", "strict", "mutants", "cost", "platforms", "simulation"] {
        assert_eq!(calls.split_whitespace().filter(|name| *name == part).count(), 1, "{part}: {calls}");
    }
    for part in ["merge", "oldest", "seeds"] {
        assert!(!calls.contains(part), "{part}: {calls}");
    }
}

#[test]
#[ignore = "takes long: scripts/test --full slow"]
fn strict_runs_the_whole_suite_and_nothing_else_on_each_backend() {
    let Run { status, stdout, calls } = Checkout::new().run("scripts/test --full strict");
    assert_eq!(status, Some(0), "{stdout}");
    let suites = Vec::from_iter(calls.lines().skip(1));
    for suite in &suites {
        assert!(suite.contains(" conformance --suite latest --strict ") && suite.ends_with(" full=1"), "{suite}");
    }
    let backends_with = |filter: &str| {
        let matching = suites.iter().filter(|suite| suite.contains(filter));
        Vec::from_iter(matching.map(|suite| suite.split(' ').next().unwrap().trim_start_matches("lock-")))
    };
    let mut untagged = backends_with(" --skip [ ");
    untagged.dedup();
    assert_eq!(untagged, BACKENDS);
    assert_eq!(backends_with(" --skip client_crowd:: "), backends_with(" [ client_crowd:: "));
    assert_eq!(backends_with(" restart "), ["kubernetes", "mysql", "s3"]);
}

#[test]
fn strict_runs_on_one_backend_and_fails_on_an_unknown_one() {
    let checkout = Checkout::new();
    let Run { status, calls, .. } = checkout.run("LOCK_TEST_BACKENDS=redis scripts/test --full strict");
    assert_eq!(status, Some(0));
    assert!(calls.lines().count() == 2 && calls.contains("\nlock-redis conformance "), "{calls}");
    assert_eq!(checkout.run("LOCK_TEST_BACKENDS=typo scripts/test --full strict").status, Some(1));
}

#[test]
fn the_summary_names_each_retried_case() {
    let checkout = Checkout::new();
    let command = "LOCK_TEST_BACKENDS=redis scripts/test --full strict";
    assert!(!checkout.run(command).stdout.contains("retrie"));

    let retried = r"Retried 1 case, which --strict would fail:\n  tokens::a (2 attempts)\nSkipped 1 case:\n    1  why";
    checkout.stand_in("bin/conformance", &format!(r"{PASSED}; printf '{retried}\n'"));
    let Run { status, stdout, .. } = checkout.run(command);
    assert_eq!(status, Some(0), "{stdout}");
    let summary = "== retried in: strict, redis\nlock-redis/tests/conformance.rs tokens::a (2 attempts)\nstrict, redis";
    assert!(stdout.contains(summary) && stdout.contains("  ok, with retries\n"), "{stdout}");
}

#[test]
fn a_missing_server_fails_a_part_outside_ci_too() {
    let checkout = Checkout::new();
    // Like lock-lab and the suite, this skips unless CI is set.
    checkout.stand_in("bin/server", r#"case $CI in "" | 0 | false) echo ignored ;; *) exit 101 ;; esac"#);
    for environment in ["", "CI=false"] {
        let Run { status, stdout, .. } = checkout.run(&format!("{environment} scripts/test --full etcd"));
        assert_eq!(status, Some(1), "{stdout}");
    }
    assert_eq!(checkout.run("scripts/test").calls, "test-setup  CI=\ntest-quick  CI=\n");
}

#[test]
fn a_skip_that_ignores_ci_fails_a_part_only_for_a_missing_program() {
    let checkout = Checkout::new();
    for (line, status) in [
        ("skipped: consul is not installed; conda-forge has it", 1),
        ("skipping redis: redis-server is not installed; on Debian run as root: apt-get install redis-server", 1),
        ("test a ... ignored (needs Fifo)", 0),
    ] {
        checkout.stand_in("bin/server", &format!("echo '{line}'; {PASSED}"));
        assert_eq!(checkout.run("scripts/test --full etcd").status, Some(status), "{line}");
    }
}

#[test]
fn a_missing_nextest_fails_packaging() {
    let checkout = Checkout::new();
    checkout.stand_in("bin/cargo", r#"[ "$1" != nextest ]"#);
    let Run { status, stdout, .. } = checkout.run("scripts/test --full packaging");
    assert_eq!(status, Some(1), "{stdout}");
    assert!(stdout.contains("== end of the output of: suite under nextest\n"), "{stdout}");
}
