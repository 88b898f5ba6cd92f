//! While the lock is healthy, the processes that a command leaves behind get time to exit under it.

use std::time::Duration;

use lock_core::Clock;
use rustix::process::{Pid, Signal};
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::support::processes::{Stopped, compile, slow_proc};
use crate::support::{Locks, Output, assert_refused, done, finished, is_alive, pid, send, state, until};

/// A server that logs each signal. It exits, after a last line, when the file `exit` exists.
const SERVER: &str = r#"for signal in HUP INT QUIT TERM USR1; do trap "echo $signal" $signal; done
    echo $$ $PPID; until [ -e exit ] || [ ! -e locks ]; do sleep 0.05; done 2>/dev/null; echo finished"#;

/// Longer than `--linger 0` takes to send SIGKILL.
const PAST_THE_KILL: Duration = Duration::from_millis(1500);

/// Returns a run of `script` in the test's directory, where `$SERVER` is the script of a server.
fn run(locks: &Locks, options: &[&str], script: &str) -> Command {
    let mut run = locks.run("a", options, script);
    run.current_dir(locks.path("")).env("SERVER", SERVER);
    run
}

/// A server behind a wrapper script.
struct Wrapped {
    lockctl: Child,
    output: Output,
    server: Pid,
    wrapper: Pid,
}

impl Wrapped {
    async fn start(run: &mut Command) -> Self {
        let mut lockctl = run.spawn().unwrap();
        let mut output = Output::of(&mut lockctl);
        let [server, wrapper] = output.pids().await.try_into().unwrap();
        Self { lockctl, output, server, wrapper }
    }

    /// Sends lockctl a signal, and waits until the server has logged it and the wrapper has been reaped.
    async fn signal(&mut self, signal: Signal, name: &str) {
        send(signal, pid(&self.lockctl));
        assert_eq!(self.output.line().await, name);
        until(|| state(self.wrapper).is_none()).await;
    }
}

const WRAPPER: &str = r#"ulimit -c 0; sh -c "$SERVER"; echo wrapper went on"#;

#[tokio::test]
async fn a_log_filter_writes_all_its_lines() {
    let locks = Locks::new();
    let script = r#"exec > >(while read -r line; do sleep 0.05; echo "logged $line"; done); seq 3; exit 3"#;
    let done = done(&mut locks.lockctl(&["run", "a", "bash", "-c", script])).await;
    assert_eq!((done.status, &*done.stdout, &*done.stderr), (Some(3), "logged 1\nlogged 2\nlogged 3\n", ""));
}

#[tokio::test]
async fn the_lock_is_extended_until_the_leftovers_have_exited() {
    let locks = Locks::new();
    let mut lockctl = run(&locks, &["--ttl", "2s", "--linger", "1h"], r#"sh -c "$SERVER" & exit 3"#).spawn().unwrap();
    let mut output = Output::of(&mut lockctl);
    output.line().await;
    sleep(Duration::from_secs(3)).await;
    assert_refused(&locks, &["-n"]).await;
    std::fs::write(locks.path("exit"), "").unwrap();
    assert_eq!(output.rest().await, ["finished"]);
    let done = finished(lockctl).await;
    assert_eq!((done.status, &*done.stderr), (Some(3), ""));
    assert_eq!(locks.inspect("a").await, Value::Null);
}

#[tokio::test]
async fn what_outlasts_the_linger_time_gets_sigterm_and_then_sigkill() {
    let locks = Locks::new();
    let clock = Clock::system();
    let start = clock.now();
    let script = r#"sh -c "$SERVER" & read -r _; exit 3"#;
    let mut lockctl = run(&locks, &["--linger", "1.5"], script).stdin(std::process::Stdio::piped()).spawn().unwrap();
    let mut output = Output::of(&mut lockctl);
    let server = output.pids().await[0];
    drop(lockctl.stdin.take());
    assert_eq!(output.line().await, "TERM");
    assert!(clock.now().since(start) >= Duration::from_millis(1500));
    let done = finished(lockctl).await;
    assert!(clock.now().since(start) >= Duration::from_secs(3));
    assert!(done.status == Some(3) && done.stderr.contains(&format!("sh (process {server})")), "{done:?}");
    assert!(done.stderr.contains("--linger") && !is_alive(server), "{done:?}");
    assert_eq!(output.rest().await, [""; 0]);
}

#[tokio::test]
async fn a_daemon_that_detaches_after_the_exit_of_the_command_survives() {
    let locks = Locks::new();
    for preload in [None, Some(slow_proc(&locks, 0).await)] {
        let mut run = run(&locks, &["--linger", "1h"], "(sleep 0.2; exec setsid sleep 60) >&- 2>&- & echo $!");
        let done = done(run.envs(preload.map(|library| ("LD_PRELOAD", library)))).await;
        let daemon = Pid::from_raw(done.stdout.trim_end().parse().unwrap()).unwrap();
        assert_eq!((done.status, &*done.stderr, is_alive(daemon)), (Some(0), "", true));
        send(Signal::KILL, daemon);
        assert_eq!(locks.inspect("a").await, Value::Null);
    }
}

async fn shut_down(signal: Signal, name: &str, script: &str, status: i32) {
    let locks = Locks::new();
    let mut wrapped = Wrapped::start(&mut run(&locks, &["--linger", "0"], script)).await;
    wrapped.signal(signal, name).await;
    sleep(PAST_THE_KILL).await;
    assert_refused(&locks, &["-n"]).await;
    std::fs::write(locks.path("exit"), "").unwrap();
    assert_eq!(wrapped.output.rest().await, ["finished"], "{name}");
    let done = finished(wrapped.lockctl).await;
    assert_eq!((done.status, &*done.stderr), (Some(status), ""), "{name}");
}

/// Some shells wait for their child before they act on SIGINT or SIGQUIT.
const TRAPPING: &str = r#"trap 'exit 7' INT QUIT TERM; env --default-signal sh -c "$SERVER" & wait"#;

#[tokio::test]
async fn a_server_behind_a_wrapper_gets_one_sigterm_and_shuts_down_under_the_lock() {
    tokio::join!(shut_down(Signal::TERM, "TERM", WRAPPER, 143), shut_down(Signal::TERM, "TERM", TRAPPING, 7));
}

#[tokio::test]
async fn a_server_behind_a_wrapper_also_shuts_down_after_other_signals() {
    tokio::join!(
        shut_down(Signal::HUP, "HUP", WRAPPER, 129),
        shut_down(Signal::USR1, "USR1", WRAPPER, 138),
        shut_down(Signal::INT, "INT", TRAPPING, 7),
        shut_down(Signal::QUIT, "QUIT", TRAPPING, 7),
    );
}

#[tokio::test]
async fn signals_are_still_forwarded_after_the_wrapper_has_died() {
    let locks = Locks::new();
    let mut wrapped = Wrapped::start(&mut run(&locks, &["--linger", "0"], WRAPPER)).await;
    for (signal, name) in [(Signal::TERM, "TERM"), (Signal::USR1, "USR1"), (Signal::TERM, "TERM")] {
        wrapped.signal(signal, name).await;
    }
    std::fs::write(locks.path("exit"), "").unwrap();
    assert_eq!(wrapped.output.rest().await, ["finished"]);
}

#[tokio::test]
async fn a_process_that_got_no_signal_to_exit_does_not_keep_the_lock() {
    for (signal, script) in [
        // The command reloads, and exits later.
        (Signal::HUP, "trap '' HUP; sleep 1000 & trap 'exit 3' HUP; echo $!; wait"),
        // A background job ignores SIGINT. In bash, its children do not.
        (Signal::INT, "trap 'exit 3' INT; sh -c 'echo $$; exec sleep 1000' & wait"),
        (Signal::INT, r#"exec bash -c 'trap "exit 3" INT; (echo $BASHPID; while :; do sleep 0.1; done) & wait'"#),
        (Signal::HUP, "trap 'exit 129' HUP; nohup sh -c 'echo $$; exec sleep 1000' & wait"),
        // It is in another process group.
        (Signal::TERM, "trap 'exit 3' TERM; timeout 1000 sh -c 'echo $$; exec sleep 1000' & wait"),
    ] {
        let locks = Locks::new();
        let mut lockctl = run(&locks, &["--linger", "0"], script).spawn().unwrap();
        let leftover = Output::of(&mut lockctl).pids().await[0];
        send(signal, pid(&lockctl));
        let done = finished(lockctl).await;
        assert!(
            matches!(done.status, Some(3 | 129)) && done.stderr.contains("left behind") && !is_alive(leftover),
            "{done:?}"
        );
    }
}

#[tokio::test]
async fn a_signal_ends_a_long_linger_time() {
    let locks = Locks::new();
    let script = "timeout 1000 sh -c \"echo $$ \\$\\$; exec sleep 1000\" & exit 3";
    let mut lockctl = run(&locks, &["--linger", "1h"], script).spawn().unwrap();
    let [command, leftover] = Output::of(&mut lockctl).pids().await.try_into().unwrap();
    until(|| state(command).is_none()).await;
    send(Signal::TERM, pid(&lockctl));
    assert_eq!((finished(lockctl).await.status, is_alive(leftover)), (Some(3), false));
}

#[tokio::test]
async fn a_filter_that_ignores_the_signal_logs_the_shutdown() {
    let locks = Locks::new();
    let script = r#"exec bash -c 'exec > >(trap "" INT TERM; tee -a log); sh -c "$SERVER"; :'"#;
    let mut wrapped = Wrapped::start(&mut run(&locks, &[], script)).await;
    wrapped.signal(Signal::TERM, "TERM").await;
    std::fs::write(locks.path("exit"), "").unwrap();
    assert_eq!(finished(wrapped.lockctl).await.stderr, "");
    assert!(std::fs::read_to_string(locks.path("log")).unwrap().ends_with("TERM\nfinished\n"));
}

#[tokio::test]
async fn a_process_whose_main_thread_has_exited_is_terminated_too() {
    let locks = Locks::new();
    let program = compile(&locks, include_str!("without_main_thread.c"), &["-pthread"]).await;
    let script = format!("{} & until grep -q ') Z ' /proc/$!/stat; do sleep 0.01; done", program.display());
    let done = done(&mut run(&locks, &["--linger", "0"], &script)).await;
    assert!(done.status == Some(0) && done.stderr.contains("left behind: compiled"), "{done:?}");
}

#[tokio::test]
async fn a_shutdown_ends_with_the_lock() {
    let locks = Locks::new();
    let mut wrapped = Wrapped::start(&mut run(&locks, &[], WRAPPER)).await;
    wrapped.signal(Signal::TERM, "TERM").await;
    assert_eq!(done(&mut locks.lockctl(&["release", "a", "--force"])).await.status, Some(0));
    assert_eq!(finished(wrapped.lockctl).await.status, Some(70));
    assert!(!is_alive(wrapped.server));
}

#[tokio::test]
async fn a_shutdown_ends_before_the_lease_while_a_scan_hangs() {
    let locks = Locks::new();
    let library = slow_proc(&locks, 1000).await;
    let mut wrapped = Wrapped::start(run(&locks, &["--ttl", "2s"], WRAPPER).env("LD_PRELOAD", library)).await;
    wrapped.signal(Signal::TERM, "TERM").await;
    let _stopped = Stopped::new(pid(&wrapped.lockctl));
    locks.next_runs_alone([wrapped.server, wrapped.wrapper]).await;
}
