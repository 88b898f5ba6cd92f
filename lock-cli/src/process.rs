//! A process, as the [platform](crate::platform) reports it.
use std::fmt;

use lock_core::internal::printable;
use rustix::process::Signal;

/// A snapshot of a process. The ID of its parent, group or session is 0 if that is outside of this PID namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Process {
    /// The process ID. As in kill(2), a negative ID stands for a whole process group. It is used if the group's members
    /// are unknown.
    pub(crate) id: i32,
    /// The first letters of its program's name.
    pub(crate) program: String,
    pub(crate) is_zombie: bool,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    pub(crate) session: i32,
    /// Its start time, in clock ticks since the boot, or 0 if it is unknown.
    pub(crate) started: u64,
    /// The signals that the process ignores. If they are unknown, the mask contains all signals.
    pub(crate) ignored: SignalMask,
}

/// Formats the process for a message. The result is one line, even if the program's name contains a line break.
impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            ..0 => write!(f, "process group {}", -self.id),
            id => write!(f, "{} (process {id})", printable(&self.program)),
        }
    }
}

/// A set of signals. The default set contains all signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SignalMask(pub(crate) u64);

impl SignalMask {
    pub(crate) fn bit(signal: Signal) -> u64 {
        1 << (signal.as_raw() - 1)
    }

    pub(crate) fn contains(self, signal: Signal) -> bool {
        self.0 & Self::bit(signal) != 0
    }
}

impl Default for SignalMask {
    fn default() -> Self {
        Self(u64::MAX)
    }
}
