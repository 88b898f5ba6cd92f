//! The table of outcomes, with a row for each deployment and a column for each scenario.
use maud::{Html, html};

use crate::outcome::{NOTATION, Outcome};
use crate::report::{Cell, Report};
use crate::scenarios::title;

impl Report {
    pub(super) fn matrix(&self) -> Html {
        let scenarios = self.scenarios();
        let deployments = self.deployments();
        html! {
            h2 #matrix { "Outcomes by scenario" }
            p { "Select a cell to see the timeline of one trial." }
            table.grid.matrix {
                thead {
                    tr {
                        td {}
                        @for id in &scenarios { th scope="col" { a href={ "#" (id) } { (id) " " (title(id)) } } }
                    }
                }
                tbody {
                    @for deployment in deployments {
                        tr {
                            th scope="row" { (deployment) }
                            @for id in &scenarios { (self.matrix_cell(id, deployment)) }
                        }
                    }
                }
            }
            dl.legend {
                @for outcome in Outcome::ALL {
                    div {
                        dt class=(css_class(outcome)) { (outcome.mark()) " " (outcome.name()) }
                        dd { (outcome.meaning()) }
                    }
                }
                @for (mark, meaning) in NOTATION { div { dt { (mark) } dd { (meaning) } } }
            }
        }
    }

    fn matrix_cell(&self, scenario: &str, deployment: &str) -> Html {
        let Some(cell) = self.cell(scenario, deployment) else { return html! { td {} } };
        let class = cell.outcome().map_or("", css_class);
        html! { td class=(class) title=(cell.describe()) { (self.link(scenario, deployment, &cell.mark())) } }
    }
}

impl Cell {
    /// Returns the description of the outcome, colored by its severity.
    pub(super) fn badge(&self) -> Html {
        html! { span class={ "badge " (self.outcome().map_or("", css_class)) } { (self.describe()) } }
    }
}

fn css_class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::NoViolation => "good",
        Outcome::LateNotification
        | Outcome::OrphanedLock
        | Outcome::StaleWrite
        | Outcome::LostUpdate
        | Outcome::TwoHolders => "fair",
        Outcome::BadToken | Outcome::FencingFailed => "bad",
    }
}
