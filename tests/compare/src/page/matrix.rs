//! What happened, at a glance.
use maud::{Markup, html};

use crate::outcome::{NOTATION, Outcome};
use crate::report::{Cell, Report};
use crate::scenarios::title;

impl Report {
    pub(super) fn matrix(&self) -> Markup {
        let (scenarios, deployments) = self.rows_and_columns();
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
                            @for id in &scenarios { (self.field(id, deployment)) }
                        }
                    }
                }
            }
            dl.legend {
                @for outcome in Outcome::ALL {
                    @let (word, meaning) = outcome.says();
                    div { dt class=(class(outcome)) { (outcome.mark()) " " (word) } dd { (meaning) } }
                }
                @for (mark, meaning) in NOTATION { div { dt { (mark) } dd { (meaning) } } }
            }
        }
    }

    fn field(&self, scenario: &str, deployment: &str) -> Markup {
        let Some(cell) = self.cell(scenario, deployment) else { return html! { td {} } };
        let class = cell.outcome().map_or("", |(outcome, _)| class(outcome));
        html! { td class=(class) title=(cell.says()) { (self.link(scenario, deployment, &cell.mark())) } }
    }
}

impl Cell {
    /// Good, fair or bad, with the words for it.
    pub(super) fn badge(&self) -> Markup {
        html! { span class={ "badge " (self.outcome().map_or("", |(outcome, _)| class(outcome))) } { (self.says()) } }
    }
}

fn class(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Fine => "good",
        Outcome::Late | Outcome::Stuck | Outcome::Fence | Outcome::FullFence | Outcome::Two => "fair",
        Outcome::Tokens | Outcome::Harmed => "bad",
    }
}
