//! The command of `lockctl run`. This file turns its outcome into lockctl's exit status.

pub(super) mod environment;
pub(super) mod exec_limits;
mod job_control;
pub(super) mod supervise;

use std::ffi::OsString;
use std::fmt::Display;
use std::io;
use std::path::Path;

use lock_core::internal::{quoted, show_path};
use lock_core::{Error, LockName, LossReason};

use crate::exit::{Failure, Status, log_message};
use crate::watchdog::messages::{Ended, FromWatchdog};

/// How a command under a lock has ended.
#[derive(Debug, Default)]
pub(crate) struct CommandOutcome {
    not_started: Option<io::Error>,
    /// Whether the watchdog exited before it started the command.
    has_no_watchdog: bool,
    lost: Option<LossReason>,
    /// The lock that was lost, or was not extended in time.
    pub(crate) lost_lock: Option<LockName>,
    /// Whether the command was terminated, or not started, because its lease was lost or about to expire.
    cut_short: bool,
    /// Why the last extension of `lost_lock` has failed.
    last_failure: Option<Error>,
    /// The processes that the command had left behind and the watchdog has terminated.
    terminated_leftovers: Option<String>,
    ended: Option<Ended>,
    /// Whether some of the command's processes could not be killed.
    has_survivors: bool,
}

impl CommandOutcome {
    fn record_report(&mut self, report: FromWatchdog) {
        match report {
            FromWatchdog::NotStarted(errno) => self.not_started = Some(io::Error::from_raw_os_error(errno)),
            FromWatchdog::CutShort => self.cut_short = true,
            FromWatchdog::TerminatedLeftovers(processes) => self.terminated_leftovers = Some(processes),
            FromWatchdog::Ended(ended) => self.ended = Some(ended),
            FromWatchdog::Survivors => self.has_survivors = true,
            FromWatchdog::Started(_) | FromWatchdog::Stopped(_) | FromWatchdog::Lingering => {}
        }
    }

    fn record_loss(&mut self, name: LockName, reason: LossReason) {
        self.lost = Some(reason);
        self.lost_lock = Some(name);
    }

    /// Reports the processes that were terminated after the command itself had exited.
    pub(crate) fn report_terminated_leftovers(&self) {
        if let Some(leftovers) = &self.terminated_leftovers {
            log_message(format_args!(
                "terminated processes that the command left behind: {leftovers}; raise --linger to wait for them, or \
                 start them with setsid to keep them running without the lock"
            ));
        }
    }

    /// Returns the loss reason to record if lockctl treats the lock as lost although its lease is still valid.
    pub(crate) fn loss_reason(&self) -> LossReason {
        if self.cut_short { LossReason::Expired } else { LossReason::Abandoned }
    }

    /// Returns the exit status of the command, or the failure that overrides it.
    pub(crate) fn verdict(self, command: &[OsString], lock: &str) -> Result<Status, Failure> {
        if let Some(error) = self.not_started {
            return Err(not_started(command, &error));
        }
        if self.has_survivors {
            let message = "cannot terminate some of the command's processes; they may keep running without the lock";
            return Err(Failure::new(Status::LOST, message));
        }
        let why = self.last_failure.map(|error| format!("; the last extension failed: {error}")).unwrap_or_default();
        if let Some(reason) = self.lost {
            return Err(lock_lost(lock, format_args!("{reason}{why}")));
        }
        if self.cut_short {
            let message =
                format!("the command was terminated because lock {} was not extended in time{why}", quoted(lock));
            return Err(Failure::new(Status::LOST, message));
        }
        if let Some(ended) = self.ended {
            return Ok(ended.into());
        }
        if self.has_no_watchdog {
            let message = "the watchdog exited unexpectedly; the command was not started";
            return Err(Failure::new(Status::SYSTEM, message));
        }
        Err(Failure::new(Status::LOST, "the command was killed because its watchdog died"))
    }
}

/// Returns the failure for a lock that was lost before the command had ended.
pub(crate) fn lock_lost(lock: &str, why: impl Display) -> Failure {
    Failure::new(Status::LOST, format!("lock {} was lost while the command ran: {why}", quoted(lock)))
}

fn not_started(command: &[OsString], error: &io::Error) -> Failure {
    let path = Path::new(&command[0]);
    let text = path.to_string_lossy();
    let message = match text.split_once(' ') {
        // The name contains a space and is not a file, so it is probably a shell command line that was passed as one
        // word.
        Some((program, arguments)) if !path.exists() => {
            // Its arguments may include a password, so they are shown only if they look harmless.
            let is_one_path = path.is_absolute() && !Path::new(program).is_file();
            let shown = if is_one_path || arguments.chars().all(char::is_lowercase) {
                show_path(path)
            } else {
                format!("{} and its arguments as one program", show_path(program.as_ref()))
            };
            format!("cannot run {shown}: {error}; for a shell command, use -c")
        }
        _ => format!("cannot run {}: {error}", show_path(path)),
    };
    Failure::new(Status::of_start(error), message)
}

impl From<Ended> for Status {
    fn from(ended: Ended) -> Self {
        match ended {
            // The kernel keeps only the low eight bits.
            Ended::Exited(status) => Self::from_code(status.to_le_bytes()[0]),
            Ended::Killed(signal) => Self::of_signal(signal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_gives_its_own_status() {
        assert_eq!(Status::from(Ended::Exited(0)), Status::from_code(0));
        assert_eq!(Status::from(Ended::Exited(255)), Status::from_code(255));
        assert_eq!(Status::from(Ended::Killed(15)), Status::from_code(143));
        assert_eq!(Status::from(Ended::Killed(34)), Status::from_code(162));
    }

    fn verdict(run: CommandOutcome) -> Status {
        run.verdict(&["true".into()], "a").unwrap_or_else(|failure| failure.status)
    }

    #[test]
    fn without_a_watchdog_nothing_was_lost() {
        assert_eq!(verdict(CommandOutcome { has_no_watchdog: true, ..CommandOutcome::default() }), Status::SYSTEM);
        assert_eq!(verdict(CommandOutcome::default()), Status::LOST);
        let lost = Some(LossReason::Closed);
        assert_eq!(verdict(CommandOutcome { has_no_watchdog: true, lost, ..CommandOutcome::default() }), Status::LOST);
    }
}
