//! When each process of a history was paused, closed its clients and exited.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::BootTime;

use crate::history::{Became, History};

/// The state changes of one process.
#[derive(Default)]
pub(crate) struct ProcessTimeline {
    /// The start and the end of each pause.
    pub(crate) stops: Vec<(BootTime, BootTime)>,
    pub(crate) closed: Option<BootTime>,
    pub(crate) dead: Option<BootTime>,
}

const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

impl History {
    pub(crate) fn timelines(&self) -> HashMap<u32, ProcessTimeline> {
        let mut timelines: HashMap<u32, ProcessTimeline> = HashMap::new();
        for event in self.processes() {
            let timeline = timelines.entry(event.process).or_default();
            match event.became {
                Became::Stopped => timeline.stops.push((event.at, NEVER)),
                // One resume ends all earlier stops.
                Became::Running => {
                    let open = timeline.stops.iter_mut().filter(|(_, until)| *until == NEVER);
                    open.for_each(|(_, until)| *until = event.at);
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
        self.stops.iter().filter(|(_, until)| *until == NEVER).map(|(from, _)| *from).chain([dead]).min()
    }

    /// Returns when the last call of an acquisition that `ended` is sent, apart from a delay of up to `late`. A call
    /// that a pause interrupts is sent when the process resumes.
    pub(crate) fn last_call(&self, ended: BootTime, late: Duration) -> BootTime {
        let mut stops = self.stops.clone();
        stops.sort_unstable();
        stops
            .into_iter()
            .fold(ended, |ended, (from, until)| if from <= ended + late { ended.max(until) } else { ended })
    }
}
