//! Draws fencelock's throughput relative to that of its peers, the other lock clients that it is compared with. Each
//! series gets one panel of bars.
use lock_matrix::Kind;
use maud::{Markup, PreEscaped, html};

use crate::peers;
use crate::table::backend_name;

// All lengths are in pixels.
const LABELS_WIDTH: usize = 230;
const PANEL_WIDTH: usize = 200;
const ROW_HEIGHT: usize = 22;
const HEADER_HEIGHT: usize = 46;

/// The length of a bar whose ratio is 1.
const UNIT: f64 = 110.0;
/// A higher ratio is drawn with the same length as this one.
const MAX_RATIO: f64 = 1.4;

const STYLE: &str = "svg { font: 12px system-ui, sans-serif; background: #fff; fill: #1f2328 } \
    rect { fill: #3b78c3 } line { stroke: #6e7781; stroke-dasharray: 3 } \
    .title { font-weight: 600 } .muted { fill: #6e7781 } \
    @media (prefers-color-scheme: dark) { svg { background: #0d1117; fill: #e6edf3 } .muted { fill: #9198a1 } }";

/// The results of one workload.
pub(crate) struct Series {
    pub(crate) title: String,
    /// For each backend, its throughput divided by its peer's, or `None` if the backend has no peer.
    pub(crate) ratios: Vec<Option<f64>>,
}

pub(crate) fn draw(backends: &[Kind], series: &[Series]) -> String {
    let width = LABELS_WIDTH + PANEL_WIDTH * series.len().max(1);
    let height = HEADER_HEIGHT + ROW_HEIGHT * backends.len() + 8;
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (width) " " (height) } width=(width) {
            style { (PreEscaped(STYLE)) }
            text.title x="8" y="18" { "Relative throughput" }
            @for (row, kind) in backends.iter().enumerate() {
                text x="8" y=(baseline(row)) { (backend_name(*kind)) }
                text.muted x="100" y=(baseline(row)) { (peers::name(*kind).unwrap_or("no peer")) }
            }
            @for (index, series) in series.iter().enumerate() {
                g transform={ "translate(" (LABELS_WIDTH + index * PANEL_WIDTH) ")" } { (panel(series)) }
            }
        }
    };
    svg.into_string() + "\n"
}

fn panel(series: &Series) -> Markup {
    html! {
        text.title y="18" { (series.title) }
        text.muted x=(UNIT) y=(HEADER_HEIGHT - 8) text-anchor="middle" { "peer" }
        line x1=(UNIT) x2=(UNIT) y1=(HEADER_HEIGHT - 4) y2=(HEADER_HEIGHT + ROW_HEIGHT * series.ratios.len()) {}
        @for (row, ratio) in series.ratios.iter().enumerate() {
            @if let Some(ratio) = ratio {
                @let length = (ratio.min(MAX_RATIO) * UNIT).ceil();
                rect y=(HEADER_HEIGHT + row * ROW_HEIGHT + 3) width=(length) height=(ROW_HEIGHT - 6) {}
                text x=(length.max(UNIT) + 6.0) y=(baseline(row)) { (format!("{ratio:.2}")) }
            }
        }
    }
}

fn baseline(row: usize) -> usize {
    HEADER_HEIGHT + row * ROW_HEIGHT + 15
}
