//! Renders a report as a self-contained HTML page, and its summary as SVG.
use maud::{DOCTYPE, Html, html};

use crate::report::{Cell, Report};
use crate::scenarios::title;
use crate::timeline;

mod explorations;
mod matrix;
mod redlock_debate;
mod scenario_sections;
mod summary_html;
mod summary_svg;
mod wait_plots;

/// The content security policy. It stops the page from loading any external resource, no matter what the names and
/// messages in the report contain.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; img-src data:";

impl Report {
    /// Returns the summary as SVG if `name` is `summary`, and otherwise the timeline of the cell with this
    /// [name](Cell::name).
    pub(crate) fn picture(&self, name: &str) -> Option<Html> {
        if name == "summary" {
            return self.summary_svg();
        }
        let cell = self.cells.iter().find(|cell| cell.name() == name && !cell.example.is_empty())?;
        Some(timeline::draw_standalone(&cell.title(), &cell.example))
    }

    /// Returns the whole page, which is written for readers who are new to distributed locks.
    pub(crate) fn page(&self) -> Html {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(POLICY);
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    link rel="icon" href="data:,";
                    title { "Fault-injection results" }
                    style { (timeline::STYLE) (Html::from_already_escaped_const(include_str!("page.css"))) }
                }
                body {
                    main {
                        h1 { "Fault-injection results" }
                        (self.summary_tables())
                        p {
                            "A distributed lock gives one process at a time access to a shared resource, such as a "
                            "file, an account or a scheduled job. Because the holder may crash, the lock is a "
                            em { "lease" } ": it expires unless the holder extends it. A holder that is paused or "
                            "partitioned can therefore keep working after another client has acquired the lock."
                        }
                        p {
                            "This report shows what happens when such faults are injected into real servers and "
                            "clients. The defense is a " em { "fencing token" } ", a number that increases with every "
                            "grant. A " em { "fenced" } " resource rejects any read or write whose token is lower "
                            "than the highest it has seen. "
                            (self.link("S1", "redis", "Scenario S1 shows an example."))
                        }
                        @if !self.cells.is_empty() { (self.matrix()) (self.wait_plots()) (self.scenario_sections()) }
                        (self.exploration_sections())
                        (self.debate())
                        (self.method())
                    }
                    script { (Html::from_already_escaped_const(include_str!("page.js"))) }
                }
            }
        }
    }

    fn method(&self) -> Html {
        html! {
            h2 #method { "Method" }
            @if !self.cells.is_empty() {
                p {
                    "The scenarios ran with "
                    code { "lock-compare run --trials " (self.trials) " --seed " (self.seed) } " and a TTL of "
                    (self.ttl_ms / 1000) " s, or up to 30 s where a holder has to outlast a recovery. "
                    "Lock delays and takeover delays lasted one TTL. "
                    "Each timeline shows the trial that violated the most rules."
                }
            }
            ul {
                @for (program, version) in &self.servers { li { (program) ": " (version) } }
                @for failure in self.cells.iter().flat_map(Cell::failures) { li { (failure) } }
            }
            p {
                "Passing a few trials does not prove that a backend is safe. All processes ran on one host, with a "
                "shared clock and a loopback network."
            }
        }
    }

    /// Returns a link to a cell's timeline, or plain text if the cell has none.
    fn link(&self, scenario: &str, deployment: &str, text: &str) -> Html {
        match self.cell(scenario, deployment) {
            Some(cell) if !cell.example.is_empty() => html! { a href={ "#" (cell.name()) } { (text) } },
            _ => html! { (text) },
        }
    }
}

impl Cell {
    fn title(&self) -> String {
        format!("Timeline for {}: {}", self.backend, title(&self.scenario))
    }
}
