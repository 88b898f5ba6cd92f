//! Renders a timeline as SVG.
use lock_conformance::{Hold, What};
use lock_core::BootTime;
use maud::{Html, html};

use super::bars::{self, Bar, BarKind, Lane};
use super::layout::{HEADER_HEIGHT, LINE_HEIGHT, Layout, Row, WIDTH};
use super::moments::{self, CheckedAccess};
use super::{STYLE, Trace};
use crate::span::Span;
use crate::trial_log::{Access, Line};

/// Draws a trial for a page that includes the [`STYLE`]. The result is empty if the log has no events.
pub(crate) fn draw(title: &str, lines: &[Line]) -> Html {
    svg(title, lines, &html!())
}

/// Draws a trial as a standalone SVG file.
pub(crate) fn draw_standalone(title: &str, lines: &[Line]) -> Html {
    svg(title, lines, &html! { style { (STYLE) } })
}

fn svg(title: &str, lines: &[Line], style: &Html) -> Html {
    let trace = Trace::of(lines);
    let moments = moments::collect(&trace);
    if moments.is_empty() {
        return html!();
    }
    let begin = moments[0].at;
    let end = moments[moments.len() - 1].at;
    let format_time = |at: BootTime| {
        let seconds = at.since(begin).as_secs_f64();
        // The column has room for five characters.
        if seconds < 99.99 { format!("{seconds:.2}") } else { format!("{seconds:.1}") }
    };
    let alt_text: Vec<_> =
        moments.iter().map(|moment| format!("{} s: {}", format_time(moment.at), moment.text)).collect();
    let bars = bars::collect(&trace, end);
    let layout = Layout::new(moments, &bars);
    let height = layout.height.ceil();
    let extensions = trace.history.events().iter().filter(|event| matches!(event.what, What::Extended { .. }));

    html! {
        svg.picture xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (height) }
            width=(WIDTH) height=(height) role="img" aria-label={ (title) ". " (alt_text.join(" ")) } {
            (style)
            (draw_columns(&layout))
            @for overlap in overlaps(&trace.holds) {
                rect.both x=(layout.x(0) - 11.0) y=(layout.y(overlap.start)) width=(layout.x(2) - layout.x(0) - 1.0)
                    height=(layout.y(overlap.end) - layout.y(overlap.start)) {}
            }
            @for bar in &bars { (draw_bar(&layout, bar)) }
            @for event in extensions {
                @let x = layout.lane_x(Lane::Worker(event.process()));
                @let y = layout.y(event.at);
                line.extended x1=(x - 6.0) x2=(x + 6.0) y1=(y) y2=(y) {}
            }
            @for (number, row) in layout.rows.iter().enumerate() {
                @let timestamp = format_time(row.moment.at);
                @if number == 0 || format_time(layout.rows[number - 1].moment.at) != timestamp {
                    text.time x="30" y=(row.y + 4.0) { (timestamp) }
                }
                (draw_row(&layout, row))
            }
        }
    }
}

impl Lane {
    fn heading(self) -> String {
        match self {
            Self::Worker(number) => format!("worker {number}"),
            Self::Service => "lock service".to_owned(),
            Self::Faults => "faults".to_owned(),
        }
    }
}

/// Draws the heading and the vertical line of each column.
fn draw_columns(layout: &Layout) -> Html {
    let mut headings = Vec::from_iter(layout.lanes.iter().map(|lane| lane.heading()));
    headings.extend(layout.resources.iter().map(|resource| resource.heading.to_owned()));
    let baseline = HEADER_HEIGHT - 8.0;
    html! {
        text.time x="30" y=(baseline) { "s" }
        @for (column, heading) in headings.iter().enumerate() {
            text transform={ "translate(" (layout.x(column) + 3.0) " " (baseline) ") rotate(-45)" } { (heading) }
            line.lane x1=(layout.x(column)) x2=(layout.x(column)) y1=(HEADER_HEIGHT) y2=(layout.height) {}
        }
    }
}

/// Returns the spans in which two consecutive holders both considered the lock theirs.
fn overlaps(holds: &[Hold]) -> Vec<Span> {
    let mut overlaps = Vec::new();
    for (earlier, later) in holds.iter().zip(holds.iter().skip(1)) {
        let end = earlier.end.min(later.end);
        if later.granted < end {
            overlaps.push(Span::new(later.granted, end));
        }
    }
    overlaps
}

fn draw_bar(layout: &Layout, bar: &Bar) -> Html {
    let class = match bar.kind {
        BarKind::Waiting => "waits".to_owned(),
        BarKind::HeldBy(worker) => format!("has {}", layout.colour(Lane::Worker(worker))),
        BarKind::HeldByUnknown => "has unknown".to_owned(),
        BarKind::Paused => "paused".to_owned(),
        BarKind::Dead => "dead".to_owned(),
        BarKind::Faulty => "broken".to_owned(),
    };
    let x = layout.lane_x(bar.lane);
    html! { line class=(class) x1=(x) x2=(x) y1=(layout.y(bar.from)) y2=(layout.y(bar.until)) {} }
}

/// Draws the text of a row, and its accesses to the resource.
fn draw_row(layout: &Layout, row: &Row) -> Html {
    let x = layout.lane_x(row.moment.lane);
    let text_x = layout.text_x();
    html! {
        line.leads x1=(x) x2=(text_x - 3.0) y1=(row.y) y2=(row.y) {}
        circle cx=(x) cy=(row.y) r="2.5" {}
        @for (column, resource) in layout.resources.iter().enumerate() {
            @if let Some(checked) = row.moment.accesses[resource.fence as usize] {
                (draw_access(layout.x(layout.lanes.len() + column), row.y, checked, layout.colour(row.moment.lane)))
            }
        }
        text.wrong[row.moment.is_violation] y=(row.y + 4.0) {
            @for (number, line) in row.text.iter().enumerate() {
                @let line_feed = if number == 0 { None } else { Some(LINE_HEIGHT) };
                tspan x=(text_x) dy=[line_feed] { (line) }
            }
        }
    }
}

fn draw_access(x: f64, y: f64, checked: CheckedAccess, colour: &str) -> Html {
    let (class, shown) = match checked.access {
        Access::Read(value) => ("read", value.to_string()),
        Access::Written(value) => ("written", value.to_string()),
        Access::ReadRefused | Access::WriteRefused => ("refused", "✕".to_owned()),
    };
    html! {
        g class={ (class) " " (colour) @if checked.is_violation { " wrong" } } {
            rect x=(x - 8.0) y=(y - 7.0) width="16" height="14" rx="3" {}
            text x=(x) y=(y + 4.0) { (shown) }
        }
    }
}
