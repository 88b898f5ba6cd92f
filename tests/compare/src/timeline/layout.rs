//! Where everything is in a picture.
use lock_core::BootTime;

use super::bars::{Bar, Lane};
use super::moments::Moment;
use crate::trial_log::Fence;

/// Narrow enough for a phone. All lengths are in its pixels.
pub(super) const WIDTH: f64 = 360.0;

/// Where the lines begin on which the headings stand.
pub(super) const HEAD: f64 = 82.0;

pub(super) const LINE: f64 = 13.0;
const LANE: f64 = 23.0;
const FIRST_LANE: f64 = 47.0;

/// The average width of a letter, in the widest common font.
const LETTER: f64 = 6.2;
const BOLD_LETTER: f64 = 7.6;

/// How much longer a gap gets when ten times as much time passes.
const DECADE: f64 = 7.0;

/// Time runs down. A row is as high as its words need, however long it lasted: what decides everything may take a
/// millisecond.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) lanes: Vec<Lane>,
    pub(super) resources: Vec<Resource>,
    pub(super) rows: Vec<Row>,
    pub(super) height: f64,
}

/// A column for the resources with which the same happened.
#[derive(Debug)]
pub(super) struct Resource {
    pub(super) heading: &'static str,
    /// One of them.
    pub(super) fence: usize,
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) y: f64,
    pub(super) text: Vec<String>,
    pub(super) moment: Moment,
}

impl Layout {
    /// There is always at least one moment.
    pub(super) fn new(moments: Vec<Moment>, bars: &[Bar]) -> Self {
        let mut lanes: Vec<_> =
            bars.iter().map(|bar| bar.lane).chain(moments.iter().map(|moment| moment.lane)).collect();
        lanes.sort_unstable();
        lanes.dedup();
        let resources = resources(&moments);
        let mut layout = Self { lanes, resources, rows: Vec::new(), height: HEAD + LINE };
        let mut last = moments[0].at;
        for moment in moments {
            let millis = moment.at.since(last).as_secs_f64() * 1e3;
            last = moment.at;
            let y = layout.height + DECADE * (millis / 10.0).max(1.0).log10();
            let letter = if moment.is_wrong { BOLD_LETTER } else { LETTER };
            let letters = ((WIDTH - layout.text()) / letter) as usize;
            let text: Vec<_> = textwrap::wrap(&moment.says, letters).into_iter().map(String::from).collect();
            layout.height = y + LINE * text.len() as f64 + 5.0;
            layout.rows.push(Row { y: tenth(y), text, moment });
        }
        layout
    }

    /// The middle of a column.
    pub(super) fn x(&self, column: usize) -> f64 {
        FIRST_LANE + LANE * column as f64
    }

    pub(super) fn lane(&self, lane: Lane) -> f64 {
        self.x(self.lanes.iter().position(|other| *other == lane).unwrap_or_default())
    }

    /// The class that gives a worker its colour.
    pub(super) fn colour(&self, worker: Lane) -> &'static str {
        if self.lanes.first() == Some(&worker) { "worker-1" } else { "worker-2" }
    }

    /// Where the words begin.
    pub(super) fn text(&self) -> f64 {
        self.x(self.lanes.len() + self.resources.len()) - LANE / 4.0
    }

    /// Where a moment is: between two rows in proportion.
    pub(super) fn y(&self, at: BootTime) -> f64 {
        let next = self.rows.partition_point(|row| row.moment.at < at);
        let (Some(row), Some(before)) = (self.rows.get(next), next.checked_sub(1).map(|before| &self.rows[before]))
        else {
            return if next == 0 { self.rows[0].y - 4.0 } else { self.height };
        };
        let whole = row.moment.at.since(before.moment.at).as_secs_f64();
        tenth(before.y + (row.y - before.y) * at.since(before.moment.at).as_secs_f64() / whole)
    }
}

fn tenth(length: f64) -> f64 {
    (length * 10.0).round() / 10.0
}

/// If the same happened at all of them, they share a column.
fn resources(moments: &[Moment]) -> Vec<Resource> {
    if moments.iter().all(|moment| moment.deeds == [None; 3]) {
        return Vec::new();
    }
    let are_alike = |one: Fence, other: Fence| {
        moments.iter().all(|moment| moment.deeds[one as usize] == moment.deeds[other as usize])
    };
    let [none, writes, all] = Fence::ALL;
    let headings: &[_] = match (are_alike(none, writes), are_alike(writes, all)) {
        (true, true) => &[("resource", none)],
        (true, false) => &[("write-fenced", writes), ("fenced resource", all)],
        (false, true) => &[("resource", none), ("fenced resource", all)],
        (false, false) => &[("resource", none), ("write-fenced", writes), ("fenced resource", all)],
    };
    let resources = headings.iter().map(|(heading, fence)| Resource { heading, fence: *fence as usize });
    resources.filter(|resource| moments.iter().any(|moment| moment.deeds[resource.fence].is_some())).collect()
}
