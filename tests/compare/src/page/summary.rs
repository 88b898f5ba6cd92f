//! The summary, as a table of the page and as a picture of its own.
use maud::{Markup, PreEscaped, html};

use crate::deployments::deployment;
use crate::picture::STYLE;
use crate::report::{Report, UNTESTED};
use crate::summary::{Cause, HEADINGS, NONE_FOUND, RECOVERIES};
use crate::throughput::TASKS;

const ROW: usize = 22;
const MARGIN: usize = 12;

/// The width of a character in the picture's font, with some room for wider fonts.
const CHARACTER: usize = 7;

/// The length of the bar for the highest throughput.
const BAR: u64 = 90;

impl Report {
    pub(super) fn summary_table(&self) -> Markup {
        let rows = self.summary();
        if rows.is_empty() {
            return html! { @if !self.cells.is_empty() { p { "This run is incomplete, so it has no summary." } } };
        }
        html! {
            table.summary #answers {
                thead { tr { @for heading in HEADINGS { th scope="col" { (heading) } } } }
                tbody {
                    @for row in rows {
                        tr {
                            @let about = deployment(row.deployment).map(|found| found.about);
                            th scope="row" title=[about] { (row.deployment) }
                            (causes(&row.two_holders, row.caveat(), "fair"))
                            (causes(&row.fencing_failures, row.caveat(), "bad"))
                            @for (scenario, time) in RECOVERIES.iter().zip(&row.recoveries) {
                                td.number { (self.link(scenario, row.deployment, &time.replace(' ', "\u{a0}"))) }
                            }
                            td.number { (row.texts()[5]) }
                        }
                    }
                }
            }
            p.note {
                "The crash columns show the time until the next grant, with short timeouts. Cycles/s counts acquire "
                "and release cycles of " (TASKS) " tasks without faults. Select an entry to see its timeline."
            }
        }
    }

    /// Returns the summary as SVG, if there is one.
    pub(super) fn summary_picture(&self) -> Option<Markup> {
        let rows = self.summary();
        let highest = rows.iter().map(|row| row.throughput.unwrap_or(0)).max()?.max(1);
        let texts = Vec::from_iter(rows.iter().map(|row| row.texts()));
        // The left edge of each column, and of the bars.
        let mut left = [MARGIN; HEADINGS.len() + 1];
        for (column, heading) in HEADINGS.iter().enumerate() {
            let longest = texts.iter().map(|texts| texts[column].chars().count()).fold(heading.len(), usize::max);
            left[column + 1] = left[column] + longest * CHARACTER + MARGIN;
        }
        let width = left[6] + BAR as usize + MARGIN;
        let height = (rows.len() + 1) * ROW + MARGIN;
        let text = |column: usize, row: usize, class: &str, text: &str| {
            let is_number = column >= 3;
            let x = if is_number { left[column + 1] - MARGIN } else { left[column] };
            html! { text class=(class) x=(x) y=((row + 1) * ROW) text-anchor=[is_number.then_some("end")] { (text) } }
        };
        let class = |column: usize, text: &str| match column {
            1 | 2 if text == NONE_FOUND => "good",
            1 | 2 if text.starts_with(UNTESTED) => "untested",
            1 => "fair",
            2 => "bad",
            _ => "",
        };
        Some(html! {
            svg.picture.overview xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (width) " " (height) }
                width=(width) height=(height) role="img" aria-label="Summary of the fault-injection results" {
                style { (PreEscaped(STYLE)) (PreEscaped(include_str!("summary.css"))) }
                @for (column, heading) in HEADINGS.iter().enumerate() { (text(column, 0, "heading", heading)) }
                @for (index, (row, texts)) in rows.iter().zip(&texts).enumerate() {
                    @let top = (index + 1) * ROW + 7;
                    line.lane x1=(MARGIN) x2=(width - MARGIN) y1=(top) y2=(top) {}
                    @for (column, shown) in texts.iter().enumerate() {
                        (text(column, index + 1, class(column, shown), shown))
                    }
                    @let length = (row.throughput.unwrap_or(0) * BAR).div_ceil(highest);
                    rect x=(left[6]) y=(top + 6) width=(length) height="10" {}
                }
            }
        })
    }
}

fn causes(causes: &[Cause], caveat: Option<String>, class: &str) -> Markup {
    html! {
        @if causes.is_empty() {
            @if let Some(caveat) = caveat { td { (caveat) } } @else { td.good { (NONE_FOUND) } }
        } @else {
            td class=(class) {
                @for (index, cause) in causes.iter().enumerate() {
                    @if index > 0 { ", " }
                    a href={ "#" (cause.timeline) } { (cause.name) }
                }
                @if let Some(caveat) = caveat { "; " (caveat) }
            }
        }
    }
}
