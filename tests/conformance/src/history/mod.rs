//! The record of a run's lock events, and the invariants that it must satisfy.

pub(crate) mod error_kind;
pub(crate) mod ghosts;
pub(crate) mod holds;
pub(crate) mod oracles;
pub(crate) mod prober;
pub(crate) mod process_timeline;
pub(crate) mod recorder;

use std::fmt;
use std::io::{self, BufRead};

use lock_core::{BootTime, ErrorKind, FencingToken, LockName};
use serde::{Deserialize, Serialize};

/// The record of a run: the lock events of every client, probes of the service, and process state changes.
///
/// All timestamps are boot times of one machine, so they are directly comparable across threads and processes. A client
/// records a request before sending it, and a response after receiving it. A recorded hold is therefore never longer
/// than the period in which the client considered itself the holder. The timestamps of one acquisition follow the order
/// of its events.
#[derive(Clone, Debug, Default)]
pub struct History {
    events: Vec<Event>,
    probes: Vec<Probe>,
    processes: Vec<ProcessEvent>,
}

/// An entry of a [`History`]. A history file contains one entry per line, as a JSON object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Line {
    /// A client's request, or a result that it received.
    Event(Event),
    /// An observation of the service's state.
    Probe(Probe),
    /// A state change of a client process.
    Process(ProcessEvent),
}

/// A client's request, or a result that it received.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// When the event occurred.
    pub at: BootTime,
    /// The unique ID of the acquisition that the event belongs to.
    pub op: u64,
    /// The name of the lock.
    pub name: LockName,
    /// The kind of event.
    pub what: What,
    /// The owner of a grant, if it was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<String>,
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum What {
    /// The client is about to request the lock.
    Asks,
    /// The client received a grant.
    Granted {
        /// The fencing token of the grant.
        token: FencingToken,
        /// The lease deadline, as calculated by the client.
        until: BootTime,
    },
    /// The request was refused because the lock is contended.
    Refused,
    /// A call failed with this kind of error.
    Failed(#[serde(with = "error_kind")] ErrorKind),
    /// The client cancelled the acquisition before it received a result.
    GaveUp,
    /// The lease was extended.
    Extended {
        /// The new lease deadline, as calculated by the client.
        until: BootTime,
    },
    /// The client is about to release the lock, and no longer considers itself the holder.
    Releases,
    /// The service confirmed the release.
    Released,
    /// The client learned that it lost the lock.
    Lost,
    /// The client is about to request the lock as a reader. This event is recorded instead of [`Asks`](Self::Asks).
    AsksShared,
}

/// An observation of what the service stores for one lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Probe {
    /// When the request was sent.
    pub sent: BootTime,
    /// When the response arrived.
    pub answered: BootTime,
    /// The name of the lock.
    pub name: LockName,
    /// The observed entries: the fencing token of each grant, or `None` for any other entry that could block a client.
    pub seen: Vec<Option<FencingToken>>,
    /// Whether the observed grants are shared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
    /// For each entry of `seen`, the owner ID of the reader, if it is known. Several readers can have the same token,
    /// so only the owner ID tells them apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) readers: Vec<Option<String>>,
}

/// A state change of a client process, usually recorded by its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProcessEvent {
    /// When the change occurred. A stop is recorded before the stop signal is sent. A resume or an exit is recorded
    /// after it has happened.
    pub at: BootTime,
    /// The ID of the process, as returned by [`Event::process`] for its acquisitions.
    pub process: u32,
    /// The new state.
    pub became: Became,
}

/// The new state in a [`ProcessEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Became {
    /// The process is about to be stopped.
    Stopped,
    /// The process has resumed.
    Running,
    /// The process's clients are closed: the service has confirmed all their releases, and the clients send no more
    /// requests.
    Closed,
    /// The process has exited or was killed.
    Dead,
}

impl History {
    /// Creates a history from entries in any order.
    pub fn new<L: Into<Line>>(lines: impl IntoIterator<Item = L>) -> Self {
        let mut history = Self::default();
        for line in lines {
            match line.into() {
                Line::Event(event) => history.events.push(event),
                Line::Probe(probe) => history.probes.push(probe),
                Line::Process(event) => history.processes.push(event),
            }
        }
        history.events.sort_by_key(|event| event.at);
        history.probes.sort_by_key(|probe| probe.sent);
        history.processes.sort_by_key(|event| event.at);
        history
    }

    /// Reads a history from JSON lines, which may come from several processes.
    ///
    /// A last line without a newline is ignored, because its writer was killed while writing it.
    ///
    /// # Errors
    ///
    /// Returns an error if reading fails or a line is invalid. The error for an invalid line includes its number.
    pub fn read(mut input: impl BufRead) -> io::Result<Self> {
        let mut lines = Vec::<Line>::new();
        let mut text = String::new();
        for number in 1.. {
            text.clear();
            input.read_line(&mut text)?;
            if !text.ends_with('\n') {
                break;
            }
            let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, format!("line {number}: {error}"));
            lines.push(serde_json::from_str(&text).map_err(invalid)?);
        }
        Ok(Self::new(lines))
    }

    /// Returns the client events in chronological order.
    pub fn events(&self) -> &[Event] {
        &self.events
    }

    /// Returns the probes in the order in which they were sent.
    pub fn probes(&self) -> &[Probe] {
        &self.probes
    }

    /// Returns the process events in chronological order.
    pub fn processes(&self) -> &[ProcessEvent] {
        &self.processes
    }

    /// Returns the number of grants, across all locks.
    pub fn grants(&self) -> usize {
        self.events.iter().filter(|event| matches!(event.what, What::Granted { .. })).count()
    }
}

impl Event {
    /// Creates an event for the acquisition `op`.
    pub const fn new(at: BootTime, op: u64, name: LockName, what: What) -> Self {
        Self { at, op, name, what, owner: None }
    }

    /// Returns the ID of the process that owns the acquisition: the upper 32 bits of `op`.
    pub const fn process(&self) -> u32 {
        (self.op >> u32::BITS) as u32
    }
}

impl Probe {
    /// Creates a probe of the lock `name`. The request was sent at the time `sent`. The response arrived at the time
    /// `answered`, and contained the entries `seen`.
    pub const fn new(sent: BootTime, answered: BootTime, name: LockName, seen: Vec<Option<FencingToken>>) -> Self {
        Self { sent, answered, name, seen, is_shared: false, readers: Vec::new() }
    }
}

impl ProcessEvent {
    /// Creates an event that records a state change of `process` at the time `at`.
    pub const fn new(at: BootTime, process: u32, became: Became) -> Self {
        Self { at, process, became }
    }
}

impl From<Event> for Line {
    fn from(event: Event) -> Self {
        Self::Event(event)
    }
}

impl From<Probe> for Line {
    fn from(probe: Probe) -> Self {
        Self::Probe(probe)
    }
}

impl From<ProcessEvent> for Line {
    fn from(event: ProcessEvent) -> Self {
        Self::Process(event)
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Event(event) => fmt::Display::fmt(event, f),
            Self::Probe(probe) => fmt::Display::fmt(probe, f),
            Self::Process(event) => fmt::Display::fmt(event, f),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  acquisition {:#x} of {:?} ", Seconds(self.at), self.op, self.name)?;
        match self.what {
            What::Asks => write!(f, "requests the lock"),
            What::AsksShared => write!(f, "requests the lock as a reader"),
            What::Granted { token, until } => write!(f, "is granted token {token} until {}", Seconds(until)),
            What::Refused => write!(f, "is refused"),
            What::Failed(kind) => write!(f, "fails: {kind}"),
            What::GaveUp => write!(f, "is cancelled"),
            What::Extended { until } => write!(f, "is extended until {}", Seconds(until)),
            What::Releases => write!(f, "releases the lock"),
            What::Released => write!(f, "gets its release confirmed"),
            What::Lost => write!(f, "detects the loss of the lock"),
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}  probe of {:?}", Seconds(self.sent), self.name)?;
        write!(f, " (response at {}) found:", Seconds(self.answered))?;
        self.seen.iter().try_for_each(|token| match token {
            Some(token) if self.is_shared => write!(f, " shared token {token}"),
            Some(token) => write!(f, " token {token}"),
            None => write!(f, " an entry without a token"),
        })?;
        if self.seen.is_empty() { write!(f, " nothing") } else { Ok(()) }
    }
}

impl fmt::Display for ProcessEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let became = match self.became {
            Became::Stopped => "is stopped",
            Became::Running => "resumes",
            Became::Closed => "has released all its locks",
            Became::Dead => "has exited",
        };
        write!(f, "{}  process {} {became}", Seconds(self.at), self.process)
    }
}

struct Seconds(BootTime);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.6} s", self.0.since_boot().as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn lines_round_trip_and_an_incomplete_last_line_is_ignored() {
        let name = LockName::new("a\"b").unwrap();
        let token = FencingToken::new(7).unwrap();
        let at = |seconds| BootTime::from_boot(Duration::new(seconds, 123_456_789));
        let op = (3 << u32::BITS) + 5;
        let kinds = [
            What::Asks,
            What::Granted { token, until: at(9) },
            What::Refused,
            What::Failed(ErrorKind::TokenRegression),
            What::GaveUp,
            What::Extended { until: at(10) },
            What::Releases,
            What::Released,
            What::Lost,
        ];
        let mut lines: Vec<Line> = kinds.map(|what| Event::new(at(1), op, name.clone(), what).into()).into();
        lines.push(Probe::new(at(2), at(3), name.clone(), vec![Some(token), None]).into());
        lines.push(ProcessEvent::new(at(4), 3, Became::Dead).into());
        let text: String = lines.iter().map(|line| serde_json::to_string(line).unwrap() + "\n").collect();
        let read = History::read((text.clone() + "{\"event\":{\"at\":1").as_bytes()).unwrap();
        assert_eq!(read.events().len(), kinds.len());
        assert_eq!(read.events()[0].process(), 3);
        let written = History::new(lines);
        assert_eq!(read.events(), written.events());
        assert_eq!((read.probes(), read.processes()), (written.probes(), written.processes()));
        let error = History::read((text + "{}\n").as_bytes()).unwrap_err();
        assert!(error.to_string().starts_with("line 12: "), "{error}");
    }
}
