//! The event log of a trial, and its stored format.
use std::fmt;
use std::io::{self, BufRead, Write};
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
    Trial(TrialParameters),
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
pub struct TrialParameters {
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
    pub deed: Access,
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
pub enum Access {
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

/// The log of a running trial. Clones append to the same log.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrialLog {
    lines: Arc<Mutex<Vec<Line>>>,
}

impl Fence {
    /// All fencing modes, weakest first.
    pub const ALL: [Self; 3] = [Self::None, Self::Writes, Self::ReadsAndWrites];
}

impl Line {
    /// Returns the lock that this line refers to, if any.
    fn lock(&self) -> Option<&LockName> {
        match self {
            Self::Effect(effect) => Some(&effect.name),
            Self::Lock(lock_conformance::Line::Event(event)) => Some(&event.name),
            _ => self.probe().map(|probe| &probe.name),
        }
    }

    /// Returns the observer's poll of the service, if this line is one.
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

    /// The state of an operation, such as a failover, that has completed.
    pub(crate) const DONE: &'static str = "is done";
}

impl TrialLog {
    pub(crate) fn record(&self, line: impl Into<Line>) {
        lock(&self.lines).push(line.into());
    }

    /// Records that `component` has just entered `state`.
    pub(crate) fn fault(&self, component: impl Into<String>, state: impl Into<String>) {
        self.record(Line::Fault(Fault { at: Clock::system().now(), of: component.into(), state: state.into() }));
    }

    pub(crate) fn lines(&self) -> Vec<Line> {
        lock(&self.lines).clone()
    }
}

impl<L: Into<lock_conformance::Line>> From<L> for Line {
    fn from(line: L) -> Self {
        Self::Lock(line.into())
    }
}

/// Returns the events of locks and worker processes among `lines`.
pub(crate) fn history(lines: &[Line]) -> History {
    History::new(lines.iter().filter_map(|line| match line {
        Line::Lock(line) => Some(line.clone()),
        Line::Trial(_) | Line::Effect(_) | Line::Fault(_) => None,
    }))
}

/// Returns the number of the worker that made the acquisition `op`. That number is stored in the upper 32 bits of `op`.
pub(crate) fn worker_of(op: u64) -> u32 {
    (op >> u32::BITS) as u32
}

/// Shortens a log for a timeline, by removing redundant probes and the lines of all locks but one. The lock that
/// remains is the one that `evidence` refers to. Without evidence, it is the first lock in the log.
pub(crate) fn abridged(mut lines: Vec<Line>, evidence: &[Line]) -> Vec<Line> {
    let name = evidence.iter().chain(&lines).find_map(Line::lock).cloned();
    lines.retain(|line| line.lock().is_none_or(|lock| Some(lock) == name.as_ref()));
    (0..lines.len()).filter(|index| !is_redundant_probe(&lines, *index)).map(|index| lines[index].clone()).collect()
}

/// Returns whether the line at `index` is a probe with the same result as the probes before and after it.
fn is_redundant_probe(lines: &[Line], index: usize) -> bool {
    let Some(probe) = lines[index].probe() else { return false };
    let Some(previous) = lines[..index].iter().rev().find_map(Line::probe) else { return false };
    let Some(next) = lines[index + 1..].iter().find_map(Line::probe) else { return false };
    previous.seen == probe.seen && probe.seen == next.seen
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
