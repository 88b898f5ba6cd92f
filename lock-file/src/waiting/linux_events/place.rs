//! The pipes with which waiters show their places in a queue.
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use lock_core::internal::PerProcess;
use lock_core::{LockName, Result};
use nix::fcntl::OFlag;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::platform::is_in_use;
use crate::storage::directory_name::directory_name;
use crate::storage::root::Root;
use crate::storage::temporaries::{SECONDS_DIGITS, Temporaries, WAITERS};

/// Limits how many claims of this process are queued concurrently, since each needs three open files. Further claims
/// watch their lock's directory instead.
static PLACES: PerProcess<Semaphore> = PerProcess::new(|_| Semaphore::new(64));

const RANDOM_DIGITS: usize = 8;

/// The length of a place's name after the dot: seconds, nanoseconds and a random number.
const ORDER_DIGITS: usize = SECONDS_DIGITS + 9 + RANDOM_DIGITS;

/// Returns a permit for one more waiter to keep pipes open, or `None` if this process already has too many such
/// waiters.
pub(crate) fn reserve_files() -> Option<SemaphorePermit<'static>> {
    PLACES.get().try_acquire().ok()
}

/// A claim's place among the waiters for one lock, across all processes.
///
/// A place is a pipe that its process keeps open, so the next waiter is notified even if that process is killed.
#[derive(Debug)]
pub(crate) struct QueuePlace {
    /// `<lock directory>.<time><random>`. The numbers have a fixed width, so the names of one queue sort by time.
    pub(super) name: String,
    path: PathBuf,
    pipe: File,
    _permit: SemaphorePermit<'static>,
}

impl QueuePlace {
    /// Joins the end of a lock's queue. Returns `None` if this process has too many queued claims.
    pub(super) fn join(root: &Root<'_>, lock: &LockName) -> Result<Option<Self>> {
        let Some(permit) = reserve_files() else { return Ok(None) };
        let pipes = Temporaries::open_for_waiters(root)?;
        let now = pipes.now_outside_time_namespaces().since_boot();
        let seconds = now.as_secs();
        let nanos = now.subsec_nanos();
        let name = format!(
            "{}.{seconds:0SECONDS_DIGITS$}{nanos:09}{:0RANDOM_DIGITS$x}",
            directory_name(lock),
            fastrand::u32(..)
        );
        let pipe = pipes.create_in_use(&name, OFlag::O_CLOEXEC)?;
        Ok(Some(Self { path: pipes.path_of(&name), name, pipe, _permit: permit }))
    }

    /// Creates the place's pipe again, after another waiter has removed it.
    pub(super) fn restore(&mut self, root: &Root<'_>) -> Result<()> {
        self.pipe = Temporaries::open_for_waiters(root)?.create_in_use(&self.name, OFlag::O_CLOEXEC)?;
        Ok(())
    }
}

/// The places ahead of one claim, including those of waiters that have exited.
pub(super) struct WaitersAhead<'a> {
    pipes: Temporaries<'a>,
    /// The nearest is last.
    names: Vec<String>,
    /// Whether the claim has a place, but another waiter has removed its pipe.
    pub(super) is_own_removed: bool,
}

impl<'a> WaitersAhead<'a> {
    /// Lists the places before the one named `own`, or all places of the lock if that is `None`. Returns `None` if no
    /// claim has ever waited in this root.
    pub(super) fn list(root: &'a Root<'a>, lock: &LockName, own: Option<&str>) -> Result<Option<Self>> {
        if !root.path().join(WAITERS).exists() {
            return Ok(None);
        }
        let pipes = Temporaries::open_for_waiters(root)?;
        let prefix = format!("{}.", directory_name(lock));
        let mut names = pipes.names()?;
        names.retain(|name| name.len() == prefix.len() + ORDER_DIGITS && name.starts_with(&prefix));
        let is_own_removed = own.is_some_and(|own| !names.iter().any(|name| name == own));
        names.retain(|name| own.is_none_or(|own| name.as_str() < own));
        names.sort_unstable();
        Ok(Some(Self { pipes, names, is_own_removed }))
    }

    /// Opens the pipes of the live waiters, starting with the nearest.
    pub(super) fn live_pipes(&self) -> impl Iterator<Item = File> {
        self.names.iter().rev().filter_map(|name| {
            let pipe = self.pipes.open_for_probe(name)?;
            if is_in_use(&pipe) {
                return Some(pipe);
            }
            // No process has the pipe open, so its waiter is gone.
            self.pipes.remove(name);
            None
        })
    }

    /// Removes the places. In a shared directory, that succeeds only for those of this user.
    pub(super) fn remove_all(&self) {
        self.names.iter().for_each(|name| self.pipes.remove(name));
    }
}

/// Leaves the queue. The pipe is unlinked in the background, since a stalled disk could block the caller.
impl Drop for QueuePlace {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let remove = |path: &Path| {
            let _ = fs::remove_file(path);
        };
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(move || remove(&path))),
            Err(_) => remove(&path),
        }
    }
}
