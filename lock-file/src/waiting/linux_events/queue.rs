use std::fs::{self, File};
use std::path::{Path, PathBuf};

use lock_core::internal::PerProcess;
use lock_core::{Clock, LockName, Result};
use nix::fcntl::OFlag;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::platform::is_in_use;
use crate::storage::directory_name::directory_name;
use crate::storage::temporaries::{SECONDS_DIGITS, Temporaries};

/// Limits how many claims of this process are queued concurrently, since each needs two open files. Further claims
/// watch their lock's directory instead.
static PLACES: PerProcess<Semaphore> = PerProcess::new(|_| Semaphore::new(64));

/// Returns a permit for one more waiter to keep pipes open, or `None` if this process already has too many such
/// waiters.
pub(crate) fn reserve_files() -> Option<SemaphorePermit<'static>> {
    PLACES.get().try_acquire().ok()
}

/// A claim's place among the waiters for one lock, across all processes.
///
/// Only the first waiter watches the lock, and each other waiter watches its predecessor. So a release wakes two
/// waiters instead of all. The queue does not guarantee the order of grants: any client that finds the lock free can
/// acquire it.
///
/// A place is a pipe that its process keeps open, so the next waiter is notified even if that process is killed.
#[derive(Debug)]
pub(crate) struct QueuePlace {
    /// `<lock directory>.<time><random>`. The numbers have a fixed width, so the names of one queue sort by time.
    name: String,
    path: PathBuf,
    _pipe: File,
    _permit: SemaphorePermit<'static>,
}

impl QueuePlace {
    /// Joins the end of a lock's queue. Returns `None` if this process has too many queued claims.
    pub(crate) fn join(pipes: &Temporaries<'_>, lock: &LockName) -> Result<Option<Self>> {
        let Some(permit) = reserve_files() else { return Ok(None) };
        let now = Clock::system().now().since_boot();
        let seconds = now.as_secs();
        let nanos = now.subsec_nanos();
        let name = format!("{}.{seconds:0SECONDS_DIGITS$}{nanos:09}{:08x}", directory_name(lock), fastrand::u32(..));
        let pipe = pipes.create_in_use(&name, OFlag::O_CLOEXEC)?;
        Ok(Some(Self { path: pipes.path_of(&name), name, _pipe: pipe, _permit: permit }))
    }

    /// Opens the pipe of the nearest live waiter ahead. Returns `None` if this place is the first in the queue.
    pub(crate) fn predecessor_pipe(&self, pipes: &Temporaries<'_>) -> Result<Option<File>> {
        let queue_prefix = self.name.rfind('.').map_or("", |dot| &self.name[..=dot]);
        let mut ahead = pipes.names()?;
        ahead.retain(|name| name.len() == self.name.len() && name.starts_with(queue_prefix) && *name < self.name);
        ahead.sort_unstable();
        while let Some(name) = ahead.pop() {
            match pipes.open_for_probe(&name) {
                Some(pipe) if is_in_use(&pipe) => return Ok(Some(pipe)),
                // No process has the pipe open, so its waiter is gone. In a shared directory, the removal succeeds only
                // if this user owns the pipe.
                Some(_) => pipes.remove(&name),
                None => {}
            }
        }
        Ok(None)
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
