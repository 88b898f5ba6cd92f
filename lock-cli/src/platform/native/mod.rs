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

/// Whether this process adopts orphaned descendants. An adopted process can still be found after its parent has exited,
/// and its own exit sends SIGCHLD to this process.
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

/// Renames this process, so that `pkill -9 lockctl` does not also kill the watchdog. Otherwise no process would be left
/// to terminate the command.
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

/// Returns the command's process groups that are known without a scan, each represented as a child of `_root`. On Linux
/// there are none: orphans are adopted, so groups need no tracking.
pub(crate) fn tracked_groups(_root: Pid) -> Vec<Process> {
    Vec::new()
}

/// Returns whether `group` still belongs to the command. If it does not, the kernel may have reused its ID.
pub(crate) fn group_exists(group: Pid) -> bool {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::Pgid(Some(group)), peek), Err(Errno::CHILD))
}

/// Like [`group_exists`], but called by lockctl while its `watchdog` is alive and is the command's parent.
pub(crate) fn group_exists_below(watchdog: Pid, group: Pid) -> bool {
    matches!(read_process(group.as_raw_pid()), Ok(Some(leader)) if leader.parent == watchdog.as_raw_pid())
}
