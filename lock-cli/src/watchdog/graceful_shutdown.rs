//! Which leftover processes are shutting down after a signal. The command may only have been a wrapper around them.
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

/// The shutdown of a command's process group, after the command has ended. It may not have been requested.
pub(super) struct Shutdown<'a> {
    group: Pid,
    ended: Ended,
    forwarded: &'a Forwarded,
    /// The members that have received a signal other than SIGTERM, by ID and start time.
    recipients: Option<Vec<(i32, u64)>>,
}

impl<'a> Shutdown<'a> {
    pub(super) fn new(group: Pid, ended: Ended, forwarded: &'a Forwarded) -> Self {
        Self { group, ended, forwarded, recipients: None }
    }

    /// Returns the signal that has requested it.
    pub(super) fn signal(&self) -> Option<Signal> {
        let was_fatal = |signal: Signal| {
            [Ended::Killed(signal.as_raw()), Ended::Exited(128 + signal.as_raw())].contains(&self.ended)
        };
        let signals = [Signal::TERM, Signal::INT, Signal::QUIT, Signal::HUP, Signal::USR1, Signal::USR2];
        signals.into_iter().find(|&signal| match signal {
            Signal::TERM => self.forwarded.contains(signal),
            // A terminal sends these to the group directly.
            Signal::INT | Signal::QUIT => self.forwarded.contains(signal) || was_fatal(signal),
            // A command that has survived one of these has treated it as a request to reload, for example.
            _ => self.forwarded.contains(signal) && was_fatal(signal),
        })
    }

    /// Returns whether any of the `leftovers` is shutting down.
    pub(super) fn is_in_progress(&mut self, leftovers: &[Process]) -> bool {
        let Some(signal) = self.signal() else { return false };
        if !group_exists(self.group) {
            // No further signal could be forwarded to the group.
            return false;
        }
        let mut members = leftovers.iter().filter(|process| process.group == self.group.as_raw_pid());
        if signal == Signal::TERM {
            return members.next().is_some();
        }
        // Background jobs ignore SIGINT, and those of nohup ignore SIGHUP. Neither they nor what they start later would
        // ever exit.
        let identity = |process: &Process| (process.id, process.started);
        let recipients = self.recipients.get_or_insert_with(|| {
            members.clone().filter(|member| !member.ignored.contains(signal)).map(identity).collect()
        });
        members.any(|member| recipients.contains(&identity(member)))
    }
}
