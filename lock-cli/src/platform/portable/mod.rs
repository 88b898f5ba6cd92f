//! Processes on macOS, which has no `/proc` and reparents orphans to launchd. `native` documents the interface.
//!
//! Since this process cannot adopt orphans, it tracks the command's [process groups](groups). The kernel reports
//! whether a group exists, so no [process listing](ps) is needed if the command leaves nothing behind.

mod doctor;
mod groups;
mod ps;
mod system_programs;

use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use std::{env, io, thread};

use lock_core::internal::lock;
use nix::unistd::{self, getpgid, getsid};
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustix::process::{Pid, Signal, getpid, kill_process, kill_process_group, test_kill_process_group};

pub(crate) use self::doctor::diagnose;
use self::groups::Groups;
pub(crate) use self::system_programs::ignored_signals;
use crate::exit::Failure;
use crate::process::Process;

pub(crate) const ADOPTS_ORPHANS: bool = false;

/// No flag is needed to suppress SIGPIPE, since Rust programs ignore that signal.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::empty();

/// How often groups that have ended are forgotten. A machine needs much longer to cycle through all process IDs and
/// reuse one.
const FORGET_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the command's groups, and forgets those that have ended.
fn groups() -> MutexGuard<'static, Groups> {
    static GROUPS: Mutex<Groups> = Mutex::new(Groups::new());
    let mut groups = lock(&GROUPS);
    // Only ESRCH means that a group has ended. EPERM means that its members belong to another user or, on macOS, that
    // they are zombies.
    groups.retain(|id| Pid::from_raw(id).is_some_and(|group| test_kill_process_group(group) != Err(Errno::SRCH)));
    groups
}

pub(crate) fn check() -> Result<(), Failure> {
    Ok(())
}

pub(crate) fn own_program() -> io::Result<PathBuf> {
    env::current_exe()
}

pub(crate) fn name_watchdog() -> io::Result<()> {
    Ok(())
}

pub(crate) fn adopt_orphans() -> io::Result<()> {
    Ok(())
}

pub(crate) fn track(group: Pid) {
    groups().insert(group.as_raw_pid(), getsid(None).map_or(0, unistd::Pid::as_raw));
    // A group that has ended must be forgotten before the kernel reuses its ID. Each call of `groups` does that, so
    // call it periodically.
    let _ = thread::Builder::new().spawn(|| {
        loop {
            thread::park_timeout(FORGET_INTERVAL);
            drop(groups());
        }
    });
}

pub(crate) fn tracked_groups(root: Pid) -> Vec<Process> {
    groups().members(None, root.as_raw_pid())
}

pub(crate) fn group_exists(group: Pid) -> bool {
    groups().contains(group.as_raw_pid())
}

pub(crate) fn group_exists_below(_watchdog: Pid, group: Pid) -> bool {
    group_exists(group)
}

/// Reads only the IDs of a process and of its parent, group and session. For any process but this one, the parent's ID
/// comes from `ps`, and is 0 if `ps` fails.
pub(crate) fn read_process(id: i32) -> io::Result<Option<Process>> {
    let pid = Some(unistd::Pid::from_raw(id));
    if id < 1 {
        return Ok(None);
    }
    let (Ok(group), Ok(session)) = (getpgid(pid), getsid(pid)) else { return Ok(None) };
    let parent = if id == getpid().as_raw_pid() {
        parent_id().cast_signed()
    } else {
        ps::list().unwrap_or_default().iter().find(|process| process.id == id).map_or(0, |process| process.parent)
    };
    Ok(Some(Process { id, parent, group: group.as_raw(), session: session.as_raw(), ..Process::default() }))
}

/// Returns the command's processes, each represented as a child of `root`, as if `root` had adopted them.
pub(crate) fn candidates(root: Pid) -> io::Result<Vec<Process>> {
    let listing = ps::list().ok();
    let session_of = |id: i32| getsid(Some(unistd::Pid::from_raw(id))).ok().map(unistd::Pid::as_raw);
    let mut groups = groups();
    groups.trace(listing.as_deref().unwrap_or_default(), session_of);
    Ok(groups.members(listing, root.as_raw_pid()))
}

pub(crate) fn signal_process(process: &Process, signal: Signal) -> bool {
    let Some(id) = Pid::from_raw(process.id.abs()) else { return false };
    if process.id > 0 {
        // Check the group first: if the ID has been reused since the listing, the new process is in another group.
        let group = getpgid(Some(unistd::Pid::from_raw(process.id)));
        return group.is_ok_and(|group| group.as_raw() == process.group) && kill_process(id, signal).is_ok();
    }
    let is_sent = group_exists(id) && kill_process_group(id, signal).is_ok();
    // On macOS, a process that is being forked can miss the signal. So the group is marked as killed only when sending
    // fails because no live member is left. Until then, the caller repeats the signal.
    let must_repeat = is_sent && cfg!(target_os = "macos");
    if signal == Signal::KILL && !must_repeat {
        groups().mark_killed(id.as_raw_pid());
    }
    is_sent
}
