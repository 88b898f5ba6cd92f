//! Other tools for locks beside ours: `docs/guide/migration.md`.
use std::time::Duration;

use futures_util::future::join_all;
use rslock::LockManager;
use tokio::process::Command;

use crate::markdown::{Code, code};
use crate::terminal::{CONSUL, JAVAC, Terminal};

/// A job that exits once a second one has started.
const MEETS_ANOTHER: &str = "#!/bin/sh\necho in >> inside\nuntil [ $(wc -l < inside) -gt 1 ]; do sleep 0.05; done\n";

fn section(section: &str) -> Vec<Code> {
    let code: Vec<_> = code("guide/migration.md").into_iter().filter(|code| code.section == section).collect();
    assert!(code.len() > 1, "migration.md has no section {section:?} with code of theirs and of ours");
    code
}

async fn terminal(code: &[Code]) -> Terminal {
    Terminal::for_code(&code.iter().map(|code| code.text.as_str()).collect::<String>()).await
}

/// Starts each code block three times, all concurrently, and asserts that no two jobs overlap.
async fn assert_mutual_exclusion(terminal: &Terminal, code: &[Code]) {
    let runs: Vec<_> = code.iter().cycle().take(3 * code.len()).collect();
    let before = terminal.lines_of("runs").len();
    for done in join_all(runs.iter().map(|code| terminal.run(&code.language, &code.text))).await {
        done.expect_success();
    }
    assert_eq!(terminal.lines_of("runs").len() - before, runs.len());
    assert_eq!(terminal.lines_of("overlaps"), [""; 0]);
}

/// Asserts that the second job starts while the first one is running.
async fn assert_jobs_overlap(terminal: &Terminal, first: &Code, second: &Code) {
    let _ = std::fs::remove_file(terminal.directory.path().join("inside"));
    terminal.write("reindex", MEETS_ANOTHER);
    let second = async {
        lock_matrix::until(async || !terminal.lines_of("inside").is_empty()).await;
        terminal.run(&second.language, &second.text).await.expect_success()
    };
    tokio::join!(async { terminal.run(&first.language, &first.text).await.expect_success() }, second);
}

pub(crate) async fn flock_and_lockctl_do_not_exclude_each_other_unless_both_are_taken() {
    let code = section("flock");
    let [theirs, ours, both] = code.as_slice() else { panic!("{code:?}") };
    let terminal = terminal(&code).await;
    assert_mutual_exclusion(&terminal, &[theirs.clone(), both.clone()]).await;
    assert_mutual_exclusion(&terminal, &[ours.clone(), both.clone()]).await;
    assert_jobs_overlap(&terminal, theirs, ours).await;
}

pub(crate) async fn contention_exits_with_75_where_flock_exits_with_1() {
    let terminal = Terminal::for_code("").await;
    for (nested, status) in [
        ("flock a.lock flock -n a.lock true", 1),
        ("lockctl run a -- env -u LOCK_OWNER lockctl run -n a -- true", 75),
        ("lockctl run a -- env -u LOCK_OWNER lockctl run -n -E 1 a -- true", 1),
    ] {
        assert_eq!(terminal.run("sh", nested).await.status, Some(status), "{nested}");
    }
}

pub(crate) async fn consul_and_lockctl_exclude_each_other_where_both_are_taken() {
    if CONSUL.find().is_err() {
        // Even in CI: Debian has no package of it any more.
        return eprintln!("skipped: consul is not installed; conda-forge has it");
    }
    let code = section("consul lock");
    let [theirs, ours, both] = code.as_slice() else { panic!("{code:?}") };
    let terminal = terminal(&code).await;
    assert_mutual_exclusion(&terminal, &[theirs.clone(), both.clone()]).await;
    assert_mutual_exclusion(&terminal, &[ours.clone(), both.clone()]).await;
    assert_jobs_overlap(&terminal, theirs, ours).await;
}

pub(crate) async fn etcdctl_excludes_and_is_excluded() {
    let code = section("etcdctl lock");
    assert_mutual_exclusion(&terminal(&code).await, &code).await;
}

pub(crate) async fn curator_excludes_and_is_excluded() {
    if let Some(reason) = JAVAC.reason_to_skip() {
        return eprintln!("skipped: {reason}");
    }
    let code = section("Curator");
    assert_mutual_exclusion(&terminal(&code).await, &code).await;
}

pub(crate) async fn kazoo_excludes_and_is_excluded() {
    let code = section("kazoo");
    let mut terminal = terminal(&code).await;
    if terminal.has_python_package("kazoo", "2.10.0") {
        assert_mutual_exclusion(&terminal, &code).await;
        // What the page warns of.
        let [mut theirs, ours] = code.try_into().unwrap();
        theirs.text = theirs.text.replace(", extra_lock_patterns=[\"-lock-\"]", "");
        assert_jobs_overlap(&terminal, &ours, &theirs).await;
    }
}

/// Runs a job under an rslock lock.
async fn reindex<T>(redis: &str, job: impl Future<Output = T>) -> Result<T, rslock::LockError> {
    let lock = LockManager::new(vec![redis]).acquire("reindex", Duration::from_secs(30)).await?;
    let done = job.await;
    lock.release().await;
    Ok(done)
}

pub(crate) async fn redis_py_excludes_and_is_excluded() {
    let code = section("redis-py");
    let mut terminal = terminal(&code).await;
    if terminal.has_python_package("redis", "6.4.0") {
        assert_mutual_exclusion(&terminal, &code).await;
    }
}

pub(crate) async fn clients_that_set_a_key_exclude_and_are_excluded() {
    let by_hand = section("SET NX");
    let terminal = terminal(&by_hand).await;
    assert_mutual_exclusion(&terminal, &by_hand).await;
    let redis = terminal.localize("redis://localhost");
    let ours = by_hand.last().unwrap();
    let theirs = async || reindex(&redis, terminal.run_command(Command::new("./reindex"))).await.unwrap();
    for _ in 0..3 {
        let (theirs, ours) = tokio::join!(theirs(), terminal.run(&ours.language, &ours.text));
        theirs.expect_success();
        ours.expect_success();
    }
    assert_eq!(terminal.lines_of("overlaps"), [""; 0]);
}
