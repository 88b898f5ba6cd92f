//! When each process of a history was paused, closed its clients and exited.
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
    /// [`NEVER`] if the process was not resumed.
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
    /// Returns when a dead process last ran: at its death, or at a stop from which it was never resumed.
    pub(crate) fn last_active(&self) -> Option<BootTime> {
        let dead = self.dead?;
        let never_resumed = self.stops.iter().filter(|stop| stop.until == NEVER);
        never_resumed.map(|stop| stop.from).chain([dead]).min()
    }

    /// Returns when the last call of an acquisition that `ended` is sent, apart from a delay of up to `late`. A call
    /// that a pause interrupts is sent when the process resumes.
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
