//! Tests that apply only to the portable code for macOS. `scripts/test --full portable` runs them.
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fs};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process_group, prlimit};
use serde_json::Value;
use tokio::process::Command;
use tokio::time::sleep;

use crate::support::job::{Job, assert_holders};
use crate::support::processes::{Stopped, compile};
use crate::support::{
    Locks, Output, assert_refused, done, finished, parent, pid, send, start_is_reported, state, until,
};

const FAILS: &str = "exit 1";
const HANGS: &str = "exec sleep 5";
const MISSES_THE_COMMAND: &str = "/bin/ps \"$@\" | grep lockctl";

async fn library(locks: &Locks, code: &str) -> PathBuf {
    compile(locks, code, &["-shared", "-fPIC"]).await
}

/// Returns a library for `LD_PRELOAD` that replaces ps with a script.
async fn other_ps(locks: &Locks, script: &str) -> PathBuf {
    let path = locks.path("ps");
    // Another process writes it. A concurrent fork could keep this one's descriptor open, and cause ETXTBSY.
    let install = r#"printf '#!/bin/sh\n%s\n' "$0" >"$1" && chmod +x "$1""#;
    assert!(Command::new("sh").args(["-c", install, script]).arg(&path).status().await.unwrap().success());
    library(locks, &format!("#define PS {path:?}\n{}", include_str!("other_ps.c"))).await
}

/// Returns the native builds of lockctl: the current one, and then those of the releases.
fn native_programs() -> Vec<PathBuf> {
    env::split_paths(&env::var_os("LOCK_TEST_NATIVE").expect("scripts/test sets LOCK_TEST_NATIVE")).collect()
}

#[tokio::test]
async fn a_directory_of_the_other_platform_is_refused_and_its_holder_is_undisturbed() {
    for program in native_programs() {
        let version = done(&mut Locks::new().by(program.clone()).lockctl(&["--version"])).await.stdout;
        let knows_macos = !version.trim_end().ends_with(" 0.1.0");
        for is_native_first in [false, true] {
            let portable = Locks::new();
            let native = Locks::at(portable.url()).by(program.clone());
            let (first, second) = if is_native_first { (&native, &portable) } else { (&portable, &native) };
            let job = Job::start_with(first, "a", &[]).await;
            for args in
                [&["run", "a", "echo"][..], &["run", "B", "echo"], &["release", "a", "--force"], &["inspect", "a"]]
            {
                let refused = done(&mut second.lockctl(args)).await;
                let reason = if is_native_first || knows_macos { "cannot share" } else { "Not a directory" };
                assert!(refused.status != Some(0) && refused.stderr.contains(reason), "{program:?}: {refused:?}");
                assert_eq!(refused.stdout, "");
            }
            job.finish().await;
        }
    }
}

/// This pins the format of a lock directory on macOS.
#[tokio::test]
async fn a_directory_is_shared_with_the_first_portable_release() {
    let release = env::var_os("LOCK_TEST_PORTABLE").expect("scripts/test sets LOCK_TEST_PORTABLE");
    let new = Locks::new();
    let old = Locks::at(new.url()).by(release.into());
    let mut last_token = 0;
    for (one, other) in [(&old, &new), (&new, &old)] {
        for mode in ["-x", "-s"] {
            let job = Job::start_with(one, "Job/ü", &[mode]).await;
            assert!(job.token > last_token, "token {} after {last_token}", job.token);
            last_token = job.token;
            assert_holders(other, &[&job.holder]).await;
            assert_eq!(done(&mut other.run("Job/ü", &["-n"], "true")).await.status, Some(75));
            job.finish().await;
        }
        for (locks, output) in [(one, "ran\n"), (other, "")] {
            let run = done(&mut locks.run("Report", &["--once-per", "366d"], "echo ran")).await;
            assert_eq!((run.status, run.stdout.as_str()), (Some(0), output), "{run:?}");
        }
        assert_eq!(done(&mut other.lockctl(&["reset", "Report"])).await.status, Some(0));
    }
}

#[tokio::test]
async fn of_two_platforms_that_start_concurrently_exactly_one_gets_the_directory() {
    for delay in 0..20 {
        let portable = Locks::new();
        let native = Locks::at(portable.url()).by(native_programs().remove(0));
        let first = portable.run("a", &[], "echo ran").spawn().unwrap();
        sleep(Duration::from_millis(delay / 2)).await;
        let second = done(&mut native.run("a", &[], "echo ran")).await;
        assert_eq!(finished(first).await.stdout + &second.stdout, "ran\n");
    }
}

#[tokio::test]
async fn names_that_differ_in_case_have_directories_that_differ_otherwise() {
    let locks = Locks::new();
    let jobs = [Job::start(&locks, "Job").await, Job::start(&locks, "job").await];
    assert_holders(&locks, &[&jobs[0].holder, &jobs[1].holder]).await;
    assert!(locks.path("locks/%4Aob").is_dir() && locks.path("locks/job").is_dir());
}

#[tokio::test]
async fn the_lock_is_held_while_an_orphan_in_the_group_runs_whatever_ps_does() {
    for ps in [FAILS, HANGS, MISSES_THE_COMMAND] {
        let locks = Locks::new();
        let mut run = locks.run("a", &["--linger", "1h"], "exec 7<&0; cat <&7 & echo $$; exit 3");
        let mut run = run.env("LD_PRELOAD", other_ps(&locks, ps).await).stdin(Stdio::piped()).spawn().unwrap();
        let command = Output::of(&mut run).pids().await[0];
        until(|| state(command).is_none()).await;
        assert_refused(&locks, &["-w", if ps == HANGS { "3" } else { "0.5" }]).await;
        drop(run.stdin.take());
        let run = finished(run).await;
        assert_eq!((run.status, &*run.stderr), (Some(3), ""), "{ps}");
    }
}

#[tokio::test]
async fn the_group_is_killed_before_the_next_holder_runs_whatever_ps_does() {
    for ps in [FAILS, MISSES_THE_COMMAND] {
        for victim in ["command", "watchdog", "lockctl"] {
            let locks = Locks::new();
            let mut run = locks.run("a", &["--linger", "0"], "trap '' TERM; sleep 60 & echo $$ $!; wait");
            let mut run = run.env("LD_PRELOAD", other_ps(&locks, ps).await).spawn().unwrap();
            let members: [_; 2] = Output::of(&mut run).pids().await.try_into().unwrap();
            start_is_reported(members[0]).await;
            match victim {
                "command" => send(Signal::KILL, members[0]),
                "watchdog" => send(Signal::KILL, parent(members[0])),
                _ => send(Signal::KILL, pid(&run)),
            }
            locks.next_runs_alone(members).await;
        }
    }
}

#[tokio::test]
async fn the_group_is_stopped_before_the_lease_expires_while_ps_hangs() {
    let locks = Locks::new();
    let mut run = locks.run("a", &["--ttl", "3s"], "echo $$; exec sleep 60");
    let mut run = run.env("LD_PRELOAD", other_ps(&locks, HANGS).await).spawn().unwrap();
    let command = Output::of(&mut run).pids().await[0];
    let _stopped = Stopped::new(pid(&run));
    locks.next_runs_alone([command; 2]).await;
}

#[tokio::test]
async fn a_group_that_was_found_earlier_is_stopped_on_time_while_ps_hangs() {
    let locks = Locks::new();
    let ps = format!(r#"mkdir {:?} && exec /bin/ps "$@"; {HANGS}"#, locks.path("listed"));
    let script = r#"timeout 60 sh -c 'trap "" TERM; echo $$ $PPID; exec sleep 60' & wait"#;
    let mut run =
        locks.run("a", &["--ttl", "5s"], script).env("LD_PRELOAD", other_ps(&locks, &ps).await).spawn().unwrap();
    let members = Output::of(&mut run).pids().await.try_into().unwrap();
    let _stopped = Stopped::new(pid(&run));
    locks.next_runs_alone(members).await;
}

#[tokio::test]
async fn a_directory_for_several_users_is_refused() {
    let locks = Locks::new();
    let run = done(&mut locks.run("a", &["--url", &format!("{}?shared=true", locks.url())], "echo ran")).await;
    assert!(run.status == Some(78) && run.stderr.contains("not supported on macOS"), "{run:?}");
}

#[tokio::test]
async fn an_unrelated_group_that_reuses_the_id_of_a_descendant_s_is_spared() {
    let locks = Locks::new().by("unshare".into());
    // SIGUSR1 makes the watchdog find the group of timeout, which then ends.
    let command = r#"timeout 60 sh -c 'echo $PPID >group; exec sleep 60' & trap 'kill $!' USR1; >ready
                     wait; wait; >ended; exec sleep 60"#;
    let script = r#""$0" run a sh -c "$1" & lockctl=$!
        until [ -s group -a -e ready ]; do sleep 0.01; done; read -r group <group; kill -USR1 $lockctl
        until [ -e ended ]; do sleep 0.01; done; sleep 3
        echo $((group - 1)) >/proc/sys/kernel/ns_last_pid; timeout 60 sleep 60 & other=$!
        "$0" release a --force >&2; wait $lockctl; echo $? $((other - group)); kill $other; wait $other; echo $?"#;
    let mut run = locks.lockctl(&["--map-root-user", "--pid", "--kill-child", "--mount-proc", "sh", "-c", script]);
    let run = done(run.args([env!("CARGO_BIN_EXE_lockctl"), command]).current_dir(locks.path(""))).await;
    assert_eq!(run.stdout, "70 0\n143\n", "{run:?}");
}

#[tokio::test]
async fn a_zombie_that_is_never_reaped_does_not_keep_the_lock() {
    let locks = Locks::new();
    let script = "(sleep 0.2 & exec setsid sleep 60) >&- 2>&- & echo $!; sleep 0.5; exit 3";
    let run = done(&mut locks.run("a", &["--linger", "0"], script)).await;
    send(Signal::KILL, Pid::from_raw(run.stdout.trim().parse().unwrap()).unwrap());
    assert_eq!((run.status, locks.inspect("a").await), (Some(3), Value::Null), "{run:?}");
}

#[tokio::test]
async fn a_watchdog_that_dies_before_its_first_report_is_not_taken_for_the_end_of_the_command() {
    let locks = Locks::new();
    let mut run = locks.run("a", &[], "echo $$; exec sleep 60 2>&-");
    let mut run = run.env("LD_PRELOAD", library(&locks, include_str!("stop_after_spawn.c")).await).spawn().unwrap();
    let command = Output::of(&mut run).pids().await[0];
    send(Signal::KILL, parent(command));
    let run = finished(run).await;
    let holder = locks.inspect("a").await;
    kill_process_group(command, Signal::KILL).unwrap();
    assert!(run.status == Some(70) && run.stderr.contains("may keep running without the lock"), "{run:?}");
    assert_ne!(holder, Value::Null);
}

#[tokio::test]
async fn a_full_disk_ends_the_command_before_the_lease() {
    let locks = Locks::new();
    let command = ["run", "a", "--ttl", "3s", "sh", "-c", "sleep 60 & echo $$ $!; wait"];
    let mut run = locks.lockctl_after("trap '' XFSZ", &command).spawn().unwrap();
    let members = Output::of(&mut run).pids().await.try_into().unwrap();
    prlimit(Some(pid(&run)), Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
    locks.next_runs_alone(members).await;
    assert_eq!(finished(run).await.status, Some(70));
}

#[tokio::test]
async fn the_capabilities_state_what_is_weaker() {
    let backends = Locks::new().json(&["backends", "--json"]).await;
    let file = backends.as_array().unwrap().iter().find(|backend| backend["scheme"] == "file").unwrap();
    assert!(file["wakeup"] == "poll" && file["loss"] == "poll", "{file}");
    assert!(file["assumption"].as_str().unwrap().contains("experimental"), "{file}");
}

/// Returns the checks of this machine that have the level `warning`.
async fn warnings(locks: &Locks, preload: Option<PathBuf>) -> Vec<String> {
    let temporary = locks.path("temporary files");
    fs::create_dir_all(&temporary).unwrap();
    let mut doctor = locks.lockctl(&["doctor", "--json"]);
    let doctor = done(doctor.env("TMPDIR", &temporary).envs(preload.map(|library| ("LD_PRELOAD", library)))).await;
    assert!(doctor.stdout.contains("experimental on macOS"), "{doctor:?}");
    assert_eq!(fs::read_dir(temporary).unwrap().count(), 0);
    let report: Value = serde_json::from_str(&doctor.stdout).unwrap();
    let findings = report["findings"].as_array().unwrap().iter().filter(|finding| finding["level"] == "warning");
    // The locks of the test are in a temporary directory.
    let findings = findings.filter(|finding| finding["check"] != "file system");
    findings.map(|finding| finding["check"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn doctor_detects_a_machine_that_breaks_an_assumption() {
    let locks = Locks::new();
    assert_eq!(warnings(&locks, None).await, [""; 0]);
    assert_eq!(warnings(&locks, Some(other_ps(&locks, FAILS).await)).await, ["processes"]);
    let without_flock = library(&locks, "int flock(int file, int operation) { return 0; }").await;
    assert!(warnings(&locks, Some(without_flock)).await.contains(&"liveness".to_owned()));
}

#[tokio::test]
async fn the_commands_that_would_confirm_the_port_run() {
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/macos.md")).unwrap();
    let (_, from_script) = manual.split_once("```sh\n").unwrap();
    let (script, _) = from_script.split_once("```").unwrap();
    let locks = Locks::new().by("sh".into());
    for line in script.lines() {
        // lock-file's own tests run the whole suite.
        let line = line.replace("lockctl", "\"$0\"").replace("conformance", "conformance 1_exclusion");
        let done = done(&mut locks.lockctl(&["-c", &line, env!("CARGO_BIN_EXE_lockctl")])).await;
        // Doctor warns about a temporary directory.
        let has_warning = done.status == Some(1) && line.ends_with("doctor");
        assert!(done.status == Some(0) || has_warning, "{line}: {done:?}");
    }
}
