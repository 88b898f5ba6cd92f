//! The command's process group.
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

/// Returns whether this process has a child in `group`, such as the command or one of its orphans.
pub(super) fn has_child_in(group: Pid) -> bool {
    let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::Pgid(Some(group)), peek), Err(Errno::CHILD))
}

/// Sends a signal to `group` if this process has a child in it, and returns whether it has. Otherwise the kernel may
/// have reused the group's ID.
pub(super) fn signal_group(group: Pid, signal: Signal) -> bool {
    let has_child = has_child_in(group);
    if has_child {
        // This fails if all members belong to another user.
        let _ = kill_process_group(group, signal);
    }
    has_child
}
