//! The events of a run, and its first violation.
use std::fmt;
use std::time::Duration;

/// How many events a failure shows.
const EXCERPT_LINES: usize = 30;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) at: Duration,
    /// The lock that the violation concerns, if any.
    pub(crate) lock: Option<String>,
    pub(crate) message: String,
}

#[derive(Debug)]
struct Event {
    at: Duration,
    /// The locks that the event concerns. If this is empty, the event concerns all locks.
    locks: Vec<String>,
    text: String,
}

/// Whether a run records its events. Formatting them would take most of the time of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Events {
    Recorded,
    Discarded,
}

#[derive(Debug)]
pub(crate) struct Trace {
    records_events: bool,
    events: Vec<Event>,
    pub(crate) violation: Option<Violation>,
}

impl Trace {
    pub(crate) fn new(events: Events) -> Self {
        Self { records_events: events == Events::Recorded, events: Vec::new(), violation: None }
    }

    pub(crate) fn push(&mut self, at: Duration, locks: &[impl AsRef<str>], text: fmt::Arguments<'_>) {
        if self.records_events && self.violation.is_none() {
            let locks = Vec::from_iter(locks.iter().map(|lock| base_name(lock.as_ref()).to_owned()));
            self.events.push(Event { at, locks, text: text.to_string() });
        }
    }

    pub(crate) fn all(&self) -> String {
        self.events.iter().map(|event| format!("{event}\n")).collect()
    }

    /// Returns the last events that concern the lock of the violation.
    pub(crate) fn excerpt(&self) -> String {
        let mut events = Vec::from_iter(&self.events);
        if let Some(Violation { lock: Some(lock), .. }) = &self.violation {
            events.retain(|event| event.concerns(lock));
        }
        let first = events.len().saturating_sub(EXCERPT_LINES);
        events[first..].iter().map(|event| format!("{event}\n")).collect()
    }
}

/// Returns the name that the application uses for `lock`, which may belong to a semaphore or a ticket.
fn base_name(lock: &str) -> &str {
    if lock.starts_with("@ticket:") {
        // The scenarios with tickets have only this lock.
        return "a";
    }
    lock.split_once('/').map_or(lock, |(base_name, _)| base_name)
}

impl Event {
    fn concerns(&self, lock: &str) -> bool {
        self.locks.is_empty() || self.locks.iter().any(|name| name == base_name(lock))
    }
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
