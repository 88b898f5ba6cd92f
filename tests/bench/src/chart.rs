//! Draws fencelock's throughput relative to that of its peers, the other lock clients that it is compared with. Each
//! load gets one panel of bars.
use lock_matrix::Kind;
use maud::{Html, html};

use crate::comparison::Comparison;
use crate::peers::Peer;
use crate::table::backend_name;

// All lengths are in pixels.
const LABELS_WIDTH: usize = 250;
const PANEL_WIDTH: usize = 150;
const ROW_HEIGHT: usize = 36;
const BAR_HEIGHT: usize = 16;
const HEADER_HEIGHT: usize = 74;

/// The length of a bar whose ratio is 1.
const UNIT: f64 = 60.0;
/// A higher ratio is drawn with the same length as this one.
const MAX_RATIO: f64 = 1.5;

const STYLE: &str = "svg { font: 12px system-ui, sans-serif; background: #fff; fill: #1f2328 } \
    rect { fill: #3b78c3 } rect.unleased { fill: #afb8c1 } line { stroke: #1f2328 } \
    line.peer { stroke: #6e7781; stroke-dasharray: 3 } .title { font-weight: 600 } .muted { fill: #6e7781 } \
    @media (prefers-color-scheme: dark) { svg { background: #0d1117; fill: #e6edf3 } .muted { fill: #9198a1 } \
    line { stroke: #e6edf3 } rect.unleased { fill: #57606a } }";

/// The results of one load. All series have bars for the same peers.
pub(crate) struct Series {
    pub(crate) title: String,
    pub(crate) bars: Vec<Bar>,
}

pub(crate) struct Bar {
    pub(crate) kind: Kind,
    pub(crate) peer: Peer,
    pub(crate) comparison: Comparison,
}

pub(crate) fn draw(series: &[Series]) -> String {
    let rows = series.first().map_or(&[][..], |first| &first.bars);
    let width = LABELS_WIDTH + PANEL_WIDTH * series.len();
    let height = top(rows.len()) + 4;
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (width) " " (height) } width=(width) {
            style { (Html::from_already_escaped_const(STYLE)) }
            text.title x="8" y="18" { "Throughput relative to a peer: the median of the runs, and their range" }
            text.muted x="8" y="34" { "The dashed line is the peer. A grey bar has a peer that stores no lease." }
            @for (row, bar) in rows.iter().enumerate() {
                text x="8" y=(top(row) + 10) { (backend_name(bar.kind)) " / " (bar.peer.name()) }
                text.muted x="8" y=(top(row) + 24) { "peer lacks " (bar.peer.lacks()) }
            }
            @for (index, series) in series.iter().enumerate() {
                g transform={ "translate(" (LABELS_WIDTH + index * PANEL_WIDTH) ")" } { (panel(series)) }
            }
        }
    };
    svg.into_string() + "\n"
}

fn panel(series: &Series) -> Html {
    html! {
        text.title y=(HEADER_HEIGHT - 14) { (series.title) }
        @for (row, Bar { peer, comparison, .. }) in series.bars.iter().enumerate() {
            @let ratio = comparison.median.ratio().unwrap();
            @let lowest = length(comparison.lowest.ratio().unwrap());
            @let highest = length(comparison.highest.ratio().unwrap());
            @let middle = top(row) + 4 + BAR_HEIGHT / 2;
            rect.unleased[!peer.stores_lease()] y=(top(row) + 4) width=(length(ratio)) height=(BAR_HEIGHT) {}
            line x1=(lowest) x2=(highest) y1=(middle) y2=(middle) {}
            text x=(highest.max(UNIT) + 6.0) y=(middle + 4) { (format!("{ratio:.2}")) }
        }
        line.peer x1=(UNIT) x2=(UNIT) y1=(HEADER_HEIGHT - 4) y2=(top(series.bars.len())) {}
    }
}

fn length(ratio: f64) -> f64 {
    (ratio.min(MAX_RATIO) * UNIT).ceil()
}

fn top(row: usize) -> usize {
    HEADER_HEIGHT + row * ROW_HEIGHT
}
