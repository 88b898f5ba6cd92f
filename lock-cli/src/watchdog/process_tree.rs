//! The command and its descendants, as the watchdog reaps them.
use std::io;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, wait};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::sleep;

use crate::platform::{ADOPTS_ORPHANS, orphans_remain, read_process};
use crate::process::Process;
use crate::watchdog::descendants::{Descendants, POLL};
use crate::watchdog::group::signal_group;
use crate::watchdog::messages::{Ended, FromWatchdog};
use crate::watchdog::socket::Reports;

/// A command and everything that it has started.
#[derive(Debug)]
pub(super) struct ProcessTree {
    /// The ID of the command, and of the process group that it leads.
    group: Pid,
    ended: Option<Ended>,
    /// The one child whose stops are reported to lockctl. It is the command, or one of the command's orphans after the
    /// command has exited.
    representative: Option<Pid>,
    changes: unix::Signal,
    reports: Reports,
}

impl ProcessTree {
    pub(super) fn new(group: Pid, reports: Reports) -> io::Result<Self> {
        Ok(Self {
            group,
            ended: None,
            representative: Some(group),
            changes: unix::signal(SignalKind::child())?,
            reports,
        })
    }

    pub(super) fn group(&self) -> Pid {
        self.group
    }

    /// Returns how the command itself has ended, if it has been reaped.
    pub(super) fn ended(&self) -> Option<Ended> {
        self.ended
    }

    /// Waits until a process may have exited or stopped. Cancel safe.
    pub(super) async fn changed(&mut self) {
        if ADOPTS_ORPHANS || self.ended.is_none() {
            self.changes.recv().await;
            return;
        }
        // Poll instead of waiting for SIGCHLD. On this platform, the exit of an orphan sends no SIGCHLD to this
        // process, whereas each scan causes one when its `ps` exits.
        sleep(POLL).await;
        while orphans_remain() {
            sleep(POLL).await;
        }
    }

    /// Waits for the exit of the command itself. Cancel safe.
    pub(super) async fn command_exit(&mut self) -> Ended {
        loop {
            self.reap();
            match self.ended {
                Some(ended) => return ended,
                None => self.changed().await,
            }
        }
    }

    /// Sends SIGTERM to every process, and waits until all have exited. No process gets the signal twice, because many
    /// programs treat a second SIGTERM as a request to exit immediately.
    pub(super) async fn terminate(&mut self) {
        if !ADOPTS_ORPHANS {
            // Scan first, since this platform cannot find descendants after their parents have exited.
            let _ = Descendants::ALL.list().await;
        }
        let group_exists = signal_group(self.group, Signal::TERM);
        let signalled_group = if group_exists { Some(self.group) } else { None };
        signal_group(self.group, Signal::CONT);
        Descendants::ALL.outside_of(signalled_group).terminate().await;
        while !self.reap() {
            self.changed().await;
        }
    }

    /// Kills the process group immediately, and then the other `descendants`. Returns whether none is left.
    pub(super) async fn kill(&mut self, descendants: Descendants) -> bool {
        descendants.kill_tracked().await;
        signal_group(self.group, Signal::KILL);
        let is_gone = descendants.kill_all(|| self.reap()).await;
        // The command may have exited during the last scan.
        self.reap();
        is_gone
    }

    /// Reaps the children that have exited, and reports a stop. Returns whether there is no descendant any more.
    pub(super) fn reap(&mut self) -> bool {
        loop {
            let (child, status) = match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some(change)) => change,
                other => return matches!(other, Err(Errno::CHILD)) && !orphans_remain(),
            };
            if let Some(signal) = status.stopping_signal().and_then(Signal::from_named_raw) {
                self.report_stop(child, signal);
                continue;
            }
            if self.representative == Some(child) {
                self.representative = None;
            }
            if child == self.group && self.ended.is_none() {
                self.ended = match status.exit_status() {
                    Some(code) => Some(Ended::Exited(code)),
                    None => status.terminating_signal().map(Ended::Killed),
                };
            }
        }
    }

    /// Reports to lockctl that `child` has stopped, if that child is the representative. Ctrl-Z stops every process in
    /// the group, but lockctl expects only one report.
    fn report_stop(&mut self, child: Pid, signal: Signal) {
        let is_in_group = |process: Process| process.group == self.group.as_raw_pid();
        if self.representative.is_none() && read_process(child.as_raw_pid()).ok().flatten().is_some_and(is_in_group) {
            self.representative = Some(child);
        }
        if self.representative == Some(child) {
            self.reports.send(&FromWatchdog::Stopped(signal));
        }
    }
}
