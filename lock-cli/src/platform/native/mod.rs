//! Processes on Linux. Orphans become children of this process, so every descendant can be found in `/proc`.

mod procfs;

use std::io;
use std::path::PathBuf;

use lock_core::Finding;
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustix::process::{Pid, WaitId, WaitIdOptions, getpid, set_child_subreaper, waitid};

pub(crate) use self::procfs::{candidates, read_process, signal_process};
use crate::exit::Failure;
use crate::process::{Process, SignalMask};

/// Whether a descendant can still be found after the exit of its parent, and raises SIGCHLD here when it exits.
pub(crate) const ADOPTS_ORPHANS: bool = true;

pub(crate) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// Checks that this machine can supervise a command.
pub(crate) fn check() -> Result<(), Failure> {
    procfs::check_proc().map_err(|error| Failure::system("cannot use /proc", &error))
}

/// Returns what `lockctl doctor` reports about this machine.
pub(crate) async fn diagnose() -> Vec<Finding> {
    Vec::new()
}

pub(crate) fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Renames this process. `pkill -9 lockctl` must not hit the watchdog too, or nothing would terminate the command.
pub(crate) fn name_watchdog() -> io::Result<()> {
    Ok(rustix::thread::set_name(c"lock-watchdog")?)
}

/// Returns the signals that this process ignores.
pub(crate) fn ignored_signals() -> io::Result<SignalMask> {
    Ok(read_process(getpid().as_raw_pid())?.ok_or(io::ErrorKind::NotFound)?.ignored)
}

pub(crate) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

/// Registers the process group of the command, which has just been started.
pub(crate) fn track(_group: Pid) {}

/// Returns the process groups that are known without a scan, as children of `_root`. Adoption makes them unnecessary.
pub(crate) fn tracked_groups(_root: Pid) -> Vec<Process> {
    Vec::new()
}

/// Returns whether `group` is still the command's. Otherwise the kernel may have reused its ID.
pub(crate) fn group_exists(group: Pid) -> bool {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::Pgid(Some(group)), peek), Err(Errno::CHILD))
}

/// Like [`group_exists`], for the parent of a `watchdog` that is alive.
pub(crate) fn group_exists_below(watchdog: Pid, group: Pid) -> bool {
    matches!(read_process(group.as_raw_pid()), Ok(Some(leader)) if leader.parent == watchdog.as_raw_pid())
}
