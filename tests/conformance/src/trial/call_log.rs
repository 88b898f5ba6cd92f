//! The log of a case's calls.
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{BootTime, Clock};

/// Every call that a case made, with its response. A failure report includes it.
#[derive(Clone, Debug)]
pub(crate) struct CallLog {
    start: BootTime,
    lines: Arc<Mutex<Vec<String>>>,
}

/// How many calls a failure report includes at most. The limit keeps a case that retries in a loop from flooding the
/// report.
const MAX_LINES: usize = 200;

impl CallLog {
    pub(crate) fn new(clock: &Clock) -> Self {
        Self { start: clock.now(), lines: Arc::default() }
    }

    /// Returns when the attempt started.
    pub(crate) fn start(&self) -> BootTime {
        self.start
    }

    /// Adds one call.
    pub(crate) fn record(&self, sent: BootTime, label: &str, call: &str, response: &dyn fmt::Debug, elapsed: Duration) {
        let at = sent.since(self.start).as_secs_f64();
        let line = format!("{at:8.3} s  {label}: {call} -> {response:?}, after {elapsed:.1?}");
        lock(&self.lines).push(line);
    }

    /// Returns the most recent calls.
    pub(crate) fn lines(&self) -> Vec<String> {
        let lines = lock(&self.lines);
        lines[lines.len().saturating_sub(MAX_LINES)..].to_vec()
    }
}
