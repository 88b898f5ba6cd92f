//! Several users of one directory.

use std::env;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use lock_core::{Backend, Claim, Extension, LockName};
use lock_file::{FileBackend, FileConfig};
use tempfile::TempDir;

use super::{LONG_TTL, TTL, Worker, acquired, backend, for_ttl, runtime};

/// Starts workers as another user.
pub(crate) struct OtherUser {
    program: PathBuf,
}

impl OtherUser {
    pub(crate) fn new(directory: &TempDir) -> Self {
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        // That user has no permission to read the directory that this program was built in.
        let program = directory.path().join("program");
        fs::copy(env::current_exe().unwrap(), &program).unwrap();
        Self { program }
    }

    pub(crate) fn start(&self, role: &str, directory: &Path) -> Worker {
        const NOBODY: u32 = 65534;
        let mut command = Command::new(&self.program);
        command.uid(NOBODY).gid(NOBODY);
        Worker::with_command(command, role, directory)
    }
}

/// Acquires and releases a lock in a shared directory, and prints the result of the acquire.
pub(crate) async fn share(directory: &Path) {
    let backend = FileBackend::new(FileConfig::new(directory.join("locks")).with_shared(true));
    let claim = Claim::new(LockName::new("a/b").unwrap(), LONG_TTL);
    match backend.try_acquire(&claim).await {
        Ok(attempt) => {
            println!("{attempt:?}");
            backend.release(&claim).await.unwrap();
        }
        Err(error) => println!("{error}"),
    }
}

pub(crate) fn the_error_for_a_shared_directory_lists_every_wrong_permission() {
    // A directory whose permissions only suit its owner, and one that only its owner uses.
    for (mode, shared) in [(0o755, true), (0o700, false)] {
        // The advice must name this directory and no other, whatever its name.
        let directory = tempfile::Builder::new().prefix("it's a ").tempdir().unwrap();
        let other = OtherUser::new(&directory);
        let locks = directory.path().join("locks");
        fs::create_dir(&locks).unwrap();
        fs::set_permissions(&locks, fs::Permissions::from_mode(mode)).unwrap();
        let first = FileBackend::new(FileConfig::new(&locks).with_shared(shared));
        let (claim, _) = runtime().block_on(acquired(&first, LONG_TTL));
        runtime().block_on(first.release(&claim)).unwrap();
        let output = other.start("share", directory.path()).line();
        let (_, remedy) = output.split_once("run once as its owner: ").unwrap_or_else(|| panic!("{output}"));
        assert!(Command::new("sh").args(["-c", remedy]).status().unwrap().success(), "{output}");
        let output = other.start("share", directory.path()).line();
        assert!(output.starts_with("Granted"), "{output}");
        let first = FileBackend::new(FileConfig::new(&locks).with_shared(true));
        let (_, grant) = runtime().block_on(acquired(&first, LONG_TTL));
        assert_eq!(grant.token.as_u64(), 3);
    }
}

pub(crate) fn two_users_of_a_shared_directory_exclude_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let other = OtherUser::new(&directory);
    let locks = directory.path().join("locks");
    fs::create_dir(&locks).unwrap();
    fs::set_permissions(&locks, fs::Permissions::from_mode(0o1777)).unwrap();
    let backend = backend(directory.path());
    let runtime = runtime();
    let mut last = 0;
    for _ in 0..5 {
        let (claim, grant) = runtime.block_on(acquired(&backend, TTL));
        let mut worker = other.start("hold", directory.path());
        assert_eq!(runtime.block_on(backend.extend(&for_ttl(&claim, TTL * 2))).unwrap(), Extension::extended(TTL * 2));
        runtime.block_on(backend.release(&claim)).unwrap();
        let token = worker.line().parse().unwrap();
        assert!(last < grant.token.as_u64() && grant.token.as_u64() < token);
        last = token;
        worker.child.kill().unwrap();
    }
    // Neither can remove the other's records, and each removes its own.
    let records = fs::read_dir(locks.join("a%2Fb")).unwrap().count();
    assert!(records <= 3, "{records}");
}

/// Raises a watermark by one and prints it, and then prints why it cannot be cleared.
pub(crate) async fn raise_and_clear(directory: &Path) {
    let backend = backend(directory);
    let name = LockName::new("a").unwrap();
    let stored = backend.raise_watermark(&name, 0).await.unwrap();
    println!("{}", backend.raise_watermark(&name, stored + 1).await.unwrap());
    println!("{}", backend.clear_watermark(&name).await.unwrap_err());
}

pub(crate) fn two_users_raise_one_watermark() {
    let directory = tempfile::tempdir().unwrap();
    let other = OtherUser::new(&directory);
    let locks = directory.path().join("locks");
    fs::create_dir(&locks).unwrap();
    fs::set_permissions(&locks, fs::Permissions::from_mode(0o1777)).unwrap();
    let backend = backend(directory.path());
    let name = LockName::new("a").unwrap();
    let raise = |to| runtime().block_on(backend.raise_watermark(&name, to)).unwrap();
    for value in [1, 3] {
        assert_eq!(raise(value), value);
        let mut worker = other.start("raise", directory.path());
        assert_eq!(worker.line(), (value + 1).to_string());
        assert!(worker.line().ends_with("reset the watermark as root"));
        assert_eq!(raise(0), value + 1);
    }
    assert_eq!(fs::read_dir(locks.join(".watermarks/a")).unwrap().count(), 2);
}
