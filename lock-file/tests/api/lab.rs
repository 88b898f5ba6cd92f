//! A new directory, and a clock that the test sets.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_core::{Attempt, Claim, Clock, Grant, LockName, Result};
use lock_file::{FileBackend, FileConfig};
use tempfile::TempDir;

/// Long enough that only a jump of the clock ends a grant.
pub(crate) const TTL: Duration = Duration::from_secs(3600);

pub(crate) struct Lab {
    pub(crate) directory: TempDir,
    pub(crate) clock: Clock,
}

impl Lab {
    pub(crate) fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), clock: Clock::system() }
    }

    pub(crate) fn backend(&self) -> FileBackend {
        FileBackend::new(FileConfig::new(self.directory.path()).with_clock(self.clock.clone()))
    }

    pub(crate) fn path(&self, inside: &str) -> PathBuf {
        self.directory.path().join(inside)
    }

    /// The only record of a lock.
    pub(crate) fn record(&self, directory: &str) -> PathBuf {
        let mut records = files(&self.path(directory));
        records.retain(|path| !path.ends_with(".synced"));
        assert_eq!(records.len(), 1, "{records:?}");
        records[0].clone()
    }
}

pub(crate) const IS_PORTABLE: bool = cfg!(any(target_os = "macos", fencelock_portable));

/// The directory with the life files.
pub(crate) const TEMPORARIES: &str = if IS_PORTABLE { ".portable" } else { ".tmp" };

pub(crate) fn files(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

pub(crate) fn name(name: &str) -> LockName {
    LockName::new(name).unwrap()
}

pub(crate) fn claim(lock_name: &str) -> Claim {
    Claim::new(name(lock_name), TTL)
}

/// Returns a copy of `claim` with another TTL.
pub(crate) fn for_ttl(claim: &Claim, ttl: Duration) -> Claim {
    let mut claim = claim.clone();
    claim.ttl = ttl;
    claim
}

pub(crate) fn granted(attempt: Result<Attempt>) -> Grant {
    match attempt {
        Ok(Attempt::Granted(grant)) => grant,
        other => panic!("not granted: {other:?}"),
    }
}

pub(crate) fn is_contended(attempt: &Result<Attempt>) -> bool {
    matches!(attempt, Ok(Attempt::Contended(_)))
}
