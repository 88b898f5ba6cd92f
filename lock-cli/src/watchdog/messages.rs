//! The messages between lockctl and its watchdog. Each is one line, so that they can be read with strace.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

use lock_core::BootTime;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use rustix::process::{Pid, Signal};

/// The first bytes that lockctl sends. They only serve to carry the file descriptors for the watchdog.
pub(crate) const FILES: &[u8] = b"\n";

/// What to run under the lock. The watchdog is started before the job is known, so it receives the job as its first
/// message.
///
/// It has no `Debug`, since a URL among the variables may contain a password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Job {
    /// The program and its arguments.
    pub(crate) command: Vec<OsString>,
    /// Variables to set in its environment, or to remove if they have no value.
    pub(crate) variables: Vec<(String, Option<String>)>,
    /// How long the command's leftover processes may take to exit.
    pub(crate) linger: Duration,
    /// The command's soft limit on open files.
    pub(crate) open_files: u64,
}

/// When the lease expires. The first deadline is sent right after the job, and later ones go through [a dedicated
/// queue](super::deadlines).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Deadline {
    pub(crate) at: BootTime,
    pub(crate) ttl: Duration,
}

/// From lockctl to its watchdog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ToWatchdog {
    /// Send this signal to the command.
    Signal(Signal),
    /// The lock is lost: kill the command now.
    Lost,
}

/// From the watchdog to lockctl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FromWatchdog {
    /// The command runs, as the leader of this process group.
    Started(Pid),
    /// The command could not be started. The value is the `errno`.
    NotStarted(i32),
    /// This signal has stopped the command.
    Stopped(Signal),
    /// The watchdog begins to terminate the command, or does not start it, since the lease is lost or about to expire.
    CutShort,
    /// The command has exited and has left processes behind, and no signal has requested a shutdown.
    Lingering,
    /// The watchdog has sent SIGTERM to these processes, which the command has left behind.
    TerminatedLeftovers(String),
    /// The command has ended, and its group with it.
    Ended(Ended),
    /// Some of the command's processes could not be killed.
    Survivors,
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// With this exit status.
    Exited(i32),
    /// By this signal.
    Killed(i32),
}

/// The word that separates the variables from the command in a job's line. No variable has this name.
const COMMAND: &str = "--";

/// The bytes to percent-encode. Letters, digits and the punctuation below are not encoded, so that most commands stay
/// readable.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/').remove(b':').remove(b'=');

impl Job {
    pub(crate) fn to_line(&self) -> String {
        let variables = self.variables.iter().map(|(name, value)| match value {
            Some(value) => encoded(format!("{name}={value}").as_bytes()),
            None => encoded(name.as_bytes()),
        });
        let command = self.command.iter().map(|word| encoded(word.as_bytes()));
        let words = variables.chain([COMMAND.to_owned()]).chain(command);
        format!("run {} {} {}\n", self.linger.as_millis(), self.open_files, words.collect::<Vec<_>>().join(" "))
    }

    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix("run ")?.split(' ');
        let linger_millis: u128 = words.next()?.parse().ok()?;
        let linger = Duration::from_millis(linger_millis.try_into().unwrap_or(u64::MAX));
        let open_files = words.next()?.parse().ok()?;
        let mut words = words.map(|word| percent_decode_str(word).collect::<Vec<u8>>());
        let mut variables = Vec::new();
        // This loop consumes the variables and the separator, so that only the command's words remain in `words`.
        for word in words.by_ref().take_while(|word| word != COMMAND.as_bytes()) {
            let variable = String::from_utf8(word).ok()?;
            match variable.split_once('=') {
                Some((name, value)) => variables.push((name.to_owned(), Some(value.to_owned()))),
                None => variables.push((variable, None)),
            }
        }
        let command = words.map(OsString::from_vec).collect::<Vec<_>>();
        if command.is_empty() {
            return None;
        }
        Some(Self { command, variables, linger, open_files })
    }
}

fn encoded(word: &[u8]) -> String {
    percent_encode(word, ENCODED).to_string()
}

impl Deadline {
    pub(crate) fn to_line(self) -> String {
        format!("until {} {}\n", self.at.since_boot().as_nanos(), self.ttl.as_nanos())
    }

    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let (at, ttl) = line.strip_prefix("until ")?.split_once(' ')?;
        let at = BootTime::from_boot(Duration::from_nanos(at.parse().ok()?));
        Some(Self { at, ttl: Duration::from_nanos(ttl.parse().ok()?) })
    }
}

impl ToWatchdog {
    pub(crate) fn to_line(self) -> String {
        match self {
            Self::Signal(signal) => format!("signal {}\n", signal.as_raw()),
            Self::Lost => "lost\n".to_owned(),
        }
    }

    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.split(' ').collect();
        match *words {
            ["signal", number] => Signal::from_named_raw(number.parse().ok()?).map(Self::Signal),
            ["lost"] => Some(Self::Lost),
            _ => None,
        }
    }
}

impl FromWatchdog {
    pub(crate) fn to_line(&self) -> String {
        match self {
            Self::Started(group) => format!("started {}\n", group.as_raw_nonzero()),
            Self::NotStarted(errno) => format!("not-started {errno}\n"),
            Self::Stopped(signal) => format!("stopped {}\n", signal.as_raw()),
            Self::CutShort => "cut-short\n".to_owned(),
            Self::Lingering => "lingering\n".to_owned(),
            Self::TerminatedLeftovers(processes) => format!("ends-rest {processes}\n"),
            Self::Ended(Ended::Exited(status)) => format!("exited {status}\n"),
            Self::Ended(Ended::Killed(signal)) => format!("killed {signal}\n"),
            Self::Survivors => "left\n".to_owned(),
        }
    }

    pub(crate) fn from_line(line: &str) -> Option<Self> {
        if let Some(processes) = line.strip_prefix("ends-rest ") {
            return Some(Self::TerminatedLeftovers(processes.to_owned()));
        }
        let (word, number) = match line.split_once(' ') {
            Some((word, rest)) => (word, rest.parse().ok()),
            None => (line, None),
        };
        match (word, number) {
            ("started", Some(group)) => Pid::from_raw(group).map(Self::Started),
            ("not-started", Some(errno)) => Some(Self::NotStarted(errno)),
            ("stopped", Some(signal)) => Signal::from_named_raw(signal).map(Self::Stopped),
            ("cut-short", None) => Some(Self::CutShort),
            ("lingering", None) => Some(Self::Lingering),
            ("exited", Some(status)) => Some(Self::Ended(Ended::Exited(status))),
            ("killed", Some(signal)) => Some(Self::Ended(Ended::Killed(signal))),
            ("left", None) => Some(Self::Survivors),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_survives_its_line() {
        let at = BootTime::from_boot(Duration::from_nanos(86_400_000_000_001));
        let deadline = Deadline { at, ttl: Duration::from_millis(1500) };
        assert_eq!(Deadline::from_line(deadline.to_line().strip_suffix('\n').unwrap()), Some(deadline));
        for message in [ToWatchdog::Signal(Signal::USR2), ToWatchdog::Lost] {
            assert_eq!(ToWatchdog::from_line(message.to_line().strip_suffix('\n').unwrap()), Some(message));
        }
        for message in [
            FromWatchdog::Started(Pid::from_raw(4711).unwrap()),
            FromWatchdog::NotStarted(2),
            FromWatchdog::Stopped(Signal::TSTP),
            FromWatchdog::CutShort,
            FromWatchdog::Lingering,
            FromWatchdog::TerminatedLeftovers("sleep (process 7)".to_owned()),
            FromWatchdog::Ended(Ended::Exited(3)),
            FromWatchdog::Ended(Ended::Killed(34)),
            FromWatchdog::Survivors,
        ] {
            assert_eq!(FromWatchdog::from_line(message.to_line().strip_suffix('\n').unwrap()), Some(message));
        }
    }

    #[test]
    fn a_job_survives_its_line_whatever_its_words_are() {
        let odd = OsString::from_vec(vec![b'\n', 0xff, b' ', b'%', b'2']);
        let command = vec!["sh".into(), "-c".into(), "echo \"a  b\"\n".into(), "--".into(), "".into(), odd];
        let variables = [("LOCK_URL", Some("redis://:p=w d@h\n")), ("LOCK_CONFIG", None), ("A", Some(""))];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.map(str::to_owned))).to_vec();
        let job = Job { command, variables, linger: Duration::from_millis(1500), open_files: 64 };
        assert!(Job::from_line(job.to_line().strip_suffix('\n').unwrap()) == Some(job));
        for line in ["", "run", "run 1 64 --", "run 1 64 A=b", "run -- true", "lost"] {
            assert!(Job::from_line(line).is_none(), "{line}");
        }
    }

    #[test]
    fn other_lines_are_no_messages() {
        for line in
            ["", "until", "until 1", "until x 1", "signal 0", "signal 99", "lost 1", "started 0", "exited", "left 1"]
        {
            assert_eq!(ToWatchdog::from_line(line), None, "{line}");
            assert_eq!(FromWatchdog::from_line(line), None, "{line}");
        }
    }
}
