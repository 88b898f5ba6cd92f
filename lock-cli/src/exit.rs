//! lockctl's exit statuses, its failures, and its messages on standard error.
use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use lock_core::internal::visible;
use lock_core::{Error, ErrorKind};

/// The section of the man pages that lists the exit statuses.
pub(crate) const STATUSES: &str = "\
The exit status of the command, or one of the following:

    1  doctor: locks work, but a check produced a warning
   64  invalid command line or lock name, or unsupported operation
   69  the service is unavailable
   70  the lock may have been lost while the command ran, or a ticket is not valid
   71  operating system error
   75  another client holds the lock (with -n, or after the wait timed out)
   76  unexpected response from the service, or a fencing token went backwards
   77  authentication, TLS or a permission check failed, or a record is damaged
   78  invalid URL, configuration or period, or a recorded period is in the future
  126  the command cannot be executed
  127  the command was not found
128+n  signal n terminated the command, or lockctl while it was waiting";

/// The status with which lockctl exits: either the command's status, or one of the constants below. The constants for
/// errors follow `sysexits.h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Status(u8);

impl Status {
    pub(crate) const DONE: Self = Self(0);
    /// Locks work, but a check produced a warning.
    pub(crate) const WARNED: Self = Self(1);
    /// The command line, or a name in it, is invalid.
    pub(crate) const USAGE: Self = Self(64);
    /// The service could not be reached.
    pub(crate) const UNAVAILABLE: Self = Self(69);
    /// While the command ran, the lock was lost, or it was no longer certain that it was held. Or a ticket
    /// is not valid.
    pub(crate) const LOST: Self = Self(70);
    /// A system call failed.
    pub(crate) const SYSTEM: Self = Self(71);
    /// Another client holds the lock.
    pub(crate) const CONTENDED: Self = Self(75);
    /// The service's response violated its protocol.
    pub(crate) const PROTOCOL: Self = Self(76);
    /// The service denied access.
    pub(crate) const DENIED: Self = Self(77);
    /// The URL or a setting is invalid.
    pub(crate) const CONFIG: Self = Self(78);
    /// The command cannot be executed. Shells use the same status.
    pub(crate) const NOT_EXECUTABLE: Self = Self(126);
    /// There is no such command. Shells use the same status.
    const NOT_FOUND: Self = Self(127);

    /// Returns the status with this exit code, which comes from the command or from the option `-E`.
    pub(crate) fn from_code(status: u8) -> Self {
        Self(status)
    }

    /// Returns the status for an error of the library.
    pub(crate) fn of(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Timeout => Self::CONTENDED,
            ErrorKind::Lost => Self::LOST,
            ErrorKind::Unavailable => Self::UNAVAILABLE,
            ErrorKind::Denied => Self::DENIED,
            ErrorKind::InvalidName | ErrorKind::Unsupported => Self::USAGE,
            ErrorKind::InvalidConfig => Self::CONFIG,
            _ => Self::PROTOCOL,
        }
    }

    /// Returns the status for a command that could not be started.
    pub(crate) fn of_start(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::NotFound { Self::NOT_FOUND } else { Self::NOT_EXECUTABLE }
    }

    /// Returns the status for termination by `signal`.
    pub(crate) fn of_signal(signal: i32) -> Self {
        Self(128 + u8::try_from(signal).unwrap_or(0))
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<Status> for ExitCode {
    fn from(status: Status) -> Self {
        Self::from(status.0)
    }
}

/// Why lockctl has failed: a one-line message, and the exit status.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: Status,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// Returns the failure for an operating system error. `what` describes the operation that failed.
    pub(crate) fn system(what: &str, error: &io::Error) -> Self {
        Self::new(Status::SYSTEM, format!("{what}: {error}"))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::new(Status::of(error.kind()), error.to_string())
    }
}

static IS_QUIET: AtomicBool = AtomicBool::new(false);
static IS_VERBOSE: AtomicBool = AtomicBool::new(false);

/// Turns off all messages on standard error.
pub(crate) fn set_quiet() {
    IS_QUIET.store(true, Ordering::Relaxed);
}

/// Returns whether messages are turned off.
pub(crate) fn is_quiet() -> bool {
    IS_QUIET.load(Ordering::Relaxed)
}

/// Turns on the messages of [`log_step`].
pub(crate) fn set_verbose() {
    IS_VERBOSE.store(true, Ordering::Relaxed);
}

pub(crate) fn is_verbose() -> bool {
    IS_VERBOSE.load(Ordering::Relaxed)
}

/// Reports a step of `lockctl run -v`.
pub(crate) fn log_step(message: impl FnOnce() -> String) {
    if is_verbose() {
        log_message(message());
    }
}

/// Prints a message as one line on standard error, unless messages are turned off. Ignores errors, since the stream may
/// be closed.
pub(crate) fn log_message(message: impl fmt::Display) {
    if !is_quiet() {
        // Use a single write, so that the line is not interleaved with the output of other processes on this stream.
        let _ = io::stderr().write_all(format!("lockctl: {}\n", visible(&message.to_string())).as_bytes());
    }
}

pub(crate) fn warn(message: &str) {
    log_message(format_args!("warning: {message}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_error_has_its_status() {
        for (kind, status) in [
            (ErrorKind::Timeout, 75),
            (ErrorKind::Lost, 70),
            (ErrorKind::Unavailable, 69),
            (ErrorKind::Denied, 77),
            (ErrorKind::Unsupported, 64),
            (ErrorKind::InvalidName, 64),
            (ErrorKind::InvalidConfig, 78),
            (ErrorKind::Closed, 76),
            (ErrorKind::TokenRegression, 76),
            (ErrorKind::Unexpected, 76),
        ] {
            assert_eq!(Status::of(kind), Status(status), "{kind}");
        }
    }

    #[test]
    fn a_command_that_does_not_start_is_reported_as_by_a_shell() {
        for (errno, status) in [(2, 127), (13, 126), (8, 126)] {
            assert_eq!(Status::of_start(&io::Error::from_raw_os_error(errno)), Status(status));
        }
    }
}
