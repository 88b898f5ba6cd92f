//! The command ends when its lock does, whatever has happened to lockctl.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use lock_core::Clock;
use rustix::process::{Resource, Rlimit, Signal, prlimit};

use crate::support::processes::{Stopped, compile, slow_proc};
use crate::support::{Locks, Output, STAY, TEST_TIMEOUT, done, finished, is_alive, parent, pid, send, state, until};

#[tokio::test]
async fn the_command_of_a_stopped_lockctl_is_dead_before_the_next_holder_runs() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "2s"]).await;
    let stopped = Stopped::new(pid(&holder));
    locks.next_runs_alone(members).await;
    assert_eq!(state(pid(&holder)), Some('T'));
    // Longer than any earlier extension could have kept the lease.
    tokio::time::sleep(Duration::from_secs(3)).await;
    drop(stopped);
    let holder = finished(holder).await;
    assert_eq!(holder.status, Some(70), "{holder:?}");
    assert!(holder.stderr.starts_with("lockctl: lock \"a\" was lost while the command ran: "), "{holder:?}");
}

#[tokio::test]
async fn a_loss_is_reported_with_its_reason_and_the_new_holder() {
    let locks = Locks::new();
    let (holder, _) = locks.holder("a", &["--ttl", "1h"]).await;
    // The holder must not inspect the lock before the next holder has acquired it.
    let stopped = Stopped::new(pid(&holder));
    assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
    let (next, _) = locks.holder("a", &["--label", "the next"]).await;
    drop(stopped);
    let stderr = finished(holder).await.stderr;
    assert!(
        stderr.starts_with("lockctl: lock \"a\" was lost while the command ran: the lock was force-released"),
        "{stderr}"
    );
    assert!(
        stderr.contains(&format!("; it is now held by pid {} on ", pid(&next))) && stderr.contains("(\"the next\")"),
        "{stderr}"
    );
}

#[tokio::test]
async fn the_command_of_a_killed_lockctl_is_dead_within_a_second() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "2s"]).await;
    send(Signal::KILL, pid(&holder));
    assert!(until(|| !members.into_iter().any(is_alive)).await < Duration::from_secs(1));
    locks.next_runs_alone(members).await;
}

#[tokio::test]
async fn the_lock_of_a_killed_lockctl_is_free_once_its_command_is_dead() {
    let locks = Locks::new();
    // The command ignores SIGTERM, and has left the session, as under su.
    let script = "trap '' TERM; setsid sh -c 'sleep 1000 & echo $$ $!; wait' & wait";
    let mut holder = locks.run("a", &["--ttl", "1h"], script).spawn().unwrap();
    let members = Output::of(&mut holder).pids().await.try_into().unwrap();
    send(Signal::KILL, pid(&holder));
    locks.next_runs_alone(members).await;
}

#[tokio::test]
async fn the_command_of_a_killed_watchdog_is_killed_and_the_lock_released() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "1h"]).await;
    send(Signal::KILL, parent(members[0]));
    let holder = finished(holder).await;
    assert_eq!(holder.status, Some(70), "{holder:?}");
    assert!(holder.stderr.contains("watchdog"), "{holder:?}");
    assert!(!members.into_iter().any(is_alive));
    assert_eq!(done(&mut locks.run("a", &["-n"], "exit 5")).await.status, Some(5));
}

/// A second signal could reach another process that has been given the watchdog's process ID.
#[tokio::test]
async fn a_watchdog_is_not_signalled_after_it_has_been_reaped() {
    let locks = Locks::new();
    let library = compile(&locks, include_str!("kill_log.c"), &["-shared", "-fPIC"]).await;

    let mut holder = locks.run("a", &["--ttl", "1h"], &format!("trap 'echo $PPID' USR1; {STAY}"));
    let mut holder = holder.env("LD_PRELOAD", library).spawn().unwrap();
    let mut output = Output::of(&mut holder);
    assert_eq!(output.line().await, "ready");
    // A forwarded signal shows that the watchdog has reported the start. If it dies earlier, lockctl may not signal it.
    send(Signal::USR1, pid(&holder));
    let watchdog = output.pids().await[0];
    send(Signal::KILL, watchdog);
    let holder = finished(holder).await;
    assert_eq!(holder.status, Some(70), "{holder:?}");
    assert_eq!(holder.stderr.matches(&format!("kill({watchdog}, ")).count(), 1, "{holder:?}");
}

#[tokio::test]
async fn a_pause_of_lockctl_does_not_save_what_a_killed_watchdog_has_left() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "1h"]).await;
    let watchdog = parent(members[0]);
    send(Signal::KILL, watchdog);
    // Once lockctl has reaped the watchdog, it is about to kill the command.
    let clock = Clock::system();
    let deadline = clock.now() + TEST_TIMEOUT;
    while state(watchdog).is_some() {
        assert!(clock.now() < deadline);
    }
    let stopped = Stopped::new(pid(&holder));
    // Longer than lockctl keeps trying to kill the command.
    tokio::time::sleep(Duration::from_secs(2)).await;
    drop(stopped);
    assert_eq!(finished(holder).await.status, Some(70));
    assert!(!members.into_iter().any(is_alive));
}

#[tokio::test]
async fn a_stopped_watchdog_does_not_keep_the_command_of_a_lost_lock_alive() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "2s"]).await;
    let watchdog = parent(members[0]);
    let _stopped = Stopped::new(watchdog);
    assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
    assert!(until(|| !members.into_iter().any(is_alive)).await < Duration::from_secs(1));
    assert_eq!(finished(holder).await.status, Some(70));
    assert!(!is_alive(watchdog));
}

/// Each process alone kills the command's group in time, even if a scan of `/proc` takes longer than the lease.
#[tokio::test]
async fn a_slow_scan_delays_neither_lockctl_nor_its_watchdog() {
    let expire = async |stops_watchdog: bool| {
        let locks = Locks::new();
        let command = ["run", "-s", "a", "--ttl", "3s", "sh", "-c", "trap '' TERM; sleep 1000 & echo $$ $!; wait"];
        let mut holder = locks.lockctl_after("trap '' XFSZ", &command);
        let mut holder = holder.env("LD_PRELOAD", slow_proc(&locks, 3).await).spawn().unwrap();
        let members: [_; 2] = Output::of(&mut holder).pids().await.try_into().unwrap();
        let stopped = Stopped::new(if stops_watchdog { parent(members[0]) } else { pid(&holder) });
        // A reader cannot extend its lease on a full disk.
        prlimit(Some(pid(&holder)), Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
        locks.next_runs_alone(members).await;
        drop(stopped);
        assert_eq!(finished(holder).await.status, Some(70));
    };
    tokio::join!(expire(false), expire(true));
}

/// lockctl does not know the command's group in this case.
#[tokio::test]
async fn a_slow_scan_does_not_matter_if_the_watchdog_is_stopped_before_its_first_report() {
    let locks = Locks::new();
    let code = concat!(include_str!("../support/slow_proc.c"), include_str!("stop_after_spawn.c"));
    let preload = compile(&locks, code, &["-shared", "-fPIC", "-DDELAY=3"]).await;
    let command = ["run", "-s", "a", "--ttl", "5s", "sh", "-c", "sleep 1000 & echo $$ $!; wait"];
    let mut holder = locks.lockctl_after("trap '' XFSZ", &command).env("LD_PRELOAD", preload).spawn().unwrap();
    let members: [_; 2] = Output::of(&mut holder).pids().await.try_into().unwrap();
    until(|| state(parent(members[0])) == Some('T')).await;
    prlimit(Some(pid(&holder)), Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
    locks.next_runs_alone(members).await;
    assert_eq!(finished(holder).await.status, Some(70));
}

#[tokio::test]
async fn a_process_in_another_session_is_found_without_the_kernel_s_lists_of_children() {
    let locks = Locks::new();
    let mut holder = locks.run("a", &[], "setsid sh -c 'echo $$; exec sleep 60' & wait");
    let mut holder = holder.env("LD_PRELOAD", slow_proc(&locks, 0).await).spawn().unwrap();
    let daemon = Output::of(&mut holder).pids().await[0];
    send(Signal::KILL, pid(&holder));
    until(|| !is_alive(daemon)).await;
}

/// As in an entry point that starts a helper and then executes lockctl, which adopts the helper's orphans.
#[tokio::test]
async fn a_loss_spares_the_processes_of_an_earlier_child() {
    let locks = Locks::new();
    let started = locks.path("started").display().to_string();
    let helper =
        format!("(until [ -e {started} ]; do sleep 0.01; done; setsid sh -c 'echo $$; exec sleep 60 >&-' &) 2>&- & :");
    let command = ["run", "a", "sh", "-c", &format!("sleep 0.05; >{started}; exec sleep 1000")];
    let mut holder = locks.lockctl_after(&helper, &command).spawn().unwrap();
    let daemon = Output::of(&mut holder).pids().await[0];
    until(|| parent(daemon) == pid(&holder)).await;
    assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
    assert_eq!((finished(holder).await.status, is_alive(daemon)), (Some(70), true));
    send(Signal::KILL, daemon);
}

#[tokio::test]
async fn a_watchdog_that_has_not_listened_for_long_does_not_either() {
    let locks = Locks::new();
    let (holder, members) = locks.holder("a", &["--ttl", "10s"]).await;
    let watchdog = parent(members[0]);
    let _stopped = Stopped::new(watchdog);
    // More orders than its socket can hold. Each takes at least 256 bytes there.
    let room: usize = fs::read_to_string("/proc/sys/net/core/wmem_default").unwrap().trim_end().parse().unwrap();
    for _ in 0..room / 256 / 6 + 1 {
        for signal in [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2] {
            send(signal, pid(&holder));
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
    assert_eq!(finished(holder).await.status, Some(70));
    until(|| !members.into_iter().chain([watchdog]).any(is_alive)).await;
}

#[tokio::test]
async fn a_failed_extension_is_reported_with_its_cause() {
    let locks = Locks::new();
    // The command is ended two seconds before the lease. If lockctl notices later than that, it only knows of the loss.
    let (holder, _) = locks.holder("a", &["--ttl", "10s"]).await;
    fs::rename(locks.path("locks"), locks.path("moved")).unwrap();
    fs::write(locks.path("locks"), "").unwrap();
    let holder = finished(holder).await;
    assert_eq!(holder.status, Some(70), "{holder:?}");
    assert!(
        holder.stderr.contains("not extended in time; the last extension failed: ")
            && holder.stderr.contains("Not a directory"),
        "{holder:?}"
    );
}

#[tokio::test]
async fn a_running_command_outlives_a_full_disk_and_a_new_run_reports_it() {
    let locks = Locks::new();
    let command = ["run", "a", "--ttl", "2s", "sh", "-c", "echo ready; sleep 4; exit 3"];
    let mut holder = locks.lockctl_after("trap '' XFSZ", &command).spawn().unwrap();
    assert_eq!(Output::of(&mut holder).line().await, "ready");
    // As on a full disk: not a byte can be written.
    prlimit(Some(pid(&holder)), Resource::Fsize, Rlimit { current: Some(0), maximum: None }).unwrap();
    let new = done(&mut locks.lockctl_after("trap '' XFSZ; ulimit -f 0", &["run", "b", "true"])).await;
    assert_eq!(new.status, Some(77), "{new:?}");
    assert!(new.stderr.starts_with("lockctl: lock \"b\": cannot write "), "{new:?}");
    let holder = finished(holder).await;
    assert_eq!((holder.status, holder.stderr.as_str()), (Some(3), ""));
}

#[tokio::test]
async fn a_watchdog_that_resumes_after_a_stop_reads_the_extensions_first() {
    let locks = Locks::new();
    // Longer than the command may run without an extension, and without any response.
    for stop in [Duration::from_millis(2900), Duration::from_secs(6)] {
        let mut run = locks.run("a", &["--ttl", "3s"], "echo $$; read -r word; exit 3");
        let mut run = run.stdin(Stdio::piped()).spawn().unwrap();
        let command = Output::of(&mut run).pids().await[0];
        let stopped = Stopped::new(parent(command));
        tokio::time::sleep(stop).await;
        drop(stopped);
        // A faulty watchdog would kill the command during this time.
        tokio::time::sleep(Duration::from_millis(500)).await;
        drop(run.stdin.take());
        let run = finished(run).await;
        assert_eq!((run.status, run.stderr.as_str()), (Some(3), ""));
    }
}

#[tokio::test]
async fn a_lease_is_extended_for_as_long_as_the_command_runs() {
    let locks = Locks::new();
    let done = done(&mut locks.run("a", &["--ttl", "3s"], "sleep 4; exit 3")).await;
    assert_eq!((done.status, done.stderr.as_str()), (Some(3), ""));
}

/// Old kernels and seccomp profiles lack either call, or both.
#[tokio::test]
async fn a_process_in_another_session_is_killed_without_process_descriptors() {
    let locks = Locks::new();
    let launcher = compile(&locks, include_str!("without_syscall.c"), &[]).await;
    let restricted = Locks::at(locks.url()).by(launcher);
    for call in [nix::libc::SYS_pidfd_open, nix::libc::SYS_pidfd_send_signal] {
        let script = "setsid sh -c 'echo $$; exec sleep 60' & wait";
        let run = [&call.to_string(), env!("CARGO_BIN_EXE_lockctl"), "run", "a", "sh", "-c", script];
        let mut holder = restricted.lockctl(&run).spawn().unwrap();
        let daemon = Output::of(&mut holder).pids().await[0];
        assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
        assert_eq!(finished(holder).await.status, Some(70));
        assert!(!is_alive(daemon));
    }
}
