use std::fs::{self, File};
use std::path::{Path, PathBuf};

use lock_core::internal::PerProcess;
use lock_core::{Clock, LockName, Result};
use nix::fcntl::OFlag;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::platform::is_in_use;
use crate::storage::directory_name::directory_name;
use crate::storage::temporaries::{SECONDS, Temporaries};

/// How many claims of this process stand in queues at once. Each takes two open files. The others watch their lock's
/// directory.
static PLACES: PerProcess<Semaphore> = PerProcess::new(|_| Semaphore::new(64));

/// Permits one more waiter to keep pipes open, unless this process has too many.
pub(crate) fn reserve_files() -> Option<SemaphorePermit<'static>> {
    PLACES.get().try_acquire().ok()
}

/// The place of a claim among all that wait for the same lock, in whatever process.
///
/// Only the first in the queue watches the lock; everybody else watches the one before. So a lock that comes free wakes
/// up the next two and not a crowd. This promises no order: whoever asks when the lock is free gets it.
///
/// A place is a pipe that its process has open, so that the next one is told when the place is gone, whatever happens.
#[derive(Debug)]
pub(crate) struct QueuePlace {
    /// The lock's directory and the time, in a fixed length, so that the places in one queue sort by their names.
    name: String,
    path: PathBuf,
    _end: File,
    _permit: SemaphorePermit<'static>,
}

impl QueuePlace {
    /// The last place in the queue for a lock; `None` when this process has enough of them.
    pub(crate) fn last(pipes: &Temporaries<'_>, lock: &LockName) -> Result<Option<Self>> {
        let Some(permit) = reserve_files() else { return Ok(None) };
        let now = Clock::system().now().since_boot();
        let (seconds, nanos) = (now.as_secs(), now.subsec_nanos());
        let name = format!("{}.{seconds:0SECONDS$}{nanos:09}{:08x}", directory_name(lock), fastrand::u32(..));
        let (path, end) = pipes.create_in_use(&name, OFlag::O_CLOEXEC)?;
        Ok(Some(Self { name, path, _end: end, _permit: permit }))
    }

    /// The end of the place before this one; `None` for the first in the queue.
    pub(crate) fn before(&self, pipes: &Temporaries<'_>) -> Result<Option<File>> {
        let queue = self.name.rfind('.').map_or("", |end| &self.name[..=end]);
        let mut before = pipes.names()?;
        before.retain(|name| name.len() == self.name.len() && name.starts_with(queue) && *name < self.name);
        before.sort_unstable();
        while let Some(name) = before.pop() {
            match pipes.other_end(&name) {
                Some(pipe) if is_in_use(&pipe) => return Ok(Some(pipe)),
                // Its process was killed. In a shared directory only its owner can remove it.
                Some(_) => pipes.remove(&name),
                None => {}
            }
        }
        Ok(None)
    }
}

/// Leaves the queue. Nobody waits for that, since it may take long on a disk that hangs.
impl Drop for QueuePlace {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let remove = |path: &Path| drop(fs::remove_file(path));
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(move || remove(&path))),
            Err(_) => remove(&path),
        }
    }
}
