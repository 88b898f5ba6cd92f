//! Ordinary cron, systemd and CI scripts, each under flock(1) and under lockctl. They behave the same, except where
//! the manual says otherwise.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::Clock;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

use crate::support::{Locks, TEST_TIMEOUT, reset_ignored_signals, within};

/// What a user can observe once a run has settled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Outcome<'a> {
    status: i32,
    stdout: &'a str,
    /// The start of standard error. An empty string means that nothing is printed there.
    stderr: &'a str,
    /// The programs that still run.
    survivors: &'a str,
    is_held: bool,
}

const fn exits(status: i32, stdout: &str) -> Outcome<'_> {
    Outcome { status, stdout, stderr: "", survivors: "", is_held: false }
}

impl<'a> Outcome<'a> {
    const fn with_stderr(self, stderr: &'a str) -> Self {
        Self { stderr, ..self }
    }

    const fn leaving_sleep(self) -> Self {
        Self { survivors: "sleep", is_held: false, ..self }
    }

    const fn leaving_sleep_with_lock(self) -> Self {
        Self { survivors: "sleep", is_held: true, ..self }
    }
}

struct Script {
    name: &'static str,
    /// The executable file `./job`.
    job: &'static str,
    /// A line for the shell, in which `$LOCK` is the locking program with its lock.
    caller: &'static str,
    flock: Outcome<'static>,
    /// For a difference, `name` is its row in the manual.
    lockctl: Outcome<'static>,
}

const fn same(name: &'static str, job: &'static str, caller: &'static str, both: Outcome<'static>) -> Script {
    Script { name, job, caller, flock: both, lockctl: both }
}

const RUN: &str = "$LOCK ./job";

const SAME: &[Script] = &[
    same("output and status", "#!/bin/sh\necho out; echo err >&2; exit 3", RUN, exits(3, "out\n").with_stderr("err\n")),
    same("no #! line", "echo \"$0 $1\"", "$LOCK ./job 'a b'", exits(0, "./job a b\n")),
    same("a log through tee", "#!/bin/bash\nexec > >(tee -a log) 2>&1; seq 3", RUN, exits(0, "1\n2\n3\n")),
    same(
        "a slow log filter",
        "#!/bin/bash\nexec > >(while read -r line; do sleep 0.1; echo \"[$line]\"; done); seq 3",
        RUN,
        exits(0, "[1]\n[2]\n[3]\n"),
    ),
    same("a notification in the background", "#!/bin/sh\n(sleep 0.3; echo sent) &", RUN, exits(0, "sent\n")),
    same("parallel steps", "#!/bin/sh\nseq 4 | xargs -P4 -n1 echo | sort & wait", RUN, exits(0, "1\n2\n3\n4\n")),
    same("a step with a timeout", "#!/bin/sh\ntimeout 0.2 sleep 60", RUN, exits(124, "")),
    same(
        "a trap that stops a helper",
        "#!/bin/sh\nsleep 60 & trap \"kill $!; echo cleaned\" EXIT; exit 2",
        RUN,
        exits(2, "cleaned\n"),
    ),
    same("a filter in a pipeline", "#!/bin/sh\ntr a-z A-Z", "echo in | $LOCK ./job | cat", exits(0, "IN\n")),
    same("a reader that exits early", "#!/bin/sh\nexec yes", "$LOCK ./job | head -1", exits(0, "y\n")),
    same("killed for its memory", "#!/bin/sh\nkill -9 $$", RUN, exits(137, "")),
    same("an extra descriptor", "#!/bin/sh\necho three >&3", "$LOCK ./job 3>&1", exits(0, "three\n")),
    same("nohup", "#!/bin/sh\nkill -HUP $$; echo alive", "nohup $LOCK ./job", exits(0, "alive\n")),
    same(
        "limits, umask and niceness",
        "#!/bin/sh\nulimit -n; umask; nice",
        "ulimit -Sn 12; umask 027; nice -n 40 $LOCK ./job",
        exits(0, "12\n0027\n19\n"),
    ),
    same(
        "blocked signals",
        "",
        "env --default-signal --block-signal=CHLD,USR1 $LOCK grep SigBlk /proc/self/status",
        exits(0, "SigBlk:\t0000000000010200\n"),
    ),
    same(
        "a daemon that closes its descriptors",
        "#!/bin/bash\nfor fd in {3..20}; do exec {fd}>&-; done; setsid sleep 60 &",
        RUN,
        exits(0, "").leaving_sleep(),
    ),
];

/// The processes of a run of `sleep`. The portable code cannot rename the watchdog.
const RUNNING: &str = if cfg!(fencelock_portable) { "lockctl sleep" } else { "lock-watchdog lockctl sleep" };

/// Starts the job in the background, and waits until it has created the file `ready`.
macro_rules! once_ready {
    ($then:literal) => {
        concat!("$LOCK ./job & until [ -e ready ]; do sleep 0.01; done; ", $then)
    };
}

const SERVICE: &str = "#!/bin/sh\n>ready; exec sleep 60";

const DIFFERENT: &[Script] = &[
    Script {
        name: "The lock is held",
        job: SERVICE,
        caller: once_ready!("$TRY echo ran"),
        flock: Outcome { survivors: "flock sleep", is_held: true, ..exits(1, "") },
        lockctl: Outcome { survivors: RUNNING, is_held: true, ..exits(75, "") }
            .with_stderr("lockctl: lock \"lock\" is held by"),
    },
    Script {
        name: "The command is not found",
        job: "",
        caller: "$LOCK ./missing",
        flock: exits(69, "").with_stderr("flock: failed to execute"),
        lockctl: exits(127, "").with_stderr("lockctl: cannot run"),
    },
    Script {
        name: "The command is not executable",
        job: "",
        caller: "chmod -x job; $LOCK ./job",
        flock: exits(69, "").with_stderr("flock: failed to execute"),
        lockctl: exits(126, "").with_stderr("lockctl: cannot run"),
    },
    Script {
        name: "A background process still runs",
        job: "#!/bin/sh\nnohup sleep 60 &",
        caller: RUN,
        flock: exits(0, "").leaving_sleep_with_lock(),
        lockctl: exits(0, "").with_stderr("lockctl: terminated processes that the command left behind: sleep"),
    },
    Script {
        name: "A daemon detaches",
        job: "#!/bin/sh\nsetsid sleep 60 &",
        caller: RUN,
        flock: exits(0, "").leaving_sleep_with_lock(),
        lockctl: exits(0, "").leaving_sleep(),
    },
    Script {
        name: "The locking process gets SIGTERM",
        job: SERVICE,
        caller: once_ready!("kill $!; wait $! 2>/dev/null"),
        flock: exits(143, "").leaving_sleep_with_lock(),
        lockctl: exits(143, ""),
    },
    Script {
        name: "The locking process gets SIGKILL",
        job: SERVICE,
        caller: once_ready!("kill -9 $!; wait $! 2>/dev/null"),
        flock: exits(137, "").leaving_sleep_with_lock(),
        lockctl: exits(137, ""),
    },
    Script {
        name: "The command signals its process group",
        job: "#!/bin/sh\nkill 0",
        caller: "$LOCK ./job; echo caller went on",
        flock: exits(143, ""),
        lockctl: exits(0, "caller went on\n"),
    },
    Script {
        name: "The command itself is setsid(1)",
        job: "#!/bin/sh\nexit 3",
        caller: "$LOCK setsid ./job; echo $?; $LOCK setsid -w ./job",
        flock: exits(3, "3\n"),
        lockctl: exits(3, "0\n"),
    },
    Script {
        name: "A standard stream is closed",
        job: "#!/bin/sh\necho lost 2>/dev/null",
        caller: "$LOCK ./job >&-",
        flock: exits(1, ""),
        lockctl: exits(0, ""),
    },
    Script {
        name: "SIGPIPE is ignored",
        job: "#!/bin/sh\nkill -PIPE $$",
        caller: "trap '' PIPE; $LOCK ./job",
        flock: exits(0, ""),
        lockctl: exits(141, ""),
    },
    Script {
        name: "The hard limit on open files is below 20",
        job: "",
        caller: "ulimit -n 19; $LOCK echo ran",
        flock: exits(0, "ran\n"),
        lockctl: exits(71, "").with_stderr("lockctl: cannot open"),
    },
];

/// The processes of one run, which are those in its directory. They are killed when this is dropped.
struct Run {
    locks: Locks,
    program: String,
}

impl Run {
    fn shell(&self, line: &str) -> Command {
        reset_ignored_signals();
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(self.locks.path("")).stdin(Stdio::null()).process_group(0);
        // The environment is as minimal as under cron.
        shell.env_clear().envs([("PATH", "/usr/bin:/bin"), ("LOCK_URL", self.locks.url())]);
        shell.envs([("LOCK", format!("{} lock", self.program)), ("TRY", format!("{} -n lock", self.program))]);
        shell
    }

    fn processes(&self) -> Vec<(Pid, String)> {
        let directory = self.locks.path("").canonicalize().unwrap();
        let process = |entry: fs::DirEntry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            if fs::read_link(entry.path().join("cwd")).ok()? != directory {
                return None;
            }
            Some((pid, fs::read_to_string(entry.path().join("comm")).ok()?.trim_end().to_owned()))
        };
        fs::read_dir("/proc").unwrap().filter_map(|entry| process(entry.ok()?)).collect()
    }

    /// Returns the names of the processes, once they are `expected` or the time is up.
    async fn survivors(&self, expected: &str) -> String {
        let clock = Clock::system();
        let deadline = clock.now() + TEST_TIMEOUT;
        loop {
            let names = BTreeSet::from_iter(self.processes().into_iter().map(|(_, name)| name));
            let names = Vec::from_iter(names).join(" ");
            if names == expected || clock.now() > deadline {
                return names;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn check(program: &str, script: &Script, expected: Outcome<'_>) {
        let run = Self { locks: Locks::new(), program: program.to_owned() };
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| run.locks.path(name));
        // The shell writes the job: a file that this process has open cannot be executed by a concurrent child.
        let mut caller = run.shell(&format!("printf '%s\\n' \"$JOB\" >job; chmod +x job; {}", script.caller));
        caller.env("JOB", script.job).stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());
        let status = within(TEST_TIMEOUT, caller.status()).await.unwrap();
        let survivors = run.survivors(expected.survivors).await;
        let [stdout, stderr] = [stdout, stderr].map(|path| fs::read_to_string(path).unwrap());
        let is_expected = !expected.stderr.is_empty() && stderr.starts_with(expected.stderr);
        let found = Outcome {
            status: status.code().unwrap_or_else(|| 128 + status.signal().unwrap()),
            stdout: &stdout,
            stderr: if is_expected { expected.stderr } else { &stderr },
            survivors: &survivors,
            is_held: !run.shell("$TRY true").output().await.unwrap().status.success(),
        };
        assert_eq!(found, expected, "{}, under {program}", script.name);
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        for (pid, _) in self.processes() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

async fn check_all(scripts: &[Script]) {
    let lockctl = format!("{} run", env!("CARGO_BIN_EXE_lockctl"));
    join_all(scripts.iter().map(async |script| {
        Run::check("flock", script, script.flock).await;
        Run::check(&lockctl, script, script.lockctl).await;
    }))
    .await;
}

#[tokio::test]
async fn ordinary_scripts_behave_as_under_flock() {
    check_all(SAME).await;
}

#[tokio::test]
async fn every_difference_from_flock_is_in_the_manual() {
    check_all(DIFFERENT).await;
    let manual = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/lockctl.md")).unwrap();
    let (_, from_section) = manual.split_once("### Differences from flock").unwrap();
    let (section, _) = from_section.split_once("\n#").unwrap();
    let rows = section.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next()).skip(2);
    // The module `flock` tests "A writer waits".
    let tested = DIFFERENT.iter().map(|script| script.name).chain(["A writer waits"]);
    assert_eq!(BTreeSet::from_iter(rows), BTreeSet::from_iter(tested));
}
