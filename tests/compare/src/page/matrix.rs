//! What happened, at a glance.
use maud::{Markup, html};

use crate::outcome::Outcome;
use crate::report::{Cell, Report, UNTESTED, UNTESTED_MEANING};
use crate::scenarios::title;

impl Report {
    pub(super) fn matrix(&self) -> Markup {
        let (scenarios, services) = self.rows_and_columns();
        html! {
            h2 #matrix { "Outcomes by scenario" }
            p { "Select a cell to see the timeline of one trial." }
            table.matrix style={ "--services: " (services.len()) } {
                thead {
                    tr {
                        td {}
                        @for service in &services { th scope="col" { span { (service) } } }
                    }
                }
                tbody {
                    @for id in scenarios {
                        tr {
                            th scope="row" { a href={ "#" (id) } { (title(id)) } " (" (id) ")" }
                            @for service in &services { (self.field(id, service)) }
                        }
                    }
                }
            }
            dl.legend {
                @for outcome in Outcome::ALL {
                    @let (word, meaning) = outcome.says();
                    div { dt class=(class(outcome)) { (word) } dd { (meaning) } }
                }
                div {
                    dt { "2.0 s" }
                    dd { "longest time without a holder while a client was waiting (median; shown from 0.5 s)" }
                }
                div { dt { (UNTESTED) } dd { (UNTESTED_MEANING) } }
                div { dt { "–" } dd { "not applicable to this deployment" } }
            }
        }
    }

    fn field(&self, scenario: &str, service: &str) -> Markup {
        let Some(cell) = self.cell(scenario, service) else { return html! { td {} } };
        let class = cell.outcome().map_or("", |(outcome, _)| class(outcome));
        // A number and its unit stay together.
        html! { td class=(class) title=[cell.not_applicable.as_deref()] { (self.link(scenario, service, &cell.says().replace(" s", "\u{a0}s"))) } }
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
        Outcome::Late | Outcome::Stuck | Outcome::Tokens | Outcome::Fence | Outcome::FullFence => "fair",
        Outcome::Two | Outcome::Harmed => "bad",
    }
}
