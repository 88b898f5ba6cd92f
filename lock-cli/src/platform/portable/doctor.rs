//! The checks that `lockctl doctor` adds on macOS. They run lockctl in a temporary directory, to test whether the
//! assumptions of the portable implementation hold on the user's machine.
use std::error::Error;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use lock_core::{Backend, Finding, LockName, OwnerId};
use lock_file::{FileBackend, FileConfig};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::ps;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a trial waits before it checks that a lock is still held.
const OBSERVATION: Duration = Duration::from_millis(200);

const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');

pub(crate) async fn diagnose() -> Vec<Finding> {
    let note = Finding::note(
        "lockctl",
        "lockctl is experimental on macOS",
        "a process that has left the command's process group and lost its parent can keep running without the lock, \
         and so can the command after pkill -9 lockctl",
    );
    let listing = match ps::list() {
        Ok(_) => Finding::good("processes", "/bin/ps lists the processes"),
        Err(error) => Finding::warning(
            "processes",
            format!("cannot use /bin/ps: {error}"),
            "lockctl run terminates only the command's process group",
            "run lockctl outside of the sandbox that blocks ps",
        ),
    };
    let trials = tokio::join!(
        trial("leftovers", "a lock stays held while the command's process group runs", leftovers),
        trial("watchdog", "the command is terminated when lockctl is killed", watchdog),
        trial("liveness", "a file lock is freed when its last process exits, and no earlier", liveness),
        trial("signals", "signals are forwarded, and ignored ones stay ignored", signals),
    );
    [note, listing].into_iter().chain(<[Finding; 4]>::from(trials)).collect()
}

async fn trial(check: &'static str, expected: &str, run: impl AsyncFnOnce(&Path) -> Outcome) -> Finding {
    let directory = env::temp_dir().join(format!("lockctl-doctor-{}", OwnerId::random()));
    let outcome = timeout(TIMEOUT, run(&directory)).await.unwrap_or_else(|_| Err("the test timed out".into()));
    let _ = fs::remove_dir_all(directory);
    match outcome {
        Ok(()) => Finding::good(check, expected),
        Err(error) => Finding::warning(
            check,
            format!("cannot confirm that {expected}: {error}"),
            "lockctl run and file locks may not keep their guarantees on this machine",
            "check that TMPDIR is a writable local directory; otherwise report this output as a bug",
        ),
    }
}

async fn leftovers(directory: &Path) -> Outcome {
    let mut run = Run::start(directory, "read -r _ <&1 & echo $PPID").await?;
    run.check_held_until_input_ends().await
}

async fn watchdog(directory: &Path) -> Outcome {
    let mut run = Run::start(directory, "trap '' TERM; read -r _ <&1 & echo $PPID; wait").await?;
    run.signal(Signal::KILL)?;
    run.wait_for_exit_and_release().await
}

async fn liveness(directory: &Path) -> Outcome {
    let mut run = Run::start(directory, "echo $PPID; read -r _ <&1").await?;
    // Stop lockctl first, so that neither lockctl nor its watchdog can react to the death of the other.
    run.signal(Signal::STOP)?;
    kill_process(run.watchdog, Signal::KILL)?;
    run.signal(Signal::KILL)?;
    run.check_held_until_input_ends().await
}

async fn signals(directory: &Path) -> Outcome {
    let script = "kill -s HUP $$; read -r _ <&1 & trap 'echo received' USR2; echo $PPID; wait";
    let mut run = Run::start(directory, script).await?;
    run.signal(Signal::USR2)?;
    while run.line().await?.ok_or("the command did not receive SIGUSR2")? != "received" {}
    run.socket.shutdown().await?;
    run.wait_for_exit_and_release().await
}

/// A `lockctl run` that was started with SIGHUP ignored.
///
/// Its script prints the watchdog's process ID, and reads from the socket that is the script's standard output.
/// Dropping this value closes the socket, so the script exits then at the latest.
struct Run {
    lockctl: KillOnDrop,
    watchdog: Pid,
    socket: BufReader<UnixStream>,
    backend: FileBackend,
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Run {
    async fn start(directory: &Path, script: &str) -> Outcome<Self> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let url = format!("file:{}", percent_encode(directory.as_os_str().as_bytes(), IN_PATH));
        let lockctl = Command::new("/bin/sh")
            .args(["-c", r#"trap '' HUP; exec "$0" "$@" 2>&1"#])
            .arg(env::current_exe()?)
            .args(["run", "-q", "--url", &url, "--linger", "1m", "Trial", "/bin/sh", "-c", script])
            .env_remove(lock_config::unstable::env::CONFIG)
            .stdin(Stdio::null())
            .stdout(OwnedFd::from(theirs))
            .process_group(0)
            .spawn()
            .map(KillOnDrop)?;
        let mut socket = BufReader::new(UnixStream::from_std(ours)?);
        let line = (&mut socket).lines().next_line().await?.ok_or("the command exited early")?;
        // The first line is the watchdog's process ID. If it is anything else, the line itself becomes the error.
        let watchdog = line.parse().ok().filter(|id| *id > 1).and_then(Pid::from_raw).ok_or(line)?;
        Ok(Self { lockctl, watchdog, socket, backend: FileBackend::new(FileConfig::new(directory)) })
    }

    async fn line(&mut self) -> Outcome<Option<String>> {
        Ok((&mut self.socket).lines().next_line().await?)
    }

    fn signal(&self, signal: Signal) -> Outcome {
        Ok(kill_process(Pid::from_child(&self.lockctl.0), signal)?)
    }

    async fn is_held(&self, name: &str) -> Outcome<bool> {
        Ok(self.backend.inspect(&LockName::new(name)?).await?.is_some())
    }

    async fn check_held_until_input_ends(&mut self) -> Outcome {
        sleep(OBSERVATION).await;
        if !self.is_held("Trial").await? {
            return Err("the lock was free while its process ran".into());
        }
        if self.is_held("trial").await? {
            return Err("names that differ in case share a lock".into());
        }
        self.socket.shutdown().await?;
        self.wait_for_exit_and_release().await
    }

    /// Waits until all processes have exited, and the lock is free.
    async fn wait_for_exit_and_release(&mut self) -> Outcome {
        while self.line().await?.is_some() {}
        while self.is_held("Trial").await? {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }
}
