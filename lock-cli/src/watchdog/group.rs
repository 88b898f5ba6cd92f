//! Sends signals to the command's process group.
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::Semaphore;

use crate::platform::{ADOPTS_ORPHANS, group_exists};
use crate::watchdog::descendants::Descendants;

/// Sends a signal to `group` if the group still belongs to the command. Returns whether the group does.
pub(super) fn signal_group(group: Pid, signal: Signal) -> bool {
    let exists = group_exists(group);
    if exists {
        // This fails if all members belong to another user.
        let _ = kill_process_group(group, signal);
    }
    exists
}

/// Forwards a signal to `group`.
///
/// The signal may end a parent process, and a platform that does not adopt orphans could then no longer find that
/// parent's descendants. On such a platform, this scans for descendants before it sends the signal.
pub(super) fn forward(group: Pid, signal: Signal) {
    // Limits the concurrent scans during a flood of signals. A signal that gets no permit is sent without a scan.
    static SCANS: Semaphore = Semaphore::const_new(4);
    let needs_scan = !ADOPTS_ORPHANS && !matches!(signal, Signal::TSTP | Signal::CONT);
    let permit = if needs_scan { SCANS.try_acquire().ok() } else { None };
    let Some(permit) = permit else {
        signal_group(group, signal);
        return;
    };
    tokio::spawn(async move {
        let _ = Descendants::ALL.list().await;
        drop(permit);
        signal_group(group, signal);
    });
}
