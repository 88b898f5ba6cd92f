//! The limit on open files. If the limit is low, lockctl raises it for itself. The command still gets the limit that
//! lockctl inherited.
use std::io;
use std::os::fd::AsFd;
use std::sync::LazyLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::exit::{Failure, Status};

/// The usual soft limit, which is enough for every backend.
const WANTED: u64 = 1024;

/// How many descriptors the async runtime opens. They are checked in advance, since the runtime panics on some failures
/// to open one.
pub(crate) const FOR_RUNTIME: usize = 6;

/// How many descriptors `lockctl run` opens with file locks. If fewer were available, it would retry the acquisition
/// forever.
pub(crate) const FOR_RUN: usize = 19;

static INHERITED: LazyLock<u64> = LazyLock::new(soft_limit);

/// Returns the soft limit before [`reserve`].
pub(crate) fn inherited_limit() -> u64 {
    *INHERITED
}

/// Raises a low soft limit, and checks that `count` more files can be open.
pub(crate) fn reserve(count: usize) -> Result<(), Failure> {
    if inherited_limit() < WANTED {
        set_soft_limit(WANTED);
    }
    let input = io::stdin();
    let opened: io::Result<Vec<_>> = (0..count).map(|_| input.as_fd().try_clone_to_owned()).collect();
    opened.map(drop).map_err(|error| {
        let message = format!("cannot open {count} files: {error}; raise the limit of {} (ulimit -n)", soft_limit());
        Failure::new(Status::SYSTEM, message)
    })
}

/// Runs `spawn` under the soft limit `limit`, so that the new process inherits it.
pub(crate) fn with_limit<T>(limit: u64, spawn: impl FnOnce() -> T) -> T {
    let own = soft_limit();
    if own == limit {
        return spawn();
    }
    set_soft_limit(limit);
    let spawned = spawn();
    set_soft_limit(own);
    spawned
}

fn soft_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Sets the soft limit, but not above the hard one.
fn set_soft_limit(limit: u64) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = Some(limit.min(maximum.unwrap_or(u64::MAX)));
    // Ignore an error. If a sandbox refuses this call, both lockctl and its command keep the inherited limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}
