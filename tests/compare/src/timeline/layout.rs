//! Computes the coordinates of a timeline's columns and rows.
use lock_core::BootTime;

use super::bars::{Bar, Lane};
use super::moments::Moment;
use crate::trial_log::Fence;

/// The width of a timeline, chosen to fit the screen of a phone. All lengths are in pixels.
pub(super) const WIDTH: f64 = 360.0;

/// The space for the column headings, above the lanes.
pub(super) const HEADER_HEIGHT: f64 = 82.0;

pub(super) const LINE_HEIGHT: f64 = 13.0;
const LANE_WIDTH: f64 = 23.0;
const FIRST_LANE: f64 = 47.0;

/// The average width of a letter, in the widest common font.
const LETTER_WIDTH: f64 = 6.2;
const BOLD_LETTER_WIDTH: f64 = 7.6;

/// How much the gap between two rows grows with each tenfold increase in the time between their events.
const GAP_PER_DECADE: f64 = 7.0;

/// The columns and rows of a timeline.
///
/// Each row is as high as its text needs. The vertical axis is not to scale, because the decisive events may be only a
/// millisecond apart.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) lanes: Vec<Lane>,
    pub(super) resources: Vec<ResourceColumn>,
    pub(super) rows: Vec<Row>,
    pub(super) height: f64,
}

/// A column for one or more counters that had identical accesses.
#[derive(Debug)]
pub(super) struct ResourceColumn {
    pub(super) heading: &'static str,
    /// The fencing mode of one of those counters.
    pub(super) fence: Fence,
}

#[derive(Debug)]
pub(super) struct Row {
    pub(super) y: f64,
    pub(super) text: Vec<String>,
    pub(super) moment: Moment,
}

impl Layout {
    /// Lays out `moments`, which must not be empty.
    pub(super) fn new(moments: Vec<Moment>, bars: &[Bar]) -> Self {
        let mut lanes: Vec<_> =
            bars.iter().map(|bar| bar.lane).chain(moments.iter().map(|moment| moment.lane)).collect();
        lanes.sort_unstable();
        lanes.dedup();
        let resources = resources(&moments);
        let mut layout = Self { lanes, resources, rows: Vec::new(), height: HEADER_HEIGHT + LINE_HEIGHT };

        let mut last = moments[0].at;
        for moment in moments {
            let millis = moment.at.since(last).as_secs_f64() * 1e3;
            last = moment.at;
            let decades_above_10_ms = (millis / 10.0).max(1.0).log10();
            let y = layout.height + GAP_PER_DECADE * decades_above_10_ms;

            let letter_width = if moment.is_violation { BOLD_LETTER_WIDTH } else { LETTER_WIDTH };
            let letters_per_line = ((WIDTH - layout.text_x()) / letter_width) as usize;
            let text: Vec<_> = textwrap::wrap(&moment.text, letters_per_line).into_iter().map(String::from).collect();
            layout.height = y + LINE_HEIGHT * text.len() as f64 + 5.0;
            layout.rows.push(Row { y: round_to_tenth(y), text, moment });
        }
        layout
    }

    /// Returns the x coordinate of a column's center.
    pub(super) fn x(&self, column: usize) -> f64 {
        FIRST_LANE + LANE_WIDTH * column as f64
    }

    pub(super) fn lane_x(&self, lane: Lane) -> f64 {
        self.x(self.lanes.iter().position(|other| *other == lane).unwrap_or_default())
    }

    /// Returns the CSS class that gives a worker its colour.
    pub(super) fn colour(&self, worker: Lane) -> &'static str {
        if self.lanes.first() == Some(&worker) { "worker-1" } else { "worker-2" }
    }

    /// Returns the x coordinate at which the text of each row starts.
    pub(super) fn text_x(&self) -> f64 {
        self.x(self.lanes.len() + self.resources.len()) - LANE_WIDTH / 4.0
    }

    /// Returns the y coordinate of a time, interpolated between the rows before and after it.
    pub(super) fn y(&self, at: BootTime) -> f64 {
        let next = self.rows.partition_point(|row| row.moment.at < at);
        if next == 0 {
            return self.rows[0].y - 4.0;
        }
        let Some(after) = self.rows.get(next) else { return self.height };
        let before = &self.rows[next - 1];
        let elapsed = at.since(before.moment.at).as_secs_f64();
        let interval = after.moment.at.since(before.moment.at).as_secs_f64();
        round_to_tenth(before.y + (after.y - before.y) * elapsed / interval)
    }
}

pub(crate) fn round_to_tenth(length: f64) -> f64 {
    (length * 10.0).round() / 10.0
}

/// Returns the columns of the counters that were accessed. Counters with adjacent fencing modes share a column if their
/// accesses were identical.
fn resources(moments: &[Moment]) -> Vec<ResourceColumn> {
    const UNFENCED: ResourceColumn = ResourceColumn { heading: "resource", fence: Fence::None };
    const WRITE_FENCED: ResourceColumn = ResourceColumn { heading: "write-fenced", fence: Fence::Writes };
    const FENCED: ResourceColumn = ResourceColumn { heading: "fenced resource", fence: Fence::ReadsAndWrites };

    let differ = |one: Fence, other: Fence| {
        moments.iter().any(|moment| moment.accesses[one as usize] != moment.accesses[other as usize])
    };
    let write_checks_matter = differ(Fence::None, Fence::Writes);
    let read_checks_matter = differ(Fence::Writes, Fence::ReadsAndWrites);
    let mut columns = if write_checks_matter && read_checks_matter {
        vec![UNFENCED, WRITE_FENCED, FENCED]
    } else if write_checks_matter {
        vec![UNFENCED, FENCED]
    } else if read_checks_matter {
        vec![WRITE_FENCED, FENCED]
    } else {
        vec![UNFENCED]
    };
    columns.retain(|column| moments.iter().any(|moment| moment.accesses[column.fence as usize].is_some()));
    columns
}
