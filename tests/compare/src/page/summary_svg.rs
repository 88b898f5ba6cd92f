//! Draws the featured rows of the summary as `docs/images/summary.svg`, which the README shows.
use maud::{Markup, PreEscaped, html};

use super::summary_html::class;
use crate::grades::{CLOCK_SKEW, FAULT_GROUPS, Grade};
use crate::report::Report;
use crate::summary_rows::{COST_HEADINGS, Row, STAR, STAR_MEANING};
use crate::timeline::STYLE;

/// The width of the picture, chosen so that the README shows it without scaling. All lengths are in pixels.
const WIDTH: usize = 830;
const MARGIN: usize = 8;
const LINE: usize = 15;
const PADDING: usize = 9;

/// The left edges of the columns.
const SETTINGS: usize = 114;
const GRADES: usize = 306;
const COSTS: usize = GRADES + FAULT_GROUPS.len() * GRADE_WIDTH;

const GRADE_WIDTH: usize = 46;
const COST_WIDTH: usize = 49;

/// How many characters fit into a line, in the widest common font.
const SETTINGS_CHARACTERS: usize = 28;
const NOTE_CHARACTERS: usize = 140;

/// The left edge of each grade in the legend.
const LEGEND: [usize; Grade::ALL.len()] = [8, 104, 326, 452, 560];

impl Report {
    /// Returns the picture as SVG, if the run has a summary.
    pub(super) fn summary_svg(&self) -> Option<Markup> {
        let rows = Vec::from_iter(self.summary().into_iter().filter(|row| row.is_featured));
        if rows.is_empty() {
            return None;
        }

        let mut parts = vec![legend(), headings(4 * LINE)];
        let mut top = 5 * LINE + PADDING;
        for group in rows.chunk_by(|one, other| one.backend == other.backend) {
            parts.push(separator(top));
            for row in group {
                let settings = textwrap::wrap(&row.settings, SETTINGS_CHARACTERS);
                let height = settings.len() * LINE + PADDING;
                parts.push(draw_row(row, top, height));
                for (index, line) in settings.iter().enumerate() {
                    parts.push(html! { text x=(SETTINGS) y=(top + 1 + (index + 1) * LINE) { (line) } });
                }
                top += height;
            }
        }
        parts.push(separator(top));

        top += PADDING / 2;
        let mut notes = vec![format!("{STAR} {STAR_MEANING}. Clock skew: {}.", CLOCK_SKEW.meaning)];
        notes.extend(self.notes(&rows));
        for line in notes.iter().flat_map(|note| textwrap::wrap(note, NOTE_CHARACTERS)) {
            top += LINE;
            parts.push(html! { text.small x=(MARGIN) y=(top) { (line) } });
        }

        let height = top + MARGIN;
        Some(html! {
            svg.picture.overview xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (height) }
                width=(WIDTH) height=(height) role="img" aria-label="Summary of the fault-injection results" {
                style { (PreEscaped(STYLE)) (PreEscaped(include_str!("summary_svg.css"))) }
                rect.ground width=(WIDTH) height=(height) {}
                @for part in parts { (part) }
            }
        })
    }
}

fn separator(y: usize) -> Markup {
    html! { line.lane x1=(MARGIN) x2=(WIDTH - MARGIN) y1=(y) y2=(y) {} }
}

fn legend() -> Markup {
    html! {
        @for (grade, left) in Grade::ALL.into_iter().zip(LEGEND) {
            (tile(grade, left + 12, LINE + 2, 24))
            text x=(left + 30) y=(LINE + 6) { (grade.meaning()) }
        }
    }
}

/// Draws the column headings, one word per line. The last word of each heading is one line below `baseline`, and the
/// other words are stacked above it.
fn headings(baseline: usize) -> Markup {
    let heading = |text: &str, x: usize, class: &str| {
        html! {
            @for (index, word) in text.rsplit(' ').enumerate() {
                text class={ "small " (class) } x=(x) y=(baseline + LINE - index * (LINE - 2)) { (word) }
            }
        }
    };
    html! {
        text.heading x=(GRADES + 4) y=(baseline - LINE) { "What each fault did" }
        text.heading.right x=(WIDTH - MARGIN) y=(baseline - LINE) { "What it costs" }
        @for (column, faults) in FAULT_GROUPS.iter().enumerate() { (heading(faults.name, grade_x(column), "center")) }
        @for (column, text) in COST_HEADINGS.iter().enumerate() { (heading(text, cost_x(column), "right")) }
    }
}

/// Draws a row, except for its settings.
fn draw_row(row: &Row<'_>, top: usize, height: usize) -> Markup {
    let middle = top + height / 2;
    html! {
        @if row.is_robust { rect.robust x=(MARGIN / 2) y=(top) width=(WIDTH - MARGIN) height=(height) {} }
        @if row.is_robust { text.right x=(GRADES - 1) y=(middle + 4) { (STAR) } }
        text.heading x=(MARGIN) y=(top + 1 + LINE) { (row.backend) }
        @for (column, assessment) in row.assessments.iter().enumerate() {
            (tile(assessment.grade, grade_x(column), middle, GRADE_WIDTH - 6))
        }
        @for (column, cost) in row.costs.iter().enumerate() { text.right x=(cost_x(column)) y=(middle + 4) { (cost) } }
    }
}

/// Draws the symbol of a grade on its colour, centered at `x` and `y`.
fn tile(grade: Grade, x: usize, y: usize, width: usize) -> Markup {
    html! {
        g class=(class(grade)) {
            rect x=(x - width / 2) y=(y - 9) width=(width) height="18" rx="3" {}
            text x=(x) y=(y + 5) { (grade.symbol()) }
        }
    }
}

fn grade_x(column: usize) -> usize {
    GRADES + column * GRADE_WIDTH + GRADE_WIDTH / 2
}

fn cost_x(column: usize) -> usize {
    COSTS + (column + 1) * COST_WIDTH
}
