//! Other tools for locks beside ours: `docs/other-tools.md` and `docs/redis-clients.md`.
use std::time::Duration;

use futures_util::future::join_all;
use rslock::LockManager;
use tokio::process::Command;
use tokio::time::sleep;

use crate::book::{Code, code};
use crate::terminal::{CONSUL, JAVAC, Terminal};

/// A job that ends when two are at work.
const MEETS_ANOTHER: &str = "#!/bin/sh\necho in >> inside\nuntil [ $(wc -l < inside) -gt 1 ]; do sleep 0.05; done\n";

fn section(page: &str, section: &str) -> Vec<Code> {
    let code: Vec<_> = code(page).into_iter().filter(|code| code.section == section).collect();
    assert!(code.len() > 1, "{page} has no section {section:?} with code of theirs and of ours");
    code
}

/// A section with another tool has a test of its own here.
pub(crate) async fn every_tool_on_the_pages_has_a_test() {
    for (page, tools) in [
        ("other-tools.md", ["flock", "consul lock", "etcdctl lock", "Curator", "kazoo"].as_slice()),
        ("redis-clients.md", &["By hand", "redis-py", "rslock"]),
    ] {
        let mut sections: Vec<_> = code(page).into_iter().map(|code| code.section).collect();
        sections.dedup();
        assert_eq!(sections, tools, "{page}");
    }
}

async fn terminal(code: &[Code]) -> Terminal {
    Terminal::for_code(&code.iter().map(|code| code.text.as_str()).collect::<String>()).await
}

/// Each runs its job several times, all at once, and no two jobs are at work at a time.
async fn assert_exclude(terminal: &Terminal, code: &[Code]) {
    let runs: Vec<_> = code.iter().cycle().take(3 * code.len()).collect();
    let before = terminal.noted("runs").len();
    for done in join_all(runs.iter().map(|code| terminal.run(&code.language, &code.text))).await {
        done.well();
    }
    assert_eq!(terminal.noted("runs").len() - before, runs.len());
    assert_eq!(terminal.noted("overlaps"), [""; 0]);
}

/// While the first job is at work, the second one begins too.
async fn assert_both_work_at_once(terminal: &Terminal, first: &Code, second: &Code) {
    let _ = std::fs::remove_file(terminal.directory.path().join("inside"));
    terminal.write("reindex", MEETS_ANOTHER);
    let second = async {
        while terminal.noted("inside").is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
        terminal.run(&second.language, &second.text).await.well()
    };
    tokio::join!(async { terminal.run(&first.language, &first.text).await.well() }, second);
}

pub(crate) async fn flock_and_lockctl_do_not_exclude_each_other_unless_both_are_taken() {
    let code = section("other-tools.md", "flock");
    let [theirs, ours, both] = code.as_slice() else { panic!("{code:?}") };
    let terminal = terminal(&code).await;
    assert_exclude(&terminal, &[theirs.clone(), both.clone()]).await;
    assert_exclude(&terminal, &[ours.clone(), both.clone()]).await;
    assert_both_work_at_once(&terminal, theirs, ours).await;
}

pub(crate) async fn consul_and_lockctl_exclude_each_other_where_both_are_taken() {
    if CONSUL.find().is_err() {
        // Even in CI: Debian has no package of it any more.
        return eprintln!("skipped: consul is not installed; conda-forge has it");
    }
    let code = section("other-tools.md", "consul lock");
    let [theirs, ours, both] = code.as_slice() else { panic!("{code:?}") };
    let terminal = terminal(&code).await;
    assert_exclude(&terminal, &[theirs.clone(), both.clone()]).await;
    assert_exclude(&terminal, &[ours.clone(), both.clone()]).await;
    assert_both_work_at_once(&terminal, theirs, ours).await;
}

pub(crate) async fn etcdctl_excludes_and_is_excluded() {
    let code = section("other-tools.md", "etcdctl lock");
    assert_exclude(&terminal(&code).await, &code).await;
}

pub(crate) async fn curator_excludes_and_is_excluded() {
    if let Some(reason) = JAVAC.reason_to_skip() {
        return eprintln!("skipped: {reason}");
    }
    let code = section("other-tools.md", "Curator");
    assert_exclude(&terminal(&code).await, &code).await;
}

pub(crate) async fn kazoo_excludes_and_is_excluded() {
    let code = section("other-tools.md", "kazoo");
    let mut terminal = terminal(&code).await;
    if terminal.has_python_package("kazoo", "2.10.0") {
        assert_exclude(&terminal, &code).await;
        // What the page warns of.
        let [mut theirs, ours] = code.try_into().unwrap();
        theirs.text = theirs.text.replace(", extra_lock_patterns=[\"-lock-\"]", "");
        assert_both_work_at_once(&terminal, &ours, &theirs).await;
    }
}

/// Runs a job under the lock that programs with rslock use.
async fn reindex<T>(redis: &str, job: impl Future<Output = T>) -> Result<T, rslock::LockError> {
    let lock = LockManager::new(vec![redis]).acquire("reindex", Duration::from_secs(30)).await?;
    let done = job.await;
    lock.release().await;
    Ok(done)
}

pub(crate) async fn redis_py_excludes_and_is_excluded() {
    let code = section("redis-clients.md", "redis-py");
    let mut terminal = terminal(&code).await;
    if terminal.has_python_package("redis", "6.4.0") {
        assert_exclude(&terminal, &code).await;
    }
}

pub(crate) async fn clients_that_set_a_key_exclude_and_are_excluded() {
    let by_hand = section("redis-clients.md", "By hand");
    let terminal = terminal(&by_hand).await;
    assert_exclude(&terminal, &by_hand).await;
    let (redis, ours) = (terminal.place("redis://localhost"), by_hand.last().unwrap());
    let theirs = async || reindex(&redis, terminal.end(Command::new("./reindex"))).await.unwrap();
    for _ in 0..3 {
        let (theirs, ours) = tokio::join!(theirs(), terminal.run(&ours.language, &ours.text));
        theirs.well();
        ours.well();
    }
    assert_eq!(terminal.noted("overlaps"), [""; 0]);
}
