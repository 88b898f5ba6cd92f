//! Readers in other processes, of other users, and on a full disk.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Extension, LockName, Mode, Release, Watching};
use lock_file::FileBackend;
use tokio::time::timeout;

use super::users::OtherUser;
use super::{LONG_TTL, Worker, backend, for_ttl, on_small_disk, runtime};

fn claim(mode: Mode) -> Claim {
    let mut claim = Claim::new(LockName::new("a/b").unwrap(), LONG_TTL);
    claim.mode = mode;
    claim.may_queue = true;
    claim
}

/// Sends one request, and updates the claim as the core does.
async fn is_granted(backend: &FileBackend, claim: &mut Claim) -> bool {
    match claim.try_acquire_on(backend).await.unwrap() {
        Attempt::Granted(grant) => {
            claim.token = Some(grant.token);
            claim.place = None;
        }
        Attempt::Contended(contention) => {
            claim.token = None;
            claim.place = contention.place;
        }
    }
    claim.token.is_some()
}

/// Runs a command for each line of its input, and prints the result.
pub(crate) async fn run_commands(directory: &Path) {
    let backend = backend(directory);
    let mut reader = claim(Mode::Shared);
    for line in io::stdin().lines() {
        match line.unwrap().split_once(' ').unwrap() {
            ("acquire", "shared") => println!("{}", is_granted(&backend, &mut reader).await),
            ("acquire", _) => println!("{}", is_granted(&backend, &mut claim(Mode::Exclusive)).await),
            ("extend", _) => {
                reader.ttl *= 2;
                println!("{}", backend.extend(&reader).await.unwrap() != Extension::Lost);
            }
            (_, token) => {
                let release = backend.force_release(&reader.name, token.parse().ok()).await.unwrap();
                println!("{}", release == Release::Released);
            }
        }
    }
}

fn succeeds(worker: &mut Worker, command: &str) -> bool {
    writeln!(worker.child.stdin.as_mut().unwrap(), "{command}").unwrap();
    worker.line().parse().unwrap()
}

/// Checks that the watch of `waiter` returns when the last of `workers` is killed, and that it is then granted.
async fn is_granted_after_killing(backend: &FileBackend, mut waiter: Claim, workers: Vec<Worker>) {
    assert!(!is_granted(backend, &mut waiter).await);
    let watched = waiter.clone();
    let mut watch = pin!(backend.watch(&watched, Watching::Turn));
    for worker in workers {
        assert!(timeout(Duration::from_millis(100), &mut watch).await.is_err());
        drop(worker);
    }
    timeout(Duration::from_secs(60), watch).await.unwrap();
    assert!(is_granted(backend, &mut waiter).await);
}

pub(crate) fn a_killed_reader_frees_its_share_immediately() {
    let directory = tempfile::tempdir().unwrap();
    let mut readers = Vec::from_iter((0..3).map(|_| Worker::new("read", directory.path())));
    for reader in &mut readers {
        assert!(succeeds(reader, "acquire shared"));
    }
    readers.swap(0, 1);
    runtime().block_on(is_granted_after_killing(&backend(directory.path()), claim(Mode::Exclusive), readers));
    assert_eq!(fs::read_dir(directory.path().join("locks/a%2Fb/.claims")).unwrap().count(), 0);
}

pub(crate) fn a_killed_writer_stops_blocking_readers() {
    let directory = tempfile::tempdir().unwrap();
    let mut reader = Worker::new("read", directory.path());
    let mut writer = Worker::new("read", directory.path());
    assert!(succeeds(&mut reader, "acquire shared"));
    assert!(!succeeds(&mut writer, "acquire exclusive"));
    runtime().block_on(is_granted_after_killing(&backend(directory.path()), claim(Mode::Shared), vec![writer]));
}

pub(crate) fn two_users_share_and_force_release_a_lock() {
    let directory = tempfile::tempdir().unwrap();
    let other = OtherUser::new(&directory);
    fs::create_dir(directory.path().join("locks")).unwrap();
    fs::set_permissions(directory.path().join("locks"), fs::Permissions::from_mode(0o1777)).unwrap();
    let backend = backend(directory.path());
    runtime().block_on(async {
        // This user creates the directories, so the other cannot remove its files.
        let mut own = claim(Mode::Shared);
        assert!(is_granted(&backend, &mut own).await);
        let mut worker = other.start("read", directory.path());
        assert!(succeeds(&mut worker, "acquire shared") && succeeds(&mut worker, "extend it"));
        assert_eq!(backend.extend(&for_ttl(&own, LONG_TTL * 4)).await.unwrap(), Extension::extended(LONG_TTL * 4));
        assert_eq!(backend.holders(&own.name).await.unwrap().len(), 2);

        assert!(succeeds(&mut worker, &format!("force-release {}", own.token.unwrap())));
        assert_eq!(backend.extend(&own).await.unwrap(), Extension::Lost);
        assert!(succeeds(&mut worker, "extend it"));

        let mut writer = claim(Mode::Exclusive);
        assert!(!is_granted(&backend, &mut writer).await);
        assert!(!succeeds(&mut other.start("read", directory.path()), "acquire shared"));
        is_granted_after_killing(&backend, writer, vec![worker]).await;
    });
}

/// Fills the disk while two readers hold the lock.
pub(crate) async fn fill(directory: &Path) {
    let backend = backend(directory);
    let mut one = claim(Mode::Shared);
    let mut other = claim(Mode::Shared);
    assert!(is_granted(&backend, &mut one).await && is_granted(&backend, &mut other).await);
    let fill = || {
        let mut full = File::options().create(true).append(true).open(directory.join("full")).unwrap();
        while full.write_all(&[0; 1024]).is_ok() {}
    };
    fill();
    let error = backend.extend(&for_ttl(&one, LONG_TTL * 2)).await.unwrap_err();
    let holders = backend.holders(&one.name).await.unwrap();
    assert!(holders.len() == 2 && holders.iter().all(|holder| holder.remaining.unwrap() < LONG_TTL * 3 / 2));
    assert!(!is_granted(&backend, &mut claim(Mode::Exclusive)).await);

    fs::remove_file(directory.join("full")).unwrap();
    assert_eq!(backend.extend(&for_ttl(&one, LONG_TTL * 2)).await.unwrap(), Extension::extended(LONG_TTL * 2));
    for reader in [&one, &other] {
        fill();
        assert_eq!(backend.release(reader).await.unwrap(), Release::Released);
    }
    assert_eq!(backend.inspect(&one.name).await.unwrap(), None);
    println!("{:?}: {error}", error.kind());
}

pub(crate) fn a_reader_on_a_full_disk_cannot_extend() {
    let error = on_small_disk("fill and read");
    assert!(error.starts_with("Denied: cannot ") && error.ends_with("; free up disk space or quota"), "{error}");
}
