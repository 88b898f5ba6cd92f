//! Each scenario, with a picture of one run for each service.
use maud::{Markup, html};

use crate::deployments::deployment;
use crate::outcome::Outcome;
use crate::report::{Cell, Report};
use crate::scenarios::{Scenario, scenario};
use crate::timeline;

impl Report {
    pub(super) fn stories(&self) -> Markup {
        let (scenarios, _) = self.rows_and_columns();
        html! {
            h2 #stories { "Scenarios" }
            p {
                "In each timeline, time runs from top to bottom. There is one lane for each worker and one for the "
                "lock as the service sees it. Boxed numbers are the counter values read (outlined) and written "
                "(filled); a cross marks a rejected request."
            }
            (signs())
            div.stories {
                @for scenario in scenarios.into_iter().filter_map(scenario) { (self.story(scenario)) }
            }
        }
    }

    fn story(&self, scenario: &Scenario) -> Markup {
        let cells: Vec<_> = self.cells.iter().filter(|cell| cell.scenario == scenario.id).collect();
        let opened = worth_seeing(&cells);
        html! {
            section #(scenario.id) {
                h3 { (scenario.title) " (" (scenario.id) ")" }
                p { (scenario.story) " " a href=(scenario.source) { "Source" } "." }
                div.runs {
                    @for cell in cells {
                        @if let Some(reason) = &cell.not_applicable {
                            p.absent { (cell.backend) ": " (cell.says()) ", because " (reason) "." }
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

/// The first of the runs with the worst outcome. If all went well, one in which somebody had to wait; and one with servers, if there is any.
fn worth_seeing(cells: &[&Cell]) -> Option<String> {
    let worth = |cell: &Cell| {
        let outcome = cell.outcome().map(|(outcome, _)| outcome);
        let waits = outcome == Some(Outcome::Fine) && cell.outage().is_some();
        (outcome, waits, deployment(&cell.backend).is_some_and(|deployment| deployment.program.is_some()))
    };
    let most = cells.iter().map(|cell| worth(cell)).max()?;
    cells.iter().find(|cell| worth(cell) == most).map(|cell| cell.name())
}

/// What the lines in the pictures mean.
fn signs() -> Markup {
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
