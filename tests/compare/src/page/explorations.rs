//! What random schedules have found, with a timeline of each violation.
use maud::{Html, html};

use crate::explore::Exploration;
use crate::report::Report;
use crate::timeline;

impl Report {
    pub(super) fn exploration_sections(&self) -> Html {
        html! {
            @if !self.explorations.is_empty() {
                h2 #explored { "Random schedules" }
                p {
                    "Four workers compete for locks, shared locks, permits, sets and a periodic job, while random "
                    "faults overlap. A violation outside the backend's declared assumptions is a trade-off, and one "
                    "inside them is a bug. Each is shown with the fewest faults that reproduced it."
                }
                @for exploration in &self.explorations { (section(exploration)) }
            }
        }
    }
}

fn section(exploration: &Exploration) -> Html {
    let Exploration { seed, seconds, faults, grants, healthy_losses, .. } = exploration;
    html! {
        h3 { (exploration.title()) }
        p {
            "Seed " (seed) ", " (seconds.round()) " s, " (faults) " faults, " (grants) " grants. Healthy holders lost "
            (healthy_losses) " leases." @if exploration.discoveries.is_empty() { " No violation was found." }
            @for error in &exploration.errors { " Error " (error) "." }
        }
        div.runs {
            @for discovery in &exploration.discoveries {
                details {
                    summary { span.bad[discovery.cause.is_none()] { (discovery.title()) } }
                    figure.discovery #(exploration.timeline_name(discovery)) {
                        p { (discovery.reduction) ":" }
                        ul { @for fault in &discovery.faults { li { (fault) } } }
                        (timeline::draw(&format!("Timeline for {}", discovery.title()), &discovery.timeline))
                    }
                }
            }
        }
    }
}
