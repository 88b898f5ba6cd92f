//! The duty of process 1 in a container.
use std::{io, process};

use rustix::process::{WaitOptions, waitpid};
use tokio::signal::unix::{SignalKind, signal};

use crate::watchdog::descendants::zombie_children;

pub(crate) fn is_init() -> bool {
    process::id() == 1
}

/// Starts a task that reaps every child except `watchdog`, whose handle needs its status. Process 1 inherits orphans
/// from outside of the command's tree, such as those of an exec probe.
pub(crate) fn reap_orphans(watchdog: u32) -> io::Result<()> {
    let mut exits = signal(SignalKind::child())?;
    tokio::spawn(async move {
        loop {
            for zombie in zombie_children().filter(|zombie| zombie.as_raw_pid().cast_unsigned() != watchdog) {
                // This fails only if it has been reaped in the meantime.
                let _ = waitpid(Some(zombie), WaitOptions::NOHANG);
            }
            if exits.recv().await.is_none() {
                return;
            }
        }
    });
    Ok(())
}
