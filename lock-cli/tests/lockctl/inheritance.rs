//! lockctl works with what its parent has left it, and passes that on to the command.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use tokio::process::Child;

use crate::support::{Done, Locks, Output, done, finished, is_alive, pid, send};

/// Runs `lockctl run a COMMAND...` through env(1) with `option`.
fn under_env(locks: &Locks, option: &str, command: &[&str]) -> Child {
    let launcher = Locks::at(locks.url()).by("env".into());
    let run = [option, env!("CARGO_BIN_EXE_lockctl"), "run", "--ttl", "1h", "a"];
    launcher.lockctl(&[&run, command].concat()).spawn().unwrap()
}

fn assert_printed(done: &Done, status: i32, stdout: &str) {
    assert_eq!((done.status, &*done.stdout, &*done.stderr), (Some(status), stdout, ""));
}

#[tokio::test]
async fn the_exit_of_the_command_is_noticed_whatever_is_blocked_or_ignored() {
    let locks = Locks::new();
    for option in ["--block-signal", "--ignore-signal"] {
        let command = ["env", "--default-signal", "bash", "-c", "(sleep 0.4; echo left) & sleep 0.2; exit 3"];
        assert_printed(&finished(under_env(&locks, option, &command)).await, 3, "left\n");
        assert_eq!(locks.inspect("a").await, Value::Null);
    }
}

#[tokio::test]
async fn a_blocked_signal_is_forwarded() {
    let locks = Locks::new();
    let command = ["env", "--default-signal", "sh", "-c", "echo ready; exec sleep 1000"];
    let mut lockctl = under_env(&locks, "--block-signal", &command);
    assert_eq!(Output::of(&mut lockctl).line().await, "ready");
    send(Signal::TERM, pid(&lockctl));
    assert_printed(&finished(lockctl).await, 143, "");
}

#[tokio::test]
async fn a_loss_kills_the_command_whatever_is_blocked_or_ignored() {
    let locks = Locks::new();
    for option in ["--block-signal", "--ignore-signal"] {
        let mut lockctl = under_env(&locks, option, &["sh", "-c", "setsid sleep 60 & echo $$ $!; exec sleep 60"]);
        let members = Output::of(&mut lockctl).pids().await;
        assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
        let done = finished(lockctl).await;
        assert!(done.status == Some(70) && done.stderr.contains("force-released"), "{done:?}");
        assert!(!members.into_iter().any(is_alive));
    }
}

#[tokio::test]
async fn any_standard_stream_may_be_closed() {
    let locks = Locks::new();
    for closed in ["<&-", ">&-", "2>&-", "<&- >&- 2>&-"] {
        let command = ["run", "a", "sh", "-c", "cat && echo ran >&7 && echo >&2; exit 3"];
        let done = done(&mut locks.lockctl_after(&format!("exec 7>&1 2>/dev/null {closed}"), &command)).await;
        assert_printed(&done, 3, "ran\n");
        assert_eq!(locks.inspect("a").await, Value::Null);
    }
}

#[tokio::test]
async fn a_low_soft_limit_on_open_files_applies_only_to_the_command() {
    let locks = Locks::new();
    let command = ["run", "a", "sh", "-c", "ulimit -Sn; sleep 0.2 & exit 3"];
    assert_printed(&done(&mut locks.lockctl_after("ulimit -Sn 8", &command)).await, 3, "8\n");
    assert_printed(&done(&mut locks.lockctl_after("ulimit -Sn 8", &["list", "--json"])).await, 0, "[]\n");
}

#[tokio::test]
async fn a_low_hard_limit_is_enough_or_is_reported_immediately() {
    let locks = Locks::new();
    let mut statuses = Vec::new();
    for limit in 4..=30 {
        // A reader that has to wait needs the most files.
        let (holder, _) = locks.holder("a", &[]).await;
        let command = ["run", "-s", "a", "sh", "-c", "sleep 0.05 & exit 3"];
        // Under flock(1) or make, the tests inherit descriptor 3, which the dynamic loader needs at the lowest limit.
        let reader = locks.lockctl_after(&format!("exec 3>&-; ulimit -n {limit}"), &command).spawn().unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
        send(Signal::TERM, pid(&holder));
        finished(holder).await;
        let done = finished(reader).await;
        let is_refused = done.status == Some(71) && done.stderr.contains(&format!("limit of {limit} (ulimit -n)"));
        let has_run = done.status == Some(3) && done.stderr.is_empty();
        assert!(is_refused || has_run, "{limit}: {done:?}");
        statuses.push(done.status);
    }
    statuses.dedup();
    assert_eq!(statuses, [Some(71), Some(3)]);
}

#[tokio::test]
async fn the_working_directory_may_have_been_deleted() {
    let locks = Locks::new();
    let gone = locks.path("gone").display().to_string();
    let command = ["run", "a", env!("CARGO_BIN_EXE_lockctl"), "run", "b", "readlink", "/proc/self/cwd"];
    let done = done(&mut locks.lockctl_after(&format!("mkdir {gone}; cd {gone}; rmdir {gone}"), &command)).await;
    assert_printed(&done, 0, &format!("{gone} (deleted)\n"));
}

#[tokio::test]
async fn a_script_without_an_interpreter_line_is_found_in_the_path() {
    let locks = Locks::new();
    let directory = locks.path("bin").display().to_string();
    let install = format!(
        r#"mkdir {directory}; PATH={directory}:$PATH
           echo 'echo "$0 $# $2 $LOCK_NAME"; exit 3' >{directory}/job; chmod +x {directory}/job"#
    );
    let done = done(&mut locks.lockctl_after(&install, &["run", "a", "job", "", "b  c"])).await;
    assert_printed(&done, 3, &format!("{directory}/job 2 b  c a\n"));
}
