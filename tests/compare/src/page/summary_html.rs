//! The summary, as tables of the page.
use maud::{Html, html};

use crate::deployments::deployment;
use crate::grades::{Assessment, FAULT_GROUPS, Grade};
use crate::report::Report;
use crate::summary_rows::{Row, STAR, STAR_MEANING};

impl Report {
    pub(super) fn summary_tables(&self) -> Html {
        let rows = self.summary();
        if rows.is_empty() {
            return html! { @if !self.cells.is_empty() { p { "This run is incomplete, so it has no summary." } } };
        }
        let notes = self.notes(&rows);
        let (featured, others): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.is_featured);
        html! {
            ul.signs #answers {
                @for grade in Grade::ALL {
                    li { span class={ "badge " (class(grade)) } { (grade.symbol()) } " " (grade.meaning()) }
                }
                li { (STAR) " " (STAR_MEANING) }
            }
            (table(&featured, &self.cost_headings()))
            @for note in notes { p.note { (note) } }
            dl.legend {
                @for faults in FAULT_GROUPS { div { dt { (faults.name) } dd { (faults.meaning) } } }
            }
            p.note { "Select a cell to see its timeline." }
            @if !featured.is_empty() && !others.is_empty() { h2 #settings { "Other settings" } }
            (table(&others, &self.cost_headings()))
        }
    }
}

fn table(rows: &[Row<'_>], cost_headings: &[&str]) -> Html {
    html! {
        @if !rows.is_empty() {
            table.grid.summary {
                thead {
                    tr {
                        td {}
                        @for faults in FAULT_GROUPS { th scope="col" title=(faults.meaning) { (faults.name) } }
                        @for heading in cost_headings { th.number scope="col" { (heading) } }
                    }
                }
                tbody {
                    @for row in rows {
                        tr.robust[row.is_recommended] {
                            th scope="row" title=[deployment(row.deployment).map(|found| found.about)] {
                                (row.backend) " " span.settings { (row.settings) }
                                @if row.is_recommended { " " (STAR) }
                            }
                            @for assessment in &row.assessments { (cell(assessment)) }
                            @for cost in &row.costs { td.number { (cost) } }
                        }
                    }
                }
            }
        }
    }
}

fn cell(Assessment { grade, timeline, reason }: &Assessment) -> Html {
    let meaning = match reason {
        Some(reason) => format!("{}: {reason}", grade.meaning()),
        None => grade.meaning().to_owned(),
    };
    html! {
        td class=(class(*grade)) title=(meaning) {
            @if let Some(timeline) = timeline {
                a href={ "#" (timeline) } aria-label=(meaning) { (grade.symbol()) }
            } @else {
                (grade.symbol())
            }
        }
    }
}

/// Returns the CSS class that colors a grade.
fn class(grade: Grade) -> &'static str {
    match grade {
        Grade::Survived => "good",
        Grade::FenceHeld => "fair",
        Grade::FencingFailed => "bad",
        Grade::Untested => "untested",
        Grade::CannotOccur => "impossible",
    }
}
