//! Helpers that the test programs share: lockctl as a child process, and services to run it on.
#![allow(dead_code, unused_imports, reason = "each test program uses a part")]

pub(crate) mod counter;
pub(crate) mod dns;
pub(crate) mod job;
pub(crate) mod processes;
pub(crate) mod service;
pub(crate) mod shell;
pub(crate) mod version;

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Once;
use std::time::Duration;

use lock_core::Clock;
use rustix::process::{Pid, Signal, getpid, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::signal::unix::SignalKind;

use self::version::{Version, without_tls};

/// The limit for each wait in a test. Working code stays below it, even on a busy machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The end of a script that prints "ready" and then only handles signals. It uses `wait`, where no signal gets lost:
/// dash may lose one while it starts a program, or just before it reads.
pub(crate) const STAY: &str =
    "(trap '' HUP INT QUIT TERM USR1 USR2; exec sleep 1000) & echo ready; while :; do wait $!; done";

/// The start of the message with which `inspect`, `list` and `release` report that they have found nothing.
pub(crate) const WITHOUT_NAMESPACE: &str = "lockctl: looked at the locks without a namespace";

/// Prints the summary at the end of the output of `lockctl conformance`, in which `scripts/test` finds the retries.
pub(crate) fn print_suite_summary(stdout: &[u8]) {
    println!("{}", String::from_utf8_lossy(stdout).rsplit("test result:").next().unwrap());
}

/// Returns the program under test. It is killed when the test drops it, and its watchdog then ends the command.
pub(crate) fn lockctl() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_lockctl"));
    command.env_remove("LOCK_URL").env_remove("LOCK_CONFIG");
    with_piped_output(command)
}

fn with_piped_output(mut command: Command) -> Command {
    reset_ignored_signals();
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

/// The locks of one test, and a temporary directory for the files that they protect.
pub(crate) struct Locks {
    directory: TempDir,
    url: String,
    program: PathBuf,
}

/// Makes a test program act as lockctl.
pub(crate) const BE_LOCKCTL: &str = "BE_LOCKCTL";

impl Locks {
    /// Returns file locks in a new directory.
    pub(crate) fn new() -> Self {
        let mut locks = Self::at("");
        locks.url = format!("file:{}", locks.path("locks").display());
        locks
    }

    /// Returns the locks of the service at this URL.
    pub(crate) fn at(url: impl Into<String>) -> Self {
        let program = env!("CARGO_BIN_EXE_lockctl").into();
        Self { directory: TempDir::new().unwrap(), url: url.into(), program }
    }

    /// Uses `program` in place of lockctl, for example a build with other schemes.
    pub(crate) fn by(mut self, program: PathBuf) -> Self {
        self.program = program;
        self
    }

    /// Uses the lockctl of `version`.
    pub(crate) fn by_version(mut self, version: Version) -> Self {
        if let Version::Released(_) = version {
            self.url = without_tls(self.url);
        }
        self.by(version.binary())
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns a path in the temporary directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Returns a `lockctl` command with these arguments, and with `LOCK_URL` set to these locks.
    pub(crate) fn lockctl(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(args).env("LOCK_URL", self.url()).env(BE_LOCKCTL, "yes");
        with_piped_output(command)
    }

    /// Like [`lockctl`](Self::lockctl), but started by a shell after it has run `first`.
    pub(crate) fn lockctl_after(&self, first: &str, args: &[&str]) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(r#"{first}; exec "$0" "$@""#), env!("CARGO_BIN_EXE_lockctl")]);
        shell.args(args).env("LOCK_URL", self.url());
        with_piped_output(shell)
    }

    /// Returns a `lockctl run NAME` command for a shell script, with further options.
    pub(crate) fn run(&self, name: &str, options: &[&str], script: &str) -> Command {
        let mut command = self.lockctl(&["run", name]);
        command.args(options).args(["sh", "-c", script]);
        command
    }

    /// Starts a holder of a lock, and returns it with the process IDs of its shell and the shell's child. They run
    /// until they are killed.
    pub(crate) async fn holder(&self, name: &str, options: &[&str]) -> (Child, [Pid; 2]) {
        let mut holder = self.run(name, options, "sleep 1000 & echo $$ $!; wait").spawn().unwrap();
        let members = Output::of(&mut holder).pids().await;
        if cfg!(fencelock_portable) {
            start_is_reported(members[0]).await;
        }
        (holder, members.try_into().unwrap())
    }

    /// Asserts that none of these processes is alive when the next holder acquires lock "a".
    pub(crate) async fn next_runs_alone(&self, members: [Pid; 2]) {
        let list = members.map(|pid| pid.to_string()).join(" ");
        // A zombie is dead, although `kill -0` succeeds until the watchdog has reaped it. The portable code stops the
        // group on time, and kills it when it has found the other descendants.
        let ended = if cfg!(fencelock_portable) { "TZX" } else { "ZX" };
        let script = format!("for pid in {list}; do grep -sv ') [{ended}] ' /proc/$pid/stat; done; echo entered");
        assert_eq!(done(&mut self.run("a", &["--ttl", "2s"], &script)).await.stdout, "entered\n");
        until(|| !members.into_iter().any(is_alive)).await;
    }

    /// Returns the output of `inspect --json` for a lock.
    pub(crate) async fn inspect(&self, name: &str) -> Value {
        self.json(&["inspect", name, "--json"]).await
    }

    /// Runs `lockctl doctor`, and returns its finding for `check` and its exit status.
    pub(crate) async fn diagnosis(&self, check: &str) -> (Value, i32) {
        let doctor = done(&mut self.lockctl(&["doctor", "--json"])).await;
        let report: Value = serde_json::from_str(&doctor.stdout).unwrap_or_else(|_| panic!("{doctor:?}"));
        let finding = report["findings"].as_array().unwrap().iter().find(|finding| finding["check"] == check);
        (finding.unwrap_or_else(|| panic!("{report}")).clone(), doctor.status.unwrap())
    }

    /// Runs one case of the conformance suite, with another process in it. All cases would take a minute on some
    /// services.
    pub(crate) async fn conform(&self) {
        let report = self.path("report.json");
        let mut suite = self.lockctl(&["conformance", "processes::a_lock", "--report", report.to_str().unwrap()]);
        // A case is repeated with longer times if the machine is too slow.
        let ended = within(8 * TEST_TIMEOUT, suite.output()).await.unwrap();
        assert!(ended.status.success(), "{ended:?}");
        print_suite_summary(&ended.stdout);
        let report: Value = serde_json::from_slice(&fs::read(report).unwrap()).unwrap();
        let passed = report["cases"].as_array().unwrap().iter().filter(|case| case["outcome"] == "passed").count();
        assert_eq!(passed, 1, "{report}");
    }

    /// Runs `lockctl`, asserts that it succeeds, and parses its output as JSON.
    pub(crate) async fn json(&self, args: &[&str]) -> Value {
        let done = done(&mut self.lockctl(args)).await;
        assert_eq!(done.status, Some(0), "{done:?}");
        serde_json::from_str(&done.stdout).unwrap()
    }
}

/// Returns a directory that is not in /tmp, where a checkout may be.
pub(crate) fn permanent_directory() -> TempDir {
    let parent = [env!("CARGO_TARGET_TMPDIR"), env!("HOME")].into_iter().find(|path| !path.contains("/tmp/"));
    tempfile::tempdir_in(parent.unwrap()).unwrap()
}

/// Asserts that a run of the lock "a" with these options fails because of contention.
pub(crate) async fn assert_refused(locks: &Locks, options: &[&str]) -> Done {
    let refused = done(&mut locks.run("a", options, "echo ran")).await;
    assert_eq!((refused.status, refused.stdout.as_str()), (Some(75), ""), "{refused:?}");
    refused
}

/// The exit status and the output of a process.
#[derive(Debug)]
pub(crate) struct Done {
    /// None when a signal ended it.
    pub(crate) status: Option<i32>,
    /// That signal, for the message of a failed assertion.
    signal: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs a process until it exits.
pub(crate) async fn done(command: &mut Command) -> Done {
    finished(command.spawn().unwrap()).await
}

/// Waits until a process exits.
pub(crate) async fn finished(child: Child) -> Done {
    let output = within(TEST_TIMEOUT, child.wait_with_output()).await.unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    Done { status: output.status.code(), signal: output.status.signal(), stdout, stderr }
}

/// Makes sure that no program of these tests inherits an ignored signal, as SIGINT is in the background of a script.
pub(crate) fn reset_ignored_signals() {
    static DONE: Once = Once::new();
    DONE.call_once(|| {
        for signal in [Signal::HUP, Signal::INT, Signal::QUIT] {
            if is_in_signal_set(getpid(), "SigIgn", signal) {
                // Signals with a handler get the default action in the programs that are started.
                let _ = tokio::signal::unix::signal(SignalKind::from_raw(signal.as_raw())).unwrap();
            }
        }
    });
}

/// The standard output of a process, line by line.
pub(crate) struct Output(Lines<BufReader<ChildStdout>>);

impl Output {
    pub(crate) fn of(child: &mut Child) -> Self {
        Self(BufReader::new(child.stdout.take().expect("standard output is piped")).lines())
    }

    /// The next line.
    pub(crate) async fn line(&mut self) -> String {
        within(TEST_TIMEOUT, self.0.next_line()).await.unwrap().expect("one more line")
    }

    /// The lines up to the end.
    pub(crate) async fn rest(&mut self) -> Vec<String> {
        let mut rest = Vec::new();
        while let Some(line) = within(TEST_TIMEOUT, self.0.next_line()).await.unwrap() {
            rest.push(line);
        }
        rest
    }

    /// The process ids on the next line.
    pub(crate) async fn pids(&mut self) -> Vec<Pid> {
        let line = self.line().await;
        line.split(' ').map(|pid| Pid::from_raw(pid.parse().unwrap()).unwrap()).collect()
    }
}

/// Awaits `future`, and panics with the caller's location if that takes longer than `limit`.
#[track_caller]
pub(crate) fn within<T>(limit: Duration, future: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = std::panic::Location::caller();
    async move {
        let done = tokio::time::timeout(limit, future).await;
        done.unwrap_or_else(|_| panic!("{caller}: not within {limit:?}"))
    }
}

/// Polls until `condition` is true, and returns the elapsed time.
#[track_caller]
pub(crate) fn until(condition: impl Fn() -> bool) -> impl Future<Output = Duration> {
    let clock = Clock::system();
    let start = clock.now();
    within(TEST_TIMEOUT, async move {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        clock.now().since(start)
    })
}

/// Whether a process exists and is not a zombie.
pub(crate) fn is_alive(pid: Pid) -> bool {
    !matches!(state(pid), None | Some('Z' | 'X'))
}

/// The letter for a process's state in `/proc`; `None` when there is no such process.
pub(crate) fn state(pid: Pid) -> Option<char> {
    stat(pid)?.chars().next()
}

/// Whether a process has a handler for a signal.
pub(crate) fn catches(pid: Pid, signal: Signal) -> bool {
    is_in_signal_set(pid, "SigCgt", signal)
}

/// Whether a signal is in one of the signal sets in a process's `/proc/PID/status`.
fn is_in_signal_set(pid: Pid, set: &str, signal: Signal) -> bool {
    let status = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix(set)?.strip_prefix(":\t"));
    let Some(mask) = mask else { return false };
    let signal_bit = 1 << (signal.as_raw() - 1);
    u64::from_str_radix(mask, 16).unwrap() & signal_bit != 0
}

/// Returns the parent of a process. The parent of a command is its watchdog.
pub(crate) fn parent(pid: Pid) -> Pid {
    let stat = stat(pid).expect("the process is there");
    Pid::from_raw(stat.split(' ').nth(1).unwrap().parse().unwrap()).unwrap()
}

/// Waits until the watchdog of `command` has reported its start, after which it creates its runtime. The portable code
/// cannot find the command of a watchdog that is killed earlier.
pub(crate) async fn start_is_reported(command: Pid) {
    let descriptors = format!("/proc/{}/fd", parent(command));
    let is_epoll =
        |entry: fs::DirEntry| fs::read_link(entry.path()).is_ok_and(|it| it.ends_with("anon_inode:[eventpoll]"));
    until(|| fs::read_dir(&descriptors).unwrap().flatten().any(is_epoll)).await;
}

/// All descendants of a process.
pub(crate) fn descendants(pid: Pid) -> Vec<Pid> {
    let number = pid.as_raw_nonzero();
    let children = fs::read_to_string(format!("/proc/{number}/task/{number}/children")).unwrap_or_default();
    let children = children.split_whitespace().map(|pid| Pid::from_raw(pid.parse().unwrap()).unwrap());
    children.flat_map(|child| [vec![child], descendants(child)].concat()).collect()
}

/// Whether a process is a session leader. In a container, a session that began outside has the ID 0.
pub(crate) fn leads_a_session(pid: Pid) -> bool {
    let session = stat(pid).and_then(|stat| stat.split(' ').nth(3)?.parse().ok());
    session == Some(pid.as_raw_nonzero().get())
}

/// The fields of `/proc/PID/stat`, from the state on.
fn stat(pid: Pid) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    let (_pid_and_name, fields) = stat.rsplit_once(") ")?;
    Some(fields.to_owned())
}

/// Sends a signal to one process.
pub(crate) fn send(signal: Signal, pid: Pid) {
    kill_process(pid, signal).expect("the process is there");
}

/// The process id of a child that has not been awaited.
pub(crate) fn pid(child: &Child) -> Pid {
    Pid::from_raw(child.id().expect("it was not awaited").cast_signed()).unwrap()
}
