//! `lockctl run -v`.
use regex::Regex;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::support::{Locks, TEST_TIMEOUT, done, finished, pid, send, within};

/// Asserts that the lines of `stderr` match the patterns in order. Warnings and a wait depend on the machine.
fn assert_steps(stderr: &str, patterns: &[&str]) {
    let is_step = |line: &&str| !line.starts_with("lockctl: warning") && !line.starts_with("lockctl: waiting");
    let steps = Vec::from_iter(stderr.lines().filter(is_step)).join("\n");
    let pattern = Vec::from_iter(patterns.iter().map(|pattern| format!("lockctl: {pattern}"))).join("\n");
    assert!(Regex::new(&format!("^{pattern}$")).unwrap().is_match(&steps), "{stderr}");
}

const CONNECTING: &str = "connecting to file:/.*";
const ACQUIRING: &str = r#"acquiring lock "a""#;
const ACQUIRED: &str = r#"acquired lock "a" after [\d.]+ s; fencing token \d"#;
const RELEASED: &str = r#"released lock "a" after [\d.]+ s"#;

#[tokio::test]
async fn each_step_is_reported_on_standard_error() {
    let locks = Locks::new();
    let run = done(&mut locks.run("a", &["-v"], "echo $LOCK_TOKEN; exit 3")).await;
    assert_eq!((run.status, run.stdout.as_str()), (Some(3), "1\n"));
    assert_steps(&run.stderr, &[CONNECTING, ACQUIRING, ACQUIRED, "the command ended with status 3", RELEASED]);
    assert!(run.stderr.contains("fencing token 1"), "{run:?}");

    let missing = done(&mut locks.lockctl(&["run", "--verbose", "a", "/no/such"])).await;
    assert_steps(&missing.stderr, &[CONNECTING, ACQUIRING, ACQUIRED, RELEASED, "cannot run .*"]);
    assert_eq!(done(&mut locks.run("a", &["-v", "-q"], "true")).await.stderr, "");
    assert_ne!(done(&mut locks.run("a", &["-q", "-vv"], "true")).await.stderr, "");
}

#[tokio::test]
async fn a_lost_lock_is_not_reported_as_released() {
    let script = concat!(env!("CARGO_BIN_EXE_lockctl"), " release --force a; sleep 1000");
    let run = done(&mut Locks::new().run("a", &["-v"], script)).await;
    assert_eq!(run.status, Some(70), "{run:?}");
    assert_steps(&run.stderr, &[CONNECTING, ACQUIRING, ACQUIRED, ".*lost.*"]);
}

#[tokio::test]
async fn a_wait_and_a_skip_are_explained() {
    let locks = Locks::new();
    let (holder, _) = locks.holder("a", &["--label", "nightly"]).await;
    let skipped = done(&mut locks.run("a", &["-v", "-n", "-E", "0"], "echo ran")).await;
    assert_eq!((skipped.status, skipped.stdout.as_str()), (Some(0), ""));
    assert_steps(&skipped.stderr, &[CONNECTING, ACQUIRING, r#"lock "a" is held by .*nightly.*"#]);

    let mut waiter = locks.run("a", &["-v"], "true").spawn().unwrap();
    let mut lines = BufReader::new(waiter.stderr.take().unwrap()).lines();
    let mut line = String::new();
    while !line.starts_with("lockctl: waiting") {
        line = within(TEST_TIMEOUT, lines.next_line()).await.unwrap().unwrap();
    }
    assert!(line.contains(r#"lock "a", held by pid "#) && line.contains("nightly"), "{line}");
    send(Signal::TERM, pid(&holder));
    assert_eq!(finished(waiter).await.status, Some(0));

    done(&mut locks.run("a", &["--once-per", "366d"], "true")).await;
    let skipped = done(&mut locks.run("a", &["-v", "--once-per", "366d"], "true")).await;
    assert_steps(&skipped.stderr, &[CONNECTING, ACQUIRING, "skipping the command.*"]);
}

#[tokio::test]
async fn the_warnings_of_the_preflight_are_printed() {
    let directory = tempfile::tempdir_in("/tmp").unwrap();
    let locks = Locks::at(format!("file:{}", directory.path().display()));
    let run = done(&mut locks.run("a", &["-v"], "true")).await;
    assert!(run.stderr.lines().any(|line| line.starts_with("lockctl: warning: ") && line.contains("/tmp")), "{run:?}");
    assert_eq!(done(&mut locks.run("a", &[], "true")).await.stderr, "");
}
