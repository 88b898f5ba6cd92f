//! Reaps orphans if lockctl is process 1 of a container.
use std::{io, process};

use rustix::process::{Pid, Signal, WaitOptions, getpid, waitpid};
use tokio::signal::unix::{SignalKind, signal};

use crate::platform::candidates;
use crate::signals::unblock;

pub(crate) fn is_init() -> bool {
    process::id() == 1
}

/// Starts a task that reaps every child except `watchdog`, whose exit status the `Watchdog` handle needs.
///
/// The task is necessary because process 1 also inherits orphans from outside of the command's tree, such as those of a
/// container's exec probe.
pub(super) fn reap_orphans(watchdog: Pid) -> io::Result<()> {
    unblock([Signal::CHILD])?;
    let mut exits = signal(SignalKind::child())?;
    tokio::spawn(async move {
        loop {
            reap_zombies_except(watchdog);
            if exits.recv().await.is_none() {
                return;
            }
        }
    });
    Ok(())
}

fn reap_zombies_except(watchdog: Pid) {
    for process in candidates(getpid()).unwrap_or_default() {
        if process.is_zombie
            && let Some(zombie) = Pid::from_raw(process.id)
            && zombie != watchdog
        {
            // This fails if the zombie is another process's child, or has been reaped in the meantime.
            let _ = waitpid(Some(zombie), WaitOptions::NOHANG);
        }
    }
}
