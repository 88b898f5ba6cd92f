//! Records the lock events of one process.
use std::fmt;
use std::sync::{Arc, Mutex};

use lock_core::internal::lock;
use lock_core::{Clock, LockGuard, LockName};

use crate::history::{Became, Event, History, Line, ProcessEvent, What};

/// Records the [`History`] of one process. Clones append to the same history.
#[derive(Clone, Debug)]
pub struct Recorder {
    clock: Clock,
    process: u32,
    log: Arc<Mutex<Log>>,
}

struct Log {
    lines: Vec<Line>,
    /// How many acquisitions have been started.
    acquisitions: u32,
    on_line: Box<dyn FnMut(&Line) + Send>,
}

/// Records the events of one acquisition.
#[derive(Debug)]
pub struct Acquisition {
    recorder: Recorder,
    number: u64,
    name: LockName,
}

impl Recorder {
    /// Creates a recorder for a run with a single process.
    pub fn new(clock: Clock) -> Self {
        Self::of_process(clock, 0, |_| {})
    }

    /// Creates a recorder for one of several processes. `process` must be unique within the run.
    ///
    /// `on_line` is called synchronously with each entry as it is recorded. A request is recorded before it is sent. If
    /// `on_line` writes each entry to a pipe or a file, that output therefore includes every request, even if the
    /// process is killed.
    pub fn of_process(clock: Clock, process: u32, on_line: impl FnMut(&Line) + Send + 'static) -> Self {
        let log = Log { lines: Vec::new(), acquisitions: 0, on_line: Box::new(on_line) };
        Self { clock, process, log: Arc::new(Mutex::new(log)) }
    }

    /// Starts a new acquisition of `name` and records [`What::Asks`]. Call this just before requesting the lock.
    pub fn asks(&self, name: &LockName) -> Acquisition {
        self.begin(name, What::Asks)
    }

    /// Like [`asks`](Self::asks), for a shared lock. It records [`What::AsksShared`].
    pub fn asks_shared(&self, name: &LockName) -> Acquisition {
        self.begin(name, What::AsksShared)
    }

    fn begin(&self, name: &LockName, request: What) -> Acquisition {
        let number = {
            let mut log = lock(&self.log);
            log.acquisitions += 1;
            (u64::from(self.process) << u32::BITS) + u64::from(log.acquisitions)
        };
        let acquisition = Acquisition { recorder: self.clone(), number, name: name.clone() };
        acquisition.record(request);
        acquisition
    }

    /// Records a state change of this process at the current time.
    pub fn becomes(&self, became: Became) {
        self.write(ProcessEvent::new(self.clock.now(), self.process, became).into());
    }

    /// Returns the entries that this process has recorded so far.
    pub fn lines(&self) -> Vec<Line> {
        lock(&self.log).lines.clone()
    }

    /// Returns the entries recorded so far as a [`History`].
    pub fn history(&self) -> History {
        History::new(self.lines())
    }

    fn write(&self, line: Line) {
        let mut log = lock(&self.log);
        (log.on_line)(&line);
        log.lines.push(line);
    }
}

impl Acquisition {
    /// Returns the ID of this acquisition, which is unique within the history.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Records an event at the current time. To keep the events in order, call this from one task at a time.
    pub fn record(&self, what: What) {
        self.recorder.write(Event::new(self.recorder.clock.now(), self.number, self.name.clone(), what).into());
    }

    /// Records the grant of `guard`, with its owner.
    pub(crate) fn record_grant(&self, guard: &LockGuard) {
        let what = What::Granted { token: guard.token(), until: guard.lease().deadline() };
        let event = Event::new(self.recorder.clock.now(), self.number, self.name.clone(), what);
        self.recorder.write(Event { owner: Some(guard.owner().to_string()), ..event }.into());
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("lines", &self.lines.len()).finish_non_exhaustive()
    }
}
