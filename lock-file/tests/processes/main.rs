//! The backend between processes that are stopped and killed.
//!
//! The workers are copies of this program: with a role in its environment, it runs that role instead of the tests.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

mod readers;
mod users;

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use libtest_mimic::{Arguments, Completion, Trial};
use lock_core::{Attempt, Backend, BootTime, Claim, Clock, Extension, Grant, LockName, Release, Watching};
use lock_file::{FileBackend, FileConfig};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use users::{
    share, the_error_for_a_shared_directory_lists_every_wrong_permission,
    two_users_of_a_shared_directory_exclude_each_other,
};

const ROLE: &str = "LOCK_FILE_TEST_ROLE";
const DIRECTORY: &str = "LOCK_FILE_TEST_DIRECTORY";

/// Long enough that a loaded machine does not lose a grant between two calls.
const TTL: Duration = Duration::from_secs(2);

/// Long enough that a grant ends only with its holder.
const LONG_TTL: Duration = Duration::from_secs(3600);

/// What a test needs from its machine.
#[derive(Clone, Copy)]
struct Requirement {
    is_met: bool,
    skip_reason: &'static str,
}

fn main() {
    if let Ok(role) = env::var(ROLE) {
        let directory = PathBuf::from(env::var_os(DIRECTORY).unwrap());
        return runtime().block_on(async {
            match role.as_str() {
                "count" => count(&directory).await,
                "cycle" => cycle(&directory).await,
                "hold" => hold(&directory).await,
                "share" => share(&directory).await,
                "raise" => users::raise_and_clear(&directory).await,
                "leave" => leave(&directory).await,
                "fill" => fill(&directory).await,
                "read" => readers::run_commands(&directory).await,
                "fill and read" => readers::fill(&directory).await,
                role => panic!("no role {role:?}"),
            }
        });
    }
    let trial = |name: &str, test: fn()| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let trial_if = |requirement: Requirement, name: &str, test: fn()| {
        Trial::ignorable_test(name, move || {
            if !requirement.is_met && env::var_os("CI").is_none() {
                return Ok(Completion::ignored_with(requirement.skip_reason));
            }
            test();
            Ok(Completion::Completed)
        })
    };
    let as_root = Requirement { is_met: geteuid().is_root(), skip_reason: "only root can become another user" };
    let can_mount = Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|status| status.success());
    let with_mount = Requirement { is_met: can_mount, skip_reason: "unshare -rm is not allowed here" };
    let trials = vec![
        trial("no_update_is_lost_between_processes", no_update_is_lost_between_processes),
        trial(
            "whatever_a_process_was_killed_at_the_lock_can_be_had_at_once",
            whatever_a_process_was_killed_at_the_lock_can_be_had_at_once,
        ),
        trial_if(
            as_root,
            "two_users_of_a_shared_directory_exclude_each_other",
            two_users_of_a_shared_directory_exclude_each_other,
        ),
        trial_if(as_root, "two_users_raise_one_watermark", users::two_users_raise_one_watermark),
        trial_if(
            as_root,
            "the_error_for_a_shared_directory_lists_every_wrong_permission",
            the_error_for_a_shared_directory_lists_every_wrong_permission,
        ),
        trial("a_program_that_ends_leaves_no_lock_behind", a_program_that_ends_leaves_no_lock_behind),
        trial_if(with_mount, "a_held_lock_outlives_a_full_disk", a_held_lock_outlives_a_full_disk),
        trial("a_holder_that_was_stopped_too_long_has_lost", a_holder_that_was_stopped_too_long_has_lost),
        trial("a_killed_reader_frees_its_share_immediately", readers::a_killed_reader_frees_its_share_immediately),
        trial("a_killed_writer_stops_blocking_readers", readers::a_killed_writer_stops_blocking_readers),
        trial_if(
            as_root,
            "two_users_share_and_force_release_a_lock",
            readers::two_users_share_and_force_release_a_lock,
        ),
        trial_if(with_mount, "a_reader_on_a_full_disk_cannot_extend", readers::a_reader_on_a_full_disk_cannot_extend),
    ];
    libtest_mimic::run(&Arguments::from_args(), trials).exit();
}

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

fn backend(directory: &Path) -> FileBackend {
    let locks = directory.join("locks");
    // A test that shares the directory with other users has already created it.
    let shared = fs::metadata(&locks).is_ok_and(|found| found.permissions().mode() & 0o022 != 0);
    FileBackend::new(FileConfig::new(locks).with_shared(shared))
}

fn for_ttl(claim: &Claim, ttl: Duration) -> Claim {
    let mut claim = claim.clone();
    claim.ttl = ttl;
    claim
}

/// Retries until the lock is granted, as a client does: after a notification, or when the current grant expires.
async fn acquired(backend: &FileBackend, ttl: Duration) -> (Claim, Grant) {
    let claim = Claim::new(LockName::new("a/b").unwrap(), ttl);
    loop {
        match backend.try_acquire(&claim).await.unwrap() {
            Attempt::Granted(grant) => return (claim, grant),
            Attempt::Contended(contention) => {
                let retry_after = contention.retry_after.unwrap_or_default().min(ttl / 4);
                let _ = tokio::time::timeout(retry_after, backend.watch(&claim, Watching::Turn)).await;
            }
        }
    }
}

/// A process that runs one role. It is killed on drop, even if the test fails.
struct Worker {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Worker {
    fn new(role: &str, directory: &Path) -> Self {
        Self::with_command(Command::new(env::current_exe().unwrap()), role, directory)
    }

    fn with_command(mut command: Command, role: &str, directory: &Path) -> Self {
        command.env(ROLE, role).env(DIRECTORY, directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { child, stdout }
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id().try_into().unwrap()), signal).unwrap();
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn send_newline(&mut self) {
        self.child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const COUNTS: u64 = 40;

/// Repeatedly increments a counter under the lock, with a delay between the read and the write.
async fn count(directory: &Path) {
    let backend = backend(directory);
    let counter = directory.join("counter");
    let tokens = directory.join("tokens");
    for _ in 0..COUNTS {
        let (claim, grant) = acquired(&backend, TTL).await;
        let number: u64 = fs::read_to_string(&counter).unwrap().parse().unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        let mut log = OpenOptions::new().append(true).open(&tokens).unwrap();
        writeln!(log, "{}", grant.token).unwrap();
        fs::write(&counter, (number + 1).to_string()).unwrap();
        backend.release(&claim).await.unwrap();
    }
}

fn no_update_is_lost_between_processes() {
    const PROCESSES: u64 = 4;
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("counter"), "0").unwrap();
    fs::write(directory.path().join("tokens"), "").unwrap();
    let workers: Vec<_> = (0..PROCESSES).map(|_| Worker::new("count", directory.path())).collect();
    for mut worker in workers {
        assert!(worker.child.wait().unwrap().success());
    }
    assert_eq!(fs::read_to_string(directory.path().join("counter")).unwrap(), (PROCESSES * COUNTS).to_string());
    let tokens = tokens(&directory);
    assert_eq!(tokens.len() as u64, PROCESSES * COUNTS);
    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
}

fn tokens(directory: &TempDir) -> Vec<u64> {
    let text = fs::read_to_string(directory.path().join("tokens")).unwrap();
    text.lines().map(|line| line.parse().unwrap()).collect()
}

/// Acquires, extends and releases the lock as fast as it can.
async fn cycle(directory: &Path) {
    let backend = backend(directory);
    println!("begins");
    loop {
        let (claim, grant) = acquired(&backend, LONG_TTL).await;
        println!("{}", grant.token);
        backend.extend(&for_ttl(&claim, LONG_TTL * 2)).await.unwrap();
        backend.release(&claim).await.unwrap();
    }
}

fn whatever_a_process_was_killed_at_the_lock_can_be_had_at_once() {
    const KILLS: usize = 8;
    let runtime = runtime();
    let clock = Clock::system();
    // Several directories are needed to also kill a process while it creates one.
    for _ in 0..5 {
        let directory = tempfile::tempdir().unwrap();
        let backend = backend(directory.path());
        let mut last = 0;
        for _ in 0..KILLS {
            let mut worker = Worker::new("cycle", directory.path());
            assert_eq!(worker.line(), "begins");
            runtime.block_on(async { tokio::time::sleep(Duration::from_micros(fastrand::u64(0..20_000))).await });
            worker.signal(Signal::SIGKILL);
            let killed = clock.now();
            worker.child.wait().unwrap();
            let (claim, grant) = runtime.block_on(acquired(&backend, LONG_TTL));
            assert_within(&clock, killed, Duration::ZERO);
            let mut tokens = vec![last];
            tokens.extend(worker.stdout.by_ref().lines().map(|line| line.unwrap().parse::<u64>().unwrap()));
            tokens.push(grant.token.as_u64());
            assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
            last = grant.token.as_u64();
            runtime.block_on(backend.release(&claim)).unwrap();
        }
        let temporaries = if cfg!(fencelock_portable) { "locks/.portable" } else { "locks/.tmp" };
        let left_behind = fs::read_dir(directory.path().join(temporaries)).unwrap().count();
        // A record without a name, and a life file that no record mentions. One more belongs to this process.
        assert!(left_behind <= 2 * KILLS + 1, "{left_behind}");
    }
}

/// Allows one more TTL than `limit`, for a busy machine.
fn assert_within(clock: &Clock, since: BootTime, limit: Duration) {
    let took = clock.now().since(since);
    assert!(took <= limit + TTL, "it took {took:?}");
}

/// Acquires the lock and prints its token. After each line of input, it tries to extend and release the lock.
async fn hold(directory: &Path) {
    let backend = backend(directory);
    let (claim, grant) = acquired(&backend, TTL).await;
    println!("{}", grant.token);
    loop {
        std::io::stdin().read_line(&mut String::new()).unwrap();
        println!("{:?}", backend.extend(&claim).await.unwrap());
        println!("{:?}", backend.release(&claim).await.unwrap());
    }
}

fn a_holder_that_was_stopped_too_long_has_lost() {
    let directory = tempfile::tempdir().unwrap();
    let backend = backend(directory.path());
    let clock = Clock::system();
    let mut worker = Worker::new("hold", directory.path());
    let token: u64 = worker.line().parse().unwrap();
    worker.signal(Signal::SIGSTOP);
    let stopped = clock.now();
    let (claim, grant) = runtime().block_on(acquired(&backend, TTL));
    assert_within(&clock, stopped, TTL);
    assert!(grant.token.as_u64() > token);
    worker.signal(Signal::SIGCONT);
    worker.send_newline();
    assert_eq!(worker.line(), "Lost");
    assert_eq!(worker.line(), "NotHeld");
    let extension = runtime().block_on(backend.extend(&for_ttl(&claim, TTL * 4)));
    assert_eq!(extension.unwrap(), Extension::extended(TTL * 4));
}

/// Acquires a lock, and exits without releasing it.
async fn leave(directory: &Path) {
    let backend = backend(directory);
    let (_, grant) = acquired(&backend, LONG_TTL).await;
    println!("{}", grant.token);
}

fn a_program_that_ends_leaves_no_lock_behind() {
    let directory = tempfile::tempdir().unwrap();
    for token in 1..=3 {
        let mut worker = Worker::new("leave", directory.path());
        assert_eq!(worker.line(), token.to_string());
        assert!(worker.child.wait().unwrap().success());
    }
}

/// Fills the disk while it holds a lock.
async fn fill(directory: &Path) {
    let backend = backend(directory);
    let (held, _) = acquired(&backend, TTL).await;
    let mut full = File::create(directory.join("full")).unwrap();
    while full.write_all(&[0; 1024]).is_ok() {}
    for round in 2..5 {
        assert_eq!(backend.extend(&for_ttl(&held, TTL * round)).await.unwrap(), Extension::extended(TTL * round));
    }
    let error = backend.try_acquire(&Claim::new(LockName::new("b").unwrap(), TTL)).await.unwrap_err();
    assert_eq!(backend.release(&held).await.unwrap(), Release::Released);
    println!("{:?}: {error}", error.kind());
}

/// Returns the first line that a process prints, in a role on a small file system.
fn on_small_disk(role: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-c", r#"mount -t tmpfs -o size=256k none "$0" && exec "$1""#]);
    command.arg(directory.path()).arg(env::current_exe().unwrap());
    Worker::with_command(command, role, directory.path()).line()
}

fn a_held_lock_outlives_a_full_disk() {
    let output = on_small_disk("fill");
    assert!(output.starts_with("Denied: cannot ") && output.ends_with("; free up disk space or quota"), "{output}");
}
