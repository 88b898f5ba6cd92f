use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use lock_core::{Attempt, Claim, Clock, ErrorKind, Extension, FencingToken, LockName, Release, Result};

use crate::call_order;
use crate::config::FileConfig;
use crate::error::on_rights;
use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::{self as life, Subject};
use crate::protocol::{self, Ask};
use crate::storage::directory_name::directory_name;
use crate::storage::layout;
use crate::storage::lock_directory::LockDirectory;
use crate::storage::root::Root;
use crate::storage::temporaries::Temporaries;

/// How often a process looks for files that killed processes have left behind, in seconds.
const SWEEP: u64 = 15 * 60;

/// A process looks for the first time after one in this many tokens. Otherwise each of many short-lived processes would
/// look.
const FIRST_SWEEP: u64 = 16;

/// The locks of one directory, by system calls, which may block.
#[derive(Debug)]
pub(crate) struct Locks {
    pub(crate) config: FileConfig,
    /// Writes do not rely on this check. It keeps reads from reporting the locks of another layout as free.
    is_layout_checked: AtomicBool,
    /// When the temporary files were last looked through, in seconds since the boot.
    swept: AtomicU64,
}

impl Locks {
    pub(crate) fn new(config: FileConfig) -> Self {
        Self { config, is_layout_checked: AtomicBool::new(false), swept: AtomicU64::new(0) }
    }

    /// Does something. If it fails for want of rights, adds what to do about it.
    pub(crate) fn run<T>(&self, calls: impl FnOnce(&Self) -> Result<T>) -> Result<T> {
        if !self.is_layout_checked.load(Ordering::Relaxed) {
            layout::check(self.config.directory())?;
            self.is_layout_checked.store(true, Ordering::Relaxed);
        }
        calls(self).map_err(|error| on_rights(&self.config, error))
    }

    pub(crate) fn acquire(&self, claim: &Claim) -> Result<Attempt> {
        let root = Root::open_or_create(&self.config)?;
        let directory = LockDirectory::open_or_create(&root, &claim.name)?;
        let answer = with_ask(claim, |ask| at_once(protocol::acquire(&directory, ask)));
        let may_hold = match &answer {
            Ok(attempt) => matches!(attempt, Attempt::Granted(_)),
            Err(error) => error.kind() == ErrorKind::Unavailable,
        };
        if !may_hold {
            life::end(Subject::Grant(claim.owner).within(self.config.directory()));
        }
        answer
    }

    pub(crate) fn extend(&self, claim: &Claim) -> Result<Extension> {
        self.in_directory(&claim.name, Extension::Lost, |directory| {
            with_ask(claim, |ask| at_once(protocol::extend(directory, ask)))
        })
    }

    pub(crate) fn release(&self, claim: &Claim) -> Result<Release> {
        let released = self.in_directory(&claim.name, Release::NotHeld, |directory| {
            at_once(protocol::release(directory, claim, ClockId::here()?))
        })?;
        // Even if its record is gone.
        life::end(Subject::Grant(claim.owner).within(self.config.directory()));
        // Now, since nobody waits for this claim any more. If files can't be removed, on a full disk for example, that
        // does not concern this lock.
        let _ = self.sweep(claim.token);
        // An extension that was left behind may have noticed the release, and have ended the grant first.
        Ok(if call_order::take_ended(claim.owner) { Release::Released } else { released })
    }

    pub(crate) fn force_release(&self, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.in_directory(name, Release::NotHeld, |directory| {
            at_once(protocol::force_release(directory, name, only, ClockId::here()?))
        })
    }

    /// Does something in the directory of a lock, or gives `otherwise` where there is none.
    pub(crate) fn in_directory<T>(
        &self,
        name: &LockName,
        otherwise: T,
        act: impl FnOnce(&LockDirectory<'_>) -> Result<T>,
    ) -> Result<T> {
        let Some(root) = Root::open(&self.config)? else { return Ok(otherwise) };
        match LockDirectory::open(&root, directory_name(name))? {
            Some(directory) => act(&directory),
            None => Ok(otherwise),
        }
    }

    fn sweep(&self, released: Option<FencingToken>) -> Result<()> {
        let now = Clock::system().now().since_boot().as_secs().max(1);
        let last = self.swept.load(Ordering::Relaxed);
        let is_first = || released.is_none_or(|token| token.as_u64() % FIRST_SWEEP == 1);
        if (if last == 0 { is_first() } else { now - last > SWEEP })
            && self.swept.compare_exchange(last, now, Ordering::Relaxed, Ordering::Relaxed).is_ok()
            && let Some(root) = Root::open(&self.config)?
        {
            Temporaries::open(&root)?.sweep();
            Temporaries::of_waiters(&root)?.sweep();
        }
        Ok(())
    }
}

fn with_ask<T>(claim: &Claim, call: impl FnOnce(&Ask<'_>) -> Result<T>) -> Result<T> {
    let (released, ended) = (|| call_order::is_released(claim.owner), || call_order::note_ended(claim.owner));
    call(&Ask { claim, clock_id: ClockId::here()?, released: &released, ended: &ended })
}

/// Runs steps that never wait, since they are system calls.
pub(crate) fn at_once<T>(steps: impl Future<Output = T>) -> T {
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
        // Nothing of this record has reached the disk.
        fs::write(directory.path().join("a/0000000000000002"), "").unwrap();
        let here = ClockId::here().unwrap();
        let earlier = ClockId { boot: "earlier".to_owned(), ..here.clone() };
        let elsewhere = ClockId { host: "elsewhere".to_owned(), ..earlier.clone() };
        let synced = |clock_id| {
            let synced = Record::free(&first.name, Generation(1), Generation(2), clock_id);
            fs::write(directory.path().join("a/.synced"), synced.to_text()).unwrap();
        };
        synced(here);
        assert_eq!(locks.acquire(&claim()).unwrap_err().kind(), ErrorKind::Denied);
        // A host that is known only by another name counts as this one on a local file system.
        synced(&elsewhere);
        let is_local = Root::open(&locks.config).unwrap().unwrap().file_system.is_local;
        assert_eq!(locks.inspect(&first.name).unwrap().is_none(), is_local);
        synced(&earlier);
        // A record in a newer format is not torn, and may be held.
        fs::write(directory.path().join("a/0000000000000002"), "lock-file 2\n").unwrap();
        assert_eq!(locks.acquire(&claim()).unwrap_err().kind(), ErrorKind::Denied);
        fs::write(directory.path().join("a/0000000000000002"), "").unwrap();
        assert_eq!(locks.inspect(&first.name).unwrap(), None);
        // All tokens that could have been given out before the crash are skipped.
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
        let mut cover = Record::parse(&fs::read(&path).unwrap()).unwrap();
        cover.clock_id.boot = "earlier".to_owned();
        fs::write(&path, cover.to_text()).unwrap();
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
        // As when the extension is under way, and its future is dropped for the release.
        call_order::mark_released(claim.owner);
        claim.ttl *= 2;
        assert_eq!(locks.extend(&claim).unwrap(), Extension::Lost);
        assert_eq!(locks.inspect(&claim.name).unwrap(), None);
        assert_eq!(locks.release(&claim).unwrap(), Release::Released);
        assert_eq!(locks.release(&claim).unwrap(), Release::NotHeld);
    }
}
