//! Compatibility with flock(1): both programs behave the same with the same options.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use lock_core::Clock;
use tokio::process::{Child, Command};

use crate::default_directory::isolated_lockctl;
use crate::support::{Done, Locks, Output, done, finished};

/// Each program, and what it locks.
const PROGRAMS: [(&str, &str); 2] = [("flock", "file"), ("$LOCKCTL run", "job")];

/// Returns a shell command that runs `line` in the directory with the locks. `PROGRAM` stands for the program, and
/// `TARGET` for what it locks.
fn line(locks: &Locks, (program, target): (&str, &str), line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &line.replace("PROGRAM", program).replace("TARGET", target)]);
    shell.env("LOCKCTL", env!("CARGO_BIN_EXE_lockctl")).env("LOCK_URL", locks.url()).env("SHELL", "/bin/sh");
    shell
        .current_dir(locks.path(""))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);
    shell
}

/// Starts a process that holds the lock until the file `held` is removed.
async fn holder(locks: &Locks, program: (&str, &str), mode: &str) -> Child {
    fs::write(locks.path("held"), "").unwrap();
    let words = format!("PROGRAM {mode} TARGET -c 'echo held; while [ -e held ]; do sleep 0.01; done'");
    let mut holder = line(locks, program, &words).spawn().unwrap();
    assert_eq!(Output::of(&mut holder).line().await, "held");
    holder
}

async fn end_holder(locks: &Locks, holder: Child) {
    fs::remove_file(locks.path("held")).unwrap();
    assert_eq!(finished(holder).await.status, Some(0));
}

/// Runs a line with each program while another process holds the lock, and returns each result and its duration. Also
/// asserts that the line succeeds once the lock is free.
async fn while_held(words: &str) -> Vec<(Done, Duration)> {
    let locks = Locks::new();
    let clock = Clock::system();
    let mut refused = Vec::new();
    for program in PROGRAMS {
        let holder = holder(&locks, program, "").await;
        let start = clock.now();
        let done_while_held = done(&mut line(&locks, program, words)).await;
        refused.push((done_while_held, clock.now().since(start)));
        end_holder(&locks, holder).await;
        let done = done(&mut line(&locks, program, words)).await;
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(0), "ran\n", ""), "{words}");
    }
    refused
}

#[tokio::test]
async fn a_caller_that_does_not_wait_is_shown_the_holder() {
    let [(flock, _), (lockctl, _)] = &while_held("PROGRAM -n TARGET echo ran").await[..] else { panic!() };
    assert_eq!((flock.status, flock.stdout.as_str()), (Some(1), ""));
    assert_eq!((lockctl.status, lockctl.stdout.as_str()), (Some(75), ""));
    assert!(lockctl.stderr.starts_with("lockctl: lock \"job\" is held by pid "), "{lockctl:?}");
}

#[tokio::test]
async fn a_bare_number_is_seconds() {
    for (words, least) in [("PROGRAM -w 1.5 TARGET echo ran", 1500), ("PROGRAM --timeout 2 TARGET echo ran", 2000)] {
        for (done, elapsed) in while_held(words).await {
            assert!(done.status != Some(0) && done.stdout.is_empty(), "{done:?}");
            assert!(elapsed >= Duration::from_millis(least), "{words}: {elapsed:?}");
        }
    }
}

#[tokio::test]
async fn the_status_of_a_conflict_is_the_requested_one() {
    for (done, _) in while_held("PROGRAM -E 9 -n TARGET echo ran").await {
        assert_eq!((done.status, done.stdout.as_str()), (Some(9), ""));
    }
    // Without a terminal it prints nothing.
    for (done, _) in while_held("PROGRAM -E 0 -n TARGET echo ran").await {
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(0), "", ""));
    }
}

/// Returns whether `PROGRAM -n` acquires the lock in `mode`.
async fn acquires(locks: &Locks, program: (&str, &str), mode: &str) -> bool {
    let done = done(&mut line(locks, program, &format!("PROGRAM -n -E 9 {mode} TARGET true"))).await;
    assert!(matches!(done.status, Some(0 | 9)), "{done:?}");
    done.status == Some(0)
}

#[tokio::test]
async fn only_shared_locks_are_held_together() {
    let locks = Locks::new();
    for program in PROGRAMS {
        for held in ["-s", "-x"] {
            let holder = holder(&locks, program, held).await;
            // Of two modes, the last one counts.
            for (mode, is_shared) in [("-s", true), ("-x", false), ("", false), ("-x -s", true), ("-s -x", false)] {
                let is_acquired = acquires(&locks, program, mode).await;
                assert_eq!(is_acquired, held == "-s" && is_shared, "{program:?}: {mode} beside {held}");
            }
            end_holder(&locks, holder).await;
        }
    }
}

#[tokio::test]
async fn a_writer_waits_for_the_last_reader_and_only_lockctl_prefers_it() {
    let locks = Locks::new();
    for (program, prefers_writer) in PROGRAMS.into_iter().zip([false, true]) {
        let first = holder(&locks, program, "-s").await;
        let mut last = line(&locks, program, "PROGRAM -s TARGET -c 'echo held; cat; touch left'");
        let mut last = last.stdin(Stdio::piped()).spawn().unwrap();
        assert_eq!(Output::of(&mut last).line().await, "held");
        let writer = line(&locks, program, "PROGRAM -x TARGET rm left").spawn().unwrap();
        end_holder(&locks, first).await;
        while prefers_writer && acquires(&locks, program, "-s").await {}
        assert_eq!(acquires(&locks, program, "-s").await, !prefers_writer);
        drop(last.stdin.take());
        assert_eq!([finished(last).await.status, finished(writer).await.status], [Some(0); 2]);
    }
}

#[tokio::test]
async fn a_line_is_for_the_shell() {
    let locks = Locks::new();
    for program in PROGRAMS {
        let done = done(&mut line(&locks, program, "PROGRAM TARGET -c 'echo some | tr s S; exit 3'")).await;
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(3), "Some\n", ""));
    }
}

#[tokio::test]
async fn a_script_that_locks_itself_runs_once_at_a_time() {
    let locks = Locks::new();
    let ways = [
        // As the manual of flock has it.
        r#"[ "${FLOCKER}" != "$0" ] && exec env FLOCKER="$0" flock -en "$0" "$0" "$@" || :"#,
        r#"[ "${FLOCKER}" != "$0" ] && exec env FLOCKER="$0" $LOCKCTL run -en "$0" "$0" "$@" || :"#,
        r#"[ "$LOCK_NAME" = backup ] || exec $LOCKCTL run -n backup -- "$0" "$@""#,
    ];
    for (number, way) in ways.into_iter().enumerate() {
        // The script that acquires the lock runs until the other one has exited.
        let script = format!("#!/bin/sh\n{way}\necho \"$1 ran\"\nuntil [ -e {number} ]; do sleep 0.01; done\n");
        // Written by another process: this one may be starting programs, which would keep the script from being
        // executed.
        let write = format!("cat >script{number} <<'end'\n{script}end\nchmod +x script{number}");
        assert_eq!(done(&mut line(&locks, PROGRAMS[0], &write)).await.status, Some(0));
        let start = |me: &str| line(&locks, PROGRAMS[0], &format!("exec ./script{number} {me}")).spawn().unwrap();
        let mut first = start("first");
        let mut second = start("second");
        tokio::select! {
            _ = first.wait() => {}
            _ = second.wait() => {}
        }
        fs::write(locks.path(&number.to_string()), "").unwrap();
        let first = finished(first).await;
        let second = finished(second).await;
        let (ran, refused) = if first.status == Some(0) { (first, second) } else { (second, first) };
        assert!(ran.status == Some(0) && ran.stdout.ends_with(" ran\n") && ran.stderr.is_empty(), "{way}: {ran:?}");
        assert!(refused.status != Some(0) && refused.stdout.is_empty(), "{way}: {refused:?}");
    }
}

/// Cron sends what a job prints.
#[tokio::test]
async fn a_job_of_cron_sends_no_mail() {
    let name = "job";
    let as_cron_does = |job: String| {
        let mut shell = Command::new("sh");
        shell.args(["-c", &job]).env_clear();
        shell.envs([("HOME", "/"), ("LOGNAME", "root"), ("SHELL", "/bin/sh"), ("PATH", "/usr/bin:/bin")]);
        shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        shell
    };
    let locks = Locks::new();
    let with_url = format!("LOCK_URL={} {}", locks.url(), env!("CARGO_BIN_EXE_lockctl"));
    let lockctl = isolated_lockctl(&locks).await.unwrap_or(with_url);
    let held = locks.path("held");
    let over = locks.path("over");
    let held = held.display();
    let over = over.display();
    // One job holds the lock, one waits for it, and one is skipped.
    let first = format!("{lockctl} run {name} -- sh -c 'touch {held}; until [ -e {over} ]; do sleep 0.01; done'");
    let first = as_cron_does(first).spawn().unwrap();
    crate::support::until(|| locks.path("held").exists()).await;
    let waits = as_cron_does(format!("{lockctl} run {name} -- true")).spawn().unwrap();
    let skipped = done(&mut as_cron_does(format!("{lockctl} run -n -E 0 {name} -- echo ran"))).await;
    // Longer than the delay before the notice about waiting, which only a terminal gets.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    fs::write(locks.path("over"), "").unwrap();
    for done in [skipped, finished(first).await, finished(waits).await] {
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(0), "", ""));
    }
}

#[tokio::test]
async fn a_quiet_run_reports_only_through_its_status() {
    let locks = Locks::new();
    let (_holder, _) = locks.holder("a", &[]).await;
    for (name, options, status) in
        [("a", &["-q", "-n"][..], 75), ("a", &["-q", "--url", "nonsense:"], 78), ("b", &["--quiet"], 4)]
    {
        let done = done(&mut locks.run(name, options, "exit 4")).await;
        assert_eq!((done.status, done.stdout.as_str(), done.stderr.as_str()), (Some(status), "", ""));
    }
}
