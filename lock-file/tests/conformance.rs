//! The file backend passes the whole suite, except for the cases that need a FIFO queue or tickets.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use lock_conformance::{Entry, Need, Service, Suite, cases};
use lock_core::{Clock, LockName};
use lock_file::{FileBackend, FileConfig};

// lock-matrix requires Linux, and this also runs on macOS.
fn main() -> ExitCode {
    let is_missing = |need: &Need| match need {
        Need::Fifo | Need::Detach => true,
        // The portable code polls.
        Need::PushedLoss | Need::PushedWakeup => cfg!(any(target_os = "macos", fencelock_portable)),
        _ => false,
    };
    Suite::starting("file", start)
        .with_processes(|address| FileBackend::new(FileConfig::new(address)))
        .with_expected_skips(cases().filter(|case| case.needs().iter().any(is_missing)).map(|case| case.name()))
        .with_version(Suite::VERSION)
        .run()
}

/// Returns a service in a new directory, whose hooks read and edit the records directly.
fn start() -> io::Result<Service> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().to_owned();
    let evict_path = path.clone();
    let read_path = path.clone();
    let service = Service::new(move || FileBackend::new(FileConfig::new(directory.path())))
        .with_address(path.to_str().expect("a temporary directory has a readable path"))
        .with_evict(move |name| {
            let result = mark_free(&evict_path, &name);
            async move { result.expect("the record can be changed") }
        })
        .with_look(move |name| {
            let entry = read_entry(&read_path, &name);
            async move { entry.expect("the record can be read").into_iter().collect() }
        });
    Ok(service)
}

/// Marks the lock as free in its record.
fn mark_free(locks: &Path, name: &LockName) -> io::Result<()> {
    let Some((path, record)) = highest_record(locks, name)? else { return Ok(()) };
    let digit = record.find(HELD).expect("a record says whether it is held") + HELD.len();
    File::options().write(true).open(path)?.write_all_at(b"0", digit as u64)
}

/// Reads the lock's record, and returns its entry if it is held.
fn read_entry(locks: &Path, name: &LockName) -> io::Result<Option<Entry>> {
    let Some((_, record)) = highest_record(locks, name)? else { return Ok(None) };
    let value = |key: &str| record.lines().find_map(|line| line.strip_prefix(key));
    if value(HELD.trim_start()) != Some("1") {
        return Ok(None);
    }
    let deadline = match value("life ").and_then(|life| life.split_once(' ')) {
        Some((file, slot)) => deadline(locks, file, slot.parse().expect("a slot is a number"))?,
        // The group lease of readers has no life file.
        None => Some(Duration::from_nanos(value("deadline-ns ").unwrap().parse().unwrap())),
    };
    let remaining = deadline.and_then(|deadline| deadline.checked_sub(Clock::system().now().since_boot()));
    Ok(remaining.map(|remaining| Entry::new().with_remaining(remaining)))
}

/// Reads a grant's deadline: the offset of the locked byte in its slot of 2^41 bytes, in milliseconds.
#[cfg(not(any(target_os = "macos", fencelock_portable)))]
fn deadline(locks: &Path, life: &str, slot: i64) -> io::Result<Option<Duration>> {
    use std::os::unix::fs::OpenOptionsExt;

    use nix::fcntl::{FcntlArg, fcntl};
    use nix::libc;

    let file = match File::options().read(true).custom_flags(libc::O_NONBLOCK).open(locks.join(".tmp").join(life)) {
        Ok(file) => file,
        // The process is gone.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let first = slot << 41;
    let mut lock = libc::flock {
        l_type: i16::try_from(libc::F_RDLCK).unwrap(),
        l_whence: i16::try_from(libc::SEEK_SET).unwrap(),
        l_start: first,
        l_len: 1 << 41,
        l_pid: 0,
    };
    fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock))?;
    let is_locked = i32::from(lock.l_type) != libc::F_UNLCK;
    if !is_locked {
        return Ok(None);
    }
    Ok(Some(Duration::from_millis((lock.l_start - first).try_into().unwrap())))
}

/// Reads a grant's deadline from its cell in the life file.
#[cfg(any(target_os = "macos", fencelock_portable))]
fn deadline(locks: &Path, life: &str, slot: u32) -> io::Result<Option<Duration>> {
    let file = match File::open(locks.join(".portable").join(life)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    const CELLS: u32 = 4096;
    const CELL_BYTES: u64 = 16;
    let mut cell = [0; size_of::<u32>() + size_of::<u64>()];
    file.read_exact_at(&mut cell, u64::from(slot % CELLS) * CELL_BYTES)?;
    let (stored_slot, millis) = cell.split_at(size_of::<u32>());
    let is_held = file.try_lock_shared().is_err() && stored_slot == slot.to_be_bytes();
    if !is_held {
        return Ok(None);
    }
    Ok(Some(Duration::from_millis(u64::from_be_bytes(millis.try_into().unwrap()))))
}

const HELD: &str = "\nheld ";

/// Returns the path and the text of a lock's highest record.
fn highest_record(locks: &Path, name: &LockName) -> io::Result<Option<(PathBuf, String)>> {
    // The names of the suite need no other escape.
    let directory = locks.join(name.as_str().replace('/', "%2F"));
    loop {
        let records = match fs::read_dir(&directory) {
            Ok(records) => records,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let paths = records.map(|record| record.map(|record| record.path())).collect::<io::Result<Vec<_>>>()?;
        let Some(highest) = paths.into_iter().max() else { return Ok(None) };
        match fs::read_to_string(&highest) {
            Ok(record) => return Ok(Some((highest, record))),
            // A higher one has been written meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
}
