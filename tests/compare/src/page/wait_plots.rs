//! Dot plots of the time until the next grant, with one dot per trial.
use maud::{Html, html};

use crate::outcome::{Outcome, median};
use crate::report::{Cell, Report};
use crate::scenarios::title;
use crate::timeline::round_to_tenth;

/// The scenarios in which a client has to wait for the lock.
const SCENARIOS_WITH_WAIT: [&str; 4] = ["S0", "S4", "S14", "S16"];

// The plot's width, the two ends of its axis, and the height of a row, in pixels.
const WIDTH: f64 = 360.0;
const LEFT: f64 = 134.0;
const RIGHT: f64 = 306.0;
const ROW: f64 = 18.0;

impl Report {
    pub(super) fn wait_plots(&self) -> Html {
        let plots: Vec<_> = SCENARIOS_WITH_WAIT.iter().filter_map(|scenario| self.plot(scenario)).collect();
        html! {
            @if !plots.is_empty() {
                h2 #times { "Time until the next grant" }
                p { "With a TTL of " (self.ttl_ms / 1000) " s. Each dot is one trial, and the number is the median." }
                div.plots { @for plot in plots { (plot) } }
            }
        }
    }

    fn plot(&self, scenario: &str) -> Option<Html> {
        // Leave out the cells with two concurrent holders, because the second holder did not wait.
        let had_to_wait = |cell: &&Cell| cell.outcome().is_some_and(|outcome| outcome < Outcome::TwoHolders);
        let cells: Vec<_> = self.cells.iter().filter(|cell| cell.scenario == scenario).filter(had_to_wait).collect();
        let longest = cells.iter().flat_map(|cell| &cell.outages_ms).copied().fold(0.0, f64::max);
        if longest == 0.0 {
            return None;
        }

        let axis_end = round_up(longest);
        let x = |millis: f64| round_to_tenth(LEFT + (RIGHT - LEFT) * millis / axis_end);
        let y = |row: usize| ROW * (row as f64 + 1.0);
        let medians: Vec<_> =
            cells.iter().map(|cell| self.median_wait(scenario, &cell.backend).unwrap_or_default()).collect();
        let captions: Vec<_> =
            cells.iter().zip(&medians).map(|(cell, median)| format!("{} {median}", cell.backend)).collect();
        let height = y(cells.len()) + 8.0;
        let label = |millis: f64| if axis_end < 1e3 { format!("{millis} ms") } else { format!("{} s", millis / 1e3) };
        Some(html! {
            figure {
                figcaption { a href={ "#" (scenario) } { (title(scenario)) } }
                svg.picture.plot viewBox={ "0 0 " (WIDTH) " " (height) } width=(WIDTH) height=(height) role="img"
                    aria-label={ (title(scenario)) ". Time until the next grant: " (captions.join(", ")) "." } {
                    @for tick in [0.0, axis_end / 2.0, axis_end] {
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

    /// Formats the median time that the lock had no holder in a scenario.
    fn median_wait(&self, scenario: &str, deployment: &str) -> Option<String> {
        let seconds = median(&self.cell(scenario, deployment)?.outages_ms)?.as_secs_f64();
        if seconds < 0.1 {
            let millis = (seconds * 1e3).max(1.0);
            return Some(format!("{millis:.0}\u{a0}ms"));
        }
        Some(format!("{seconds:.1}\u{a0}s"))
    }
}

/// Rounds the end of the axis up, so that the middle of the axis is a round number too.
fn round_up(millis: f64) -> f64 {
    let power = 10_f64.powf(millis.log10().floor());
    let candidates = [1.0, 2.0, 4.0, 6.0, 8.0].map(|factor| factor * power);
    candidates.into_iter().find(|end| *end >= millis).unwrap_or(10.0 * power)
}
