//! Sends signals to the command's process group.
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::Semaphore;

use crate::platform::{ADOPTS_ORPHANS, group_exists};
use crate::watchdog::descendants::Descendants;

/// Sends a signal to `group` if that is still the command's, and returns whether it is.
pub(super) fn signal_group(group: Pid, signal: Signal) -> bool {
    let exists = group_exists(group);
    if exists {
        // This fails if all members belong to another user.
        let _ = kill_process_group(group, signal);
    }
    exists
}

/// Forwards a signal to `group`. If it could orphan descendants that cannot be found afterwards, they are found first.
pub(super) fn forward(group: Pid, signal: Signal) {
    // A flood of signals must not start a scan for each.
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
