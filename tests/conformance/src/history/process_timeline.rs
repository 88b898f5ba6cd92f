//! Tracks when each process of a history was paused, when it closed its clients, and when it exited.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::BootTime;

use crate::history::{Became, History};

/// The state changes of one process.
#[derive(Default)]
pub(crate) struct ProcessTimeline {
    pub(crate) stops: Vec<Stop>,
    pub(crate) closed: Option<BootTime>,
    pub(crate) dead: Option<BootTime>,
}

/// A period in which a process was paused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stop {
    from: BootTime,
    /// When the process was resumed, or [`NEVER`] if it was not resumed.
    until: BootTime,
}

const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

impl History {
    pub(crate) fn timelines(&self) -> HashMap<u32, ProcessTimeline> {
        let mut timelines: HashMap<u32, ProcessTimeline> = HashMap::new();
        for event in self.processes() {
            let timeline = timelines.entry(event.process).or_default();
            match event.became {
                Became::Stopped => timeline.stops.push(Stop { from: event.at, until: NEVER }),
                // One resume ends all earlier stops.
                Became::Running => {
                    for stop in &mut timeline.stops {
                        if stop.until == NEVER {
                            stop.until = event.at;
                        }
                    }
                }
                Became::Closed => timeline.closed = timeline.closed.or(Some(event.at)),
                Became::Dead => timeline.dead = Some(event.at),
            }
        }
        timelines
    }
}

impl ProcessTimeline {
    /// Returns the last time at which a dead process was running, or `None` if the process has not died. That is the
    /// time of its death, unless it was stopped earlier and never resumed.
    pub(crate) fn last_active(&self) -> Option<BootTime> {
        let dead = self.dead?;
        let never_resumed = self.stops.iter().filter(|stop| stop.until == NEVER);
        never_resumed.map(|stop| stop.from).chain([dead]).min()
    }

    /// Returns when the process sends the last call for an acquisition that ended at the time `ended`.
    ///
    /// That is normally `ended` itself. However, the call can be delayed by up to `late`. If the process is paused
    /// before that delay is over, the call is sent only when the process resumes. The result accounts for such pauses,
    /// but does not include the delay itself.
    pub(crate) fn last_call(&self, ended: BootTime, late: Duration) -> BootTime {
        let mut stops = self.stops.clone();
        stops.sort_unstable();
        let mut sent = ended;
        for stop in stops {
            if stop.from <= sent + late {
                sent = sent.max(stop.until);
            }
        }
        sent
    }
}
