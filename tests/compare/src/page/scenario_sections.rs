//! A section for each scenario, with the timeline of one trial for each deployment.
use maud::{Html, html};

use crate::deployments::deployment;
use crate::outcome::Outcome;
use crate::report::{Cell, Report};
use crate::scenarios::{Scenario, scenario};
use crate::timeline;

impl Report {
    pub(super) fn scenario_sections(&self) -> Html {
        let scenarios = self.scenarios();
        html! {
            h2 #stories { "Scenarios" }
            p {
                "In each timeline, time runs from top to bottom. There is one lane for each worker and one for the "
                "lock as the service sees it. Boxed numbers are the counter values read (outlined) and written "
                "(filled); a cross marks a rejected request."
            }
            (legend())
            div.stories {
                @for scenario in scenarios.into_iter().filter_map(scenario) { (self.scenario_section(scenario)) }
            }
        }
    }

    fn scenario_section(&self, scenario: &Scenario) -> Html {
        let cells: Vec<_> = self.cells.iter().filter(|cell| cell.scenario == scenario.id).collect();
        let opened = most_instructive(&cells);
        html! {
            section #(scenario.id) {
                h3 { (scenario.title) " (" (scenario.id) ")" }
                p { (scenario.story) " " a href=(scenario.source) { "Source" } "." }
                div.runs {
                    @for cell in cells {
                        @if let Some(reason) = &cell.not_applicable {
                            p.absent { (cell.backend) ": " (cell.describe()) ", because " (reason) "." }
                        } @else {
                            details open[opened == Some(cell.name())] {
                                summary { (cell.backend) " " (cell.badge()) }
                                figure #(cell.name()) { (timeline::draw(&cell.title(), &cell.example)) }
                            }
                        }
                    }
                }
                p.back { a href="#matrix" { "Back to the matrix" } }
            }
        }
    }
}

/// Returns the name of the cell whose timeline is expanded when the page loads: a cell with the worst outcome.
///
/// Among several such cells, it prefers one that had no violation but made a client wait, then one whose deployment has
/// servers, and then the first.
fn most_instructive(cells: &[&Cell]) -> Option<String> {
    let rank = |cell: &Cell| {
        let outcome = cell.outcome();
        let waited_safely = outcome == Some(Outcome::NoViolation) && cell.outage().is_some();
        let has_servers = deployment(&cell.backend).is_some_and(|deployment| deployment.program.is_some());
        (outcome, waited_safely, has_servers)
    };
    let highest = cells.iter().map(|cell| rank(cell)).max()?;
    cells.iter().find(|cell| rank(cell) == highest).map(|cell| cell.name())
}

/// Returns the legend of the timelines.
fn legend() -> Html {
    let line = |class: &str| html! { line class=(class) x1="0" x2="26" y1="8" y2="8" {} };
    let signs = [
        (line("has worker-1"), "holding the lock"),
        (line("waits"), "waiting"),
        (line("paused"), "paused"),
        (html! { rect.both width="26" height="16" {} }, "two concurrent holders"),
        (line("broken"), "server or network fault"),
    ];
    html! {
        ul.signs {
            @for (sign, meaning) in signs {
                li { svg.picture width="26" height="16" aria-hidden="true" { (sign) } " " (meaning) }
            }
        }
    }
}
