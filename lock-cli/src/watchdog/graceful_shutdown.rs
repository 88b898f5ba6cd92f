//! Decides whether leftover processes are still shutting down after a signal. The command may have been only a wrapper
//! that exits first, while the processes that do the work need longer.
use std::cell::RefCell;

use rustix::process::{Pid, Signal};

use crate::platform::group_exists;
use crate::process::Process;
use crate::watchdog::messages::Ended;

/// The signals that lockctl has forwarded to the command's process group.
#[derive(Debug, Default)]
pub(super) struct Forwarded {
    signals: RefCell<Vec<Signal>>,
}

impl Forwarded {
    pub(super) fn add(&self, signal: Signal) {
        if !self.contains(signal) {
            self.signals.borrow_mut().push(signal);
        }
    }

    fn contains(&self, signal: Signal) -> bool {
        self.signals.borrow().contains(&signal)
    }
}

/// Tracks whether the command's process group is shutting down after the command itself has ended. If no signal has
/// requested a shutdown, the group never counts as shutting down.
pub(super) struct Shutdown<'a> {
    group: Pid,
    ended: Ended,
    forwarded: &'a Forwarded,
    /// The process ID and start time of each member that has received the shutdown signal and does not ignore it. The
    /// list is filled at the first check, and is not used for SIGTERM.
    recipients: Option<Vec<(i32, u64)>>,
}

impl<'a> Shutdown<'a> {
    pub(super) fn new(group: Pid, ended: Ended, forwarded: &'a Forwarded) -> Self {
        Self { group, ended, forwarded, recipients: None }
    }

    /// Returns the signal that has requested the shutdown, if there is one.
    pub(super) fn signal(&self) -> Option<Signal> {
        let was_fatal = |signal: Signal| {
            [Ended::Killed(signal.as_raw()), Ended::Exited(128 + signal.as_raw())].contains(&self.ended)
        };
        let signals = [Signal::TERM, Signal::INT, Signal::QUIT, Signal::HUP, Signal::USR1, Signal::USR2];
        signals.into_iter().find(|&signal| match signal {
            Signal::TERM => self.forwarded.contains(signal),
            // A terminal sends these signals directly to the group, so they count even if they were not forwarded.
            Signal::INT | Signal::QUIT => self.forwarded.contains(signal) || was_fatal(signal),
            // These signals count only if they have ended the command. A command that survives one has treated it as
            // something else, such as a request to reload.
            _ => self.forwarded.contains(signal) && was_fatal(signal),
        })
    }

    /// Returns whether any of the `leftovers` is shutting down.
    pub(super) fn is_in_progress(&mut self, leftovers: &[Process]) -> bool {
        let Some(signal) = self.signal() else { return false };
        if !group_exists(self.group) {
            // Do not wait any longer, since lockctl could not forward another signal to the group to end the wait.
            return false;
        }
        let mut members = leftovers.iter().filter(|process| process.group == self.group.as_raw_pid());
        if signal == Signal::TERM {
            return members.next().is_some();
        }
        // Wait only for the members that did not ignore the signal at the first check. Background jobs ignore SIGINT,
        // and processes under nohup ignore SIGHUP. Waiting for those, or for processes that they start later, would
        // never end.
        let identity = |process: &Process| (process.id, process.started);
        let recipients = self.recipients.get_or_insert_with(|| {
            members.clone().filter(|member| !member.ignored.contains(signal)).map(identity).collect()
        });
        members.any(|member| recipients.contains(&identity(member)))
    }
}
