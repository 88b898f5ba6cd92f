//! How long it took until the next one had the lock, trial by trial.
use maud::{Markup, html};

use crate::outcome::{Outcome, median};
use crate::report::{Cell, Report};
use crate::scenarios::title;

/// The scenarios in which somebody has to wait.
const WAITS: [&str; 4] = ["S0", "S4", "S14", "S16"];

const WIDTH: f64 = 360.0;
const LEFT: f64 = 134.0;
const RIGHT: f64 = 306.0;
const ROW: f64 = 18.0;

impl Report {
    pub(super) fn times(&self) -> Markup {
        let plots: Vec<_> = WAITS.iter().filter_map(|scenario| self.plot(scenario)).collect();
        html! {
            @if !plots.is_empty() {
                h2 #times { "Time until the next grant" }
                p { "With a TTL of " (self.ttl_ms / 1000) " s. Each dot is one trial, and the number is the median." }
                div.plots { @for plot in plots { (plot) } }
            }
        }
    }

    fn plot(&self, scenario: &str) -> Option<Markup> {
        // Where two had it at once, nobody had to wait.
        let had_to_wait = |cell: &&Cell| cell.outcome().is_some_and(|(outcome, _)| outcome < Outcome::Two);
        let cells: Vec<_> = self.cells.iter().filter(|cell| cell.scenario == scenario).filter(had_to_wait).collect();
        let longest = cells.iter().flat_map(|cell| &cell.outages_ms).copied().fold(0.0, f64::max);
        if longest == 0.0 {
            return None;
        }
        let end = round_up(longest);
        let x = |millis: f64| ((LEFT + (RIGHT - LEFT) * millis / end) * 10.0).round() / 10.0;
        let y = |row: usize| ROW * (row as f64 + 1.0);
        let medians: Vec<_> = cells.iter().map(|cell| self.time(scenario, &cell.backend).unwrap_or_default()).collect();
        let told: Vec<_> =
            cells.iter().zip(&medians).map(|(cell, median)| format!("{} {median}", cell.backend)).collect();
        let height = y(cells.len()) + 8.0;
        let label = |millis: f64| if end < 1e3 { format!("{millis} ms") } else { format!("{} s", millis / 1e3) };
        Some(html! {
            figure {
                figcaption { a href={ "#" (scenario) } { (title(scenario)) } }
                svg.picture.plot viewBox={ "0 0 " (WIDTH) " " (height) } width=(WIDTH) height=(height) role="img"
                    aria-label={ (title(scenario)) ". Time until the next grant: " (told.join(", ")) "." } {
                    @for tick in [0.0, end / 2.0, end] {
                        line.lane x1=(x(tick)) x2=(x(tick)) y1="6" y2=(height - 16.0) {}
                        text.tick x=(x(tick)) y=(height - 4.0) { (label(tick)) }
                    }
                    @for (row, (cell, median)) in cells.iter().zip(&medians).enumerate() {
                        text.service x=(LEFT - 8.0) y=(y(row) + 4.0) { (cell.backend) }
                        @for outage in &cell.outages_ms { circle cx=(x(*outage)) cy=(y(row)) r="3.5" {} }
                        text x=(RIGHT + 10.0) y=(y(row) + 4.0) { (median) }
                    }
                }
            }
        })
    }

    /// How long nobody had the lock in a scenario.
    fn time(&self, scenario: &str, service: &str) -> Option<String> {
        let time = median(&self.cell(scenario, service)?.outages_ms)?.as_secs_f64();
        Some(if time < 0.1 { format!("{:.0}\u{a0}ms", (time * 1e3).max(1.0)) } else { format!("{time:.1}\u{a0}s") })
    }
}

/// To a number that halves well.
fn round_up(millis: f64) -> f64 {
    let power = 10_f64.powf(millis.log10().floor());
    [1.0, 2.0, 4.0, 6.0, 8.0].map(|times| times * power).into_iter().find(|end| *end >= millis).unwrap_or(10.0 * power)
}
