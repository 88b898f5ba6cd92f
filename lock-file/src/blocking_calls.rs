//! The blocking implementation of the backend's operations: opens the directories, and runs the protocol on them.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use lock_core::{Attempt, Claim, Clock, ErrorKind, Extension, FencingToken, LockName, Release, Result};

use crate::call_order;
use crate::config::FileConfig;
use crate::error::with_permission_advice;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{self, Subject};
use crate::protocol::{self, Request};
use crate::storage::directory_name::directory_name;
use crate::storage::layout;
use crate::storage::lock_directory::LockDirectory;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;

/// The seconds between two sweeps for files that killed processes have left behind.
const SWEEP_INTERVAL_SECS: u64 = 15 * 60;

/// A process runs its first sweep only when it releases a token whose remainder modulo this number is 1, or a claim
/// that has no token. Otherwise every short-lived process would sweep.
const TOKENS_PER_FIRST_SWEEP: u64 = 16;

/// The value of [`Locks::swept_at`] before the first sweep.
const NEVER_SWEPT: u64 = 0;

/// The locks in one root directory. All operations may block.
#[derive(Debug)]
pub(crate) struct Locks {
    pub(crate) config: FileConfig,
    /// Whether the root directory has passed `layout::check`. Without that check, a read could report a lock as free
    /// although a client with the other layout holds it. Writes do not rely on the check.
    is_layout_checked: AtomicBool,
    /// The time of the last sweep, in seconds since boot.
    swept_at: AtomicU64,
}

impl Locks {
    pub(crate) fn new(config: FileConfig) -> Self {
        Self { config, is_layout_checked: AtomicBool::new(false), swept_at: AtomicU64::new(NEVER_SWEPT) }
    }

    /// Checks the directory's layout on first use, and then runs `calls`. Adds a remedy to any permission error that
    /// they return.
    pub(crate) fn run<T>(&self, calls: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        if !self.is_layout_checked.load(Ordering::Relaxed) {
            layout::check(self.config.directory())?;
            self.is_layout_checked.store(true, Ordering::Relaxed);
        }
        calls(self).map_err(|error| with_permission_advice(&self.config, error))
    }

    pub(crate) fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let root = Root::open_or_create(&self.config)?;
        if claim.is_health_check() {
            root.check_creation()?;
        }
        let directory = LockDirectory::open_or_create(&root, &claim.name)?;
        let result = with_request(claim, |request| run_steps(protocol::acquire(&directory, request)));
        // After an `Unavailable` error, the claim may hold the lock, so its deadline has to stay published.
        let may_hold = match &result {
            Ok(attempt) => matches!(attempt, Attempt::Granted(_)),
            Err(error) => error.kind() == ErrorKind::Unavailable,
        };
        if !may_hold {
            life_file::remove_deadline(Subject::Grant(claim.owner).within(self.config.directory()));
        }
        result
    }

    pub(crate) fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.in_directory(&claim.name, Extension::Lost, |directory| {
            with_request(claim, |request| run_steps(protocol::extend(directory, request)))
        })
    }

    pub(crate) fn release(&self, claim: &Claim) -> Result<Release> {
        let released = self.in_directory(&claim.name, Release::NotHeld, |directory| {
            run_steps(protocol::release(directory, claim, ClockId::here()?))
        })?;
        // Remove the deadline even if the record no longer exists.
        life_file::remove_deadline(Subject::Grant(claim.owner).within(self.config.directory()));
        // Sweep only now that the lock is released, so that no waiter is delayed. A failed sweep, for example on a full
        // disk, does not affect this lock, so its error is ignored.
        let _ = self.sweep_if_due(claim.token);
        // An extension whose future was dropped may have noticed this release, and ended the grant on its behalf. That
        // counts as a successful release.
        let was_ended_earlier = call_order::take_grant_ended(claim.owner);
        Ok(if was_ended_earlier { Release::Released } else { released })
    }

    pub(crate) fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.in_directory(name, Release::NotHeld, |directory| {
            run_steps(protocol::force_release(directory, name, only, ClockId::here()?))
        })
    }

    /// Runs `operation` in the directory of a lock, or returns `if_missing` if that directory does not exist.
    pub(crate) fn in_directory<T>(
        &self,
        name: &LockName,
        if_missing: T,
        operation: impl FnOnce(&LockDirectory<'_>) -> Result<T>,
    ) -> Result<T> {
        let Some(root) = Root::open(&self.config)? else { return Ok(if_missing) };
        match LockDirectory::open(&root, directory_name(name))? {
            Some(directory) => operation(&directory),
            None => Ok(if_missing),
        }
    }

    /// Removes the files that killed processes have left behind, if a sweep is due.
    fn sweep_if_due(&self, released_token: Option<FencingToken>) -> Result<()> {
        let now = Clock::system().now().since_boot().as_secs().max(NEVER_SWEPT + 1);
        let last = self.swept_at.load(Ordering::Relaxed);
        let is_due = if last == NEVER_SWEPT {
            released_token.is_none_or(|token| token.as_u64() % TOKENS_PER_FIRST_SWEEP == 1)
        } else {
            now - last > SWEEP_INTERVAL_SECS
        };
        if !is_due {
            return Ok(());
        }

        // If several threads find the sweep due, only one runs it.
        let has_won = self.swept_at.compare_exchange(last, now, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if has_won && let Some(root) = Root::open(&self.config)? {
            Temporaries::open(&root)?.sweep();
            Temporaries::open_for_waiters(&root)?.sweep();
        }
        Ok(())
    }
}

fn with_request<T>(claim: &Claim, call: impl FnOnce(&Request<'_>) -> Result<T>) -> Result<T> {
    call(&Request {
        claim,
        clock_id: ClockId::here()?,
        is_released: &|| call_order::is_released(claim.owner),
        on_grant_ended: &|| call_order::set_grant_ended(claim.owner),
    })
}

/// Runs protocol steps on a real directory. There the steps block instead of yielding, so a single poll completes the
/// future.
pub(crate) fn run_steps<T>(steps: impl Future<Output = T>) -> T {
    match pin!(steps).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("no step on disk waits"),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;
    use crate::protocol::generation::Generation;
    use crate::protocol::record::Record;

    #[test]
    fn what_a_crash_has_torn_is_free_and_no_token_comes_again() {
        let directory = tempfile::tempdir().unwrap();
        let locks = Locks::new(FileConfig::new(directory.path()));
        let claim = || Claim::new(LockName::new("a").unwrap(), Duration::from_secs(60));
        let token = |attempt| if let Attempt::Granted(grant) = attempt { grant.token.as_u64() } else { 0 };
        let first = claim();
        assert_eq!(token(locks.acquire(&first).unwrap()), 1);
        locks.release(&first).unwrap();
        assert_eq!(token(locks.acquire(&claim()).unwrap()), 2);
        // Simulate a crash before any of this record was written to disk.
        fs::write(directory.path().join("a/0000000000000002"), "").unwrap();
        let here = ClockId::here().unwrap();
        let earlier = ClockId { boot: "earlier".to_owned(), ..here.clone() };
        let elsewhere = ClockId { host: "elsewhere".to_owned(), ..earlier.clone() };
        let write_synced_record = |clock_id| {
            let synced = Record::free(&first.name, Generation(1), Generation(2), clock_id);
            fs::write(directory.path().join("a/.synced"), synced.to_text()).unwrap();
        };
        write_synced_record(here);
        assert_eq!(locks.acquire(&claim()).unwrap_err().kind(), ErrorKind::Denied);
        // On a local file system, a different host name counts as this machine under an earlier name.
        write_synced_record(&elsewhere);
        let is_local = Root::open(&locks.config).unwrap().unwrap().file_system.is_local;
        assert_eq!(locks.inspect(&first.name).unwrap().is_none(), is_local);
        write_synced_record(&earlier);
        // A record in a newer format is not torn, and may be held.
        fs::write(directory.path().join("a/0000000000000002"), "lock-file 2\n").unwrap();
        assert_eq!(locks.acquire(&claim()).unwrap_err().kind(), ErrorKind::Denied);
        fs::write(directory.path().join("a/0000000000000002"), "").unwrap();
        assert_eq!(locks.inspect(&first.name).unwrap(), None);
        // All tokens that could have been issued before the crash are skipped.
        assert_eq!(token(locks.acquire(&claim()).unwrap()), 1003);
        assert_eq!(token(locks.acquire(&claim()).unwrap()), 0);
    }

    #[test]
    fn readers_of_an_earlier_boot_are_free_even_if_a_crash_has_torn_their_entries() {
        let directory = tempfile::tempdir().unwrap();
        let locks = Locks::new(FileConfig::new(directory.path()));
        let mut claim = Claim::new(LockName::new("a").unwrap(), Duration::from_secs(60));
        claim.mode = lock_core::Mode::Shared;
        locks.acquire(&claim).unwrap();
        let entry = fs::read_dir(directory.path().join("a/.claims")).unwrap().next().unwrap().unwrap().path();
        fs::write(&entry, "").unwrap();
        let path = directory.path().join("a/0000000000000001");
        let mut lease = Record::parse(&fs::read(&path).unwrap()).unwrap();
        lease.clock_id.boot = "earlier".to_owned();
        fs::write(&path, lease.to_text()).unwrap();
        assert!(matches!(locks.acquire(&claim).unwrap(), Attempt::Granted(grant) if grant.token.as_u64() == 1002));
        assert_eq!(locks.release(&claim).unwrap(), Release::Released);
        assert!(!entry.exists());
    }

    #[test]
    fn a_release_says_released_even_if_an_extension_ended_the_grant_before() {
        let directory = tempfile::tempdir().unwrap();
        let locks = Locks::new(FileConfig::new(directory.path()));
        let mut claim = Claim::new(LockName::new("a").unwrap(), Duration::from_secs(60));
        assert!(matches!(locks.acquire(&claim).unwrap(), Attempt::Granted(_)));
        // Simulate an extension that is still running when its future is dropped for the release.
        call_order::mark_released(claim.owner);
        claim.ttl *= 2;
        assert_eq!(locks.extend(&claim).unwrap(), Extension::Lost);
        assert_eq!(locks.inspect(&claim.name).unwrap(), None);
        assert_eq!(locks.release(&claim).unwrap(), Release::Released);
        assert_eq!(locks.release(&claim).unwrap(), Release::NotHeld);
    }
}
