use std::fmt;
use std::io::{self, BufRead, Write};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use lock_conformance::{History, Probe};
use lock_core::internal::lock;
use lock_core::{BootTime, Clock, LockName};
use serde::{Deserialize, Serialize};

/// One event in a trial's log, stored as one JSON object per line. All timestamps come from the host's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The trial's parameters. This is the first line.
    Trial(Setting),
    /// A read or write, as logged by the protected resource.
    Effect(Effect),
    /// A fault that was injected into, or cleared from, a server or a network.
    Fault(Fault),
    /// An event of a lock or of a worker process.
    #[serde(untagged)]
    Lock(lock_conformance::Line),
}

/// The parameters of a trial.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The scenario's identifier.
    pub scenario: String,
    /// The deployment's name.
    pub backend: String,
    /// The random seed.
    pub seed: u64,
    /// The longest time in milliseconds that a lock may remain on the service after the last request for it.
    pub longest_life_ms: u64,
}

/// A read or write at the protected resource. Effects are logged in the order that the resource handled them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    /// When the resource handled the request.
    pub at: BootTime,
    /// The lock that protects the resource.
    pub name: LockName,
    /// The fencing mode of the counter that was accessed.
    pub fence: Fence,
    /// The acquisition under which the request was made.
    pub op: u64,
    /// The operation and its result.
    pub deed: Deed,
}

/// When a resource checks fencing tokens. A check rejects any token lower than the highest one seen so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fence {
    /// Tokens are never checked.
    None,
    /// Tokens are checked on writes only, which is the common practice.
    Writes,
    /// Tokens are checked on reads and writes, so the resource sees a new holder's token before that holder acts on a
    /// value that it has read.
    ReadsAndWrites,
}

/// An operation at the protected resource, and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Deed {
    /// The counter was read and had this value.
    Read(u64),
    /// The counter was set to this value.
    Written(u64),
    /// A read was rejected because its token was stale.
    ReadRefused,
    /// A write was rejected because its token was stale.
    WriteRefused,
}

/// A change in the state of a server, network or other component.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// When the state changed.
    pub at: BootTime,
    /// The affected component, such as a server or a worker's network.
    pub of: String,
    /// The new state: [`WORKS`](Self::WORKS), or a description of the fault.
    pub state: String,
}

/// All that happened in a trial, while it goes on. Clones write into the same one.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrialLog(Arc<Mutex<Vec<Line>>>);

impl Fence {
    /// All fencing modes, weakest first.
    pub const ALL: [Self; 3] = [Self::None, Self::Writes, Self::ReadsAndWrites];
}

impl Line {
    /// Which lock it is about, if any.
    fn lock(&self) -> Option<&LockName> {
        match self {
            Self::Effect(effect) => Some(&effect.name),
            Self::Lock(lock_conformance::Line::Event(event)) => Some(&event.name),
            _ => self.probe().map(|probe| &probe.name),
        }
    }

    /// What the service said, if it is that.
    pub(crate) fn probe(&self) -> Option<&Probe> {
        match self {
            Self::Lock(lock_conformance::Line::Probe(probe)) => Some(probe),
            _ => None,
        }
    }
}

impl Fault {
    /// The state of a healthy component.
    pub const WORKS: &'static str = "works";

    /// The state of an operation, such as a failover, that is over.
    pub(crate) const DONE: &'static str = "is done";
}

impl TrialLog {
    pub(crate) fn tell(&self, line: impl Into<Line>) {
        lock(&self.0).push(line.into());
    }

    /// Something is in another state from now on.
    pub(crate) fn fault(&self, of: impl Into<String>, state: impl Into<String>) {
        self.tell(Line::Fault(Fault { at: Clock::system().now(), of: of.into(), state: state.into() }));
    }

    pub(crate) fn lines(&self) -> Vec<Line> {
        lock(&self.0).clone()
    }
}

impl<L: Into<lock_conformance::Line>> From<L> for Line {
    fn from(line: L) -> Self {
        Self::Lock(line.into())
    }
}

/// What happened to the locks.
pub(crate) fn history(lines: &[Line]) -> History {
    History::new(lines.iter().filter_map(|line| match line {
        Line::Lock(line) => Some(line.clone()),
        Line::Trial(_) | Line::Effect(_) | Line::Fault(_) => None,
    }))
}

/// The lines that tell the story of a trial: only one of many locks, and only the service's answers before and after
/// a change. That lock is the one of the `evidence`, or else the first.
pub(crate) fn abridged(mut lines: Vec<Line>, evidence: &[Line]) -> Vec<Line> {
    let name = evidence.iter().chain(&lines).find_map(Line::lock).cloned();
    lines.retain(|line| line.lock().is_none_or(|lock| Some(lock) == name.as_ref()));
    let answers: Vec<_> = lines.iter().enumerate().filter_map(|(place, line)| Some((place, line.probe()?))).collect();
    let tells = |three: &[(usize, &Probe)]| three[0].1.seen != three[1].1.seen || three[1].1.seen != three[2].1.seen;
    let silent: Vec<_> = answers.windows(3).filter(|three| !tells(three)).map(|three| three[1].0).collect();
    let mut place = 0..;
    lines.retain(|_| place.next().is_none_or(|place| silent.binary_search(&place).is_err()));
    lines
}

/// Reads lines of JSON.
pub(crate) fn read(from: impl BufRead) -> io::Result<Vec<Line>> {
    from.lines().map(|line| Ok(serde_json::from_str(&line?)?)).collect()
}

/// Writes lines of JSON.
pub(crate) fn write(lines: &[Line], mut to: impl Write) -> io::Result<()> {
    for line in lines {
        serde_json::to_writer(&mut to, line)?;
        to.write_all(b"\n")?;
    }
    to.flush()
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "no fencing",
            Self::Writes => "fencing on writes only",
            Self::ReadsAndWrites => "fencing on reads and writes",
        })
    }
}

/// What a process says, in a line on its standard output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Said {
    /// Where the resource is.
    Listens(SocketAddr),
    /// Something happened.
    Told(Line),
    /// The order with this number is done, or could not be.
    Done(u64, Option<String>),
}

/// It has to be in the pipe, where it outlives this process, before anything else happens.
pub(crate) fn say(said: &Said) {
    let line = serde_json::to_string(said).expect("what is said is plain data") + "\n";
    let mut output = std::io::stdout().lock();
    if output.write_all(line.as_bytes()).and_then(|()| output.flush()).is_err() {
        // Nobody listens any more.
        std::process::exit(1);
    }
}
