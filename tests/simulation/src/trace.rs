//! The events of a run, and its first violation.
use std::fmt;
use std::time::Duration;

/// How many events a failure shows.
const EXCERPT_LINES: usize = 30;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) at: Duration,
    /// The lock that it concerns, if any.
    pub(crate) lock: Option<String>,
    pub(crate) message: String,
}

#[derive(Debug)]
struct Event {
    at: Duration,
    /// The locks that it concerns. An event without one concerns all.
    locks: Vec<String>,
    text: String,
}

#[derive(Debug, Default)]
pub(crate) struct Trace {
    /// `None` unless events are recorded. Formatting them would take most of a run's time.
    events: Option<Vec<Event>>,
    pub(crate) violation: Option<Violation>,
}

impl Trace {
    pub(crate) fn new(records_events: bool) -> Self {
        Self { events: records_events.then(Vec::new), ..Self::default() }
    }

    pub(crate) fn push(&mut self, at: Duration, locks: &[impl AsRef<str>], text: fmt::Arguments<'_>) {
        if let (Some(events), None) = (&mut self.events, &self.violation) {
            let locks = Vec::from_iter(locks.iter().map(|lock| family(lock.as_ref()).to_owned()));
            events.push(Event { at, locks, text: text.to_string() });
        }
    }

    pub(crate) fn all(&self) -> String {
        self.events.iter().flatten().map(|event| format!("{event}\n")).collect()
    }

    /// Returns the last events that concern the lock of the violation.
    pub(crate) fn excerpt(&self) -> String {
        let lock = self.violation.as_ref().and_then(|violation| violation.lock.as_deref()).map(family);
        let is_relevant =
            |event: &&Event| lock.is_none_or(|lock| event.locks.is_empty() || event.locks.iter().any(|of| of == lock));
        let events = Vec::from_iter(self.events.iter().flatten().filter(is_relevant));
        events[events.len().saturating_sub(EXCERPT_LINES)..].iter().map(|event| format!("{event}\n")).collect()
    }
}

/// Returns the semaphore's name for its gate and slots, and otherwise the lock's own.
fn family(lock: &str) -> &str {
    lock.split_once('/').map_or(lock, |(family, _)| family)
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.3}  {}", self.at.as_secs_f64(), self.text)
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.3}  VIOLATION: {}", self.at.as_secs_f64(), self.message)
    }
}
