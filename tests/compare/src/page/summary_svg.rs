//! Draws the featured rows of the summary as `docs/images/summary.svg`, which the README shows. The picture answers
//! only which setup survives which fault, and how long the wait after a crash is.
use maud::{Html, html};

use crate::grades::{FaultGroup, Grade, OVERVIEW_FAULTS};
use crate::report::Report;
use crate::summary_rows::{Row, STAR, STAR_MEANING, WAIT_HEADINGS};
use crate::timeline::STYLE;

/// The width of the picture, chosen so that the README shows it without scaling. All lengths are in pixels.
const WIDTH: usize = 830;
const MARGIN: usize = 8;
const LINE: usize = 15;
const PADDING: usize = 9;

/// The left edges of the columns.
const BACKEND: usize = 22;
const SETTINGS: usize = 128;
const RESULTS: usize = 340;
const WAITS: usize = RESULTS + OVERVIEW_FAULTS.len() * RESULT_WIDTH;

const RESULT_WIDTH: usize = 78;
const WAIT_WIDTH: usize = 46;

/// How many characters of the settings fit into a line, in the widest common font.
const SETTINGS_CHARACTERS: usize = 31;

const PAUSED_HOLDER: &str = "No setup stops a holder that is paused for longer than its lease: only fencing does.";

impl Report {
    /// Returns the picture as SVG, if the run has a summary.
    pub(super) fn summary_svg(&self) -> Option<Html> {
        let rows = Vec::from_iter(self.summary().into_iter().filter(|row| row.is_featured));
        if rows.is_empty() {
            return None;
        }

        let mut parts = vec![headings()];
        let mut top = 3 * LINE + PADDING;
        for group in rows.chunk_by(|one, other| one.backend == other.backend) {
            parts.push(separator(top));
            for row in group {
                let fits = row.settings.len() <= SETTINGS_CHARACTERS;
                let settings = if fits { vec![row.settings.as_str()] } else { row.settings.split(", ").collect() };
                let height = settings.len() * LINE + PADDING;
                parts.push(self.draw_row(row, top, height));
                for (index, line) in settings.iter().enumerate() {
                    parts.push(html! { text x=(SETTINGS) y=(top + 1 + (index + 1) * LINE) { (line) } });
                }
                top += height;
            }
        }
        parts.push(separator(top));

        top += PADDING / 2;
        let waits = format!("The waits are with {}.", self.timing_of_waits());
        for note in [&format!("{STAR} {STAR_MEANING}."), &waits, PAUSED_HOLDER] {
            top += LINE;
            parts.push(html! { text.small x=(MARGIN) y=(top) { (note) } });
        }

        let height = top + MARGIN;
        Some(html! {
            svg.picture.overview xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (height) }
                width=(WIDTH) height=(height) role="img" aria-label="Summary of the fault-injection results" {
                style { (STYLE) (Html::from_already_escaped_const(include_str!("summary_svg.css"))) }
                rect.ground width=(WIDTH) height=(height) {}
                @for part in parts { (part) }
            }
        })
    }

    /// Draws a row, except for its settings.
    fn draw_row(&self, row: &Row<'_>, top: usize, height: usize) -> Html {
        let middle = top + height / 2;
        html! {
            @if row.is_recommended {
                rect.robust x=(MARGIN / 2) y=(top) width=(WIDTH - MARGIN) height=(height) {}
                text x=(MARGIN) y=(top + 1 + LINE) { (STAR) }
            }
            text.heading x=(BACKEND) y=(top + 1 + LINE) { (row.backend) }
            @for (column, faults) in OVERVIEW_FAULTS.into_iter().enumerate() {
                (self.tile(row.deployment, faults, result_x(column), middle))
            }
            @for (column, wait) in row.costs.iter().take(WAIT_HEADINGS.len()).enumerate() {
                text.right x=(wait_x(column)) y=(middle + 4) { (wait) }
            }
        }
    }

    /// Draws what `faults` did to `deployment`, centered at `x` and `y`.
    fn tile(&self, deployment: &str, faults: FaultGroup, x: usize, y: usize) -> Html {
        let grade = self.assess(deployment, faults).grade;
        let (class, text) = match grade {
            Grade::Survived => ("good", grade.meaning()),
            Grade::FencingFailed if self.two_holders(deployment, faults).is_none() => ("bad", "bad token"),
            Grade::FenceHeld | Grade::FencingFailed => ("bad", "two holders"),
            Grade::Untested => ("untested", grade.meaning()),
            Grade::CannotOccur => ("impossible", grade.meaning()),
        };
        let width = RESULT_WIDTH - 4;
        html! {
            g class=(class) {
                rect x=(x - width / 2) y=(y - 9) width=(width) height="18" rx="3" {}
                text x=(x) y=(y + 4) { (text) }
            }
        }
    }
}

fn separator(y: usize) -> Html {
    html! { line.lane x1=(MARGIN) x2=(WIDTH - MARGIN) y1=(y) y2=(y) {} }
}

/// Draws the column headings, one word per line, with the last word of each in the third line.
fn headings() -> Html {
    let heading = |text: &str, x: usize, class: &str| {
        html! {
            @for (index, word) in text.rsplit(' ').enumerate() {
                text class=(class) x=(x) y=(3 * LINE + 2 - index * (LINE - 2)) { (word) }
            }
        }
    };
    html! {
        text x=(SETTINGS) y=(3 * LINE + 2) { "URL options and settings" }
        text.heading x=(RESULTS + 2) y=(LINE + 1) { "What each fault did to a held lock" }
        text.heading.right x=(WIDTH - MARGIN) y=(LINE + 1) { "Wait after a" }
        @for (column, faults) in OVERVIEW_FAULTS.iter().enumerate() {
            (heading(faults.name, result_x(column), "center"))
        }
        @for (column, text) in WAIT_HEADINGS.iter().enumerate() { (heading(text, wait_x(column), "right")) }
    }
}

fn result_x(column: usize) -> usize {
    RESULTS + column * RESULT_WIDTH + RESULT_WIDTH / 2
}

fn wait_x(column: usize) -> usize {
    WAITS + (column + 1) * WAIT_WIDTH
}
