//! The section that compares the published arguments about Redlock with the results.
use maud::{Html, html};

use crate::outcome::Outcome;
use crate::report::Report;
use crate::scenarios::title;

const CRITIC: &str = "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html";
const AUTHOR: &str = "https://antirez.com/news/101";

/// A point of the debate, and the scenario that puts it to the test.
struct Point {
    scenario: &'static str,
    critic: &'static str,
    author: &'static str,
    /// The conclusion if the scenario caused a violation on the published Redlock algorithm.
    if_violated: &'static str,
    /// The conclusion otherwise.
    if_passed: &'static str,
}

const POINTS: [Point; 4] = [
    Point {
        scenario: "S1",
        critic: "A holder that is paused for longer than its lease resumes as if it still held the lock, and can \
                 overwrite the next holder's data. Preventing this requires a token that increases with every grant \
                 and that the resource checks. Redlock does not provide one.",
        author: "A pause after acquisition affects every lock that expires, not only Redlock. A resource that can \
                 check tokens may not need a strong lock at all, and could use Redlock's unique random value for a \
                 compare-and-set instead.",
        if_violated: "Both are right about the pause: no lock service prevented the stale write. Checking fencing \
                      tokens did, and fencelock's redlock backend provides increasing tokens.",
        if_passed: "These trials found no violation.",
    },
    Point {
        scenario: "S2",
        critic: "The client can also be paused while the servers' responses are in flight. It then reads a grant that \
                 has already expired and believes that it holds the lock.",
        author: "Redlock reads the clock before it sends the requests and again after it has a majority. If the lease \
                 expired in between, the acquisition fails.",
        if_violated: "The client accepted the expired grant.",
        if_passed: "Sanfilippo is right: no client accepted the expired grant.",
    },
    Point {
        scenario: "S12",
        critic: "Redis expires keys by the wall clock. If one server's clock jumps forward, two clients can each \
                 obtain a majority.",
        author: "Clock jumps are avoidable: do not set the clock manually, and configure ntpd to slew it instead of \
                 stepping it. He agrees that Redis should use a monotonic clock.",
        if_violated: "Kleppmann's scenario reproduces: a clock jump on a single server produced two holders. Redis \
                      still expires keys by the wall clock.",
        if_passed: "These trials found no violation.",
    },
    Point {
        scenario: "S9",
        critic: "A server that crashes and restarts immediately loses the locks that it has not persisted. Delaying \
                 the restart helps, but again depends on accurate timing.",
        author: "Delay the restart for longer than the maximum TTL, or fsync every lock to disk.",
        if_violated: "Both are right: without the delay, two clients held the lock. fencelock's redlock backend \
                      enforces the delay itself, and granted no new lock until it had elapsed.",
        if_passed: "These trials found no violation.",
    },
];

impl Report {
    /// Returns the section, which is empty if the run did not include `redlock-classic`.
    pub(super) fn debate(&self) -> Html {
        let mut points = Vec::new();
        for point in &POINTS {
            if let Some(outcome) = self.outcome_of(point) {
                let conclusion = if outcome == Outcome::NoViolation { point.if_passed } else { point.if_violated };
                points.push((point, conclusion));
            }
        }
        if points.is_empty() {
            return html!();
        }
        html! {
            h2 #debate { "The Redlock debate" }
            p {
                "Redlock acquires a lock on a majority of independent Redis servers. In 2016, "
                a href=(CRITIC) { "Martin Kleppmann" } " argued that it is unsafe when correctness depends on the "
                "lock, and its designer, " a href=(AUTHOR) { "Salvatore Sanfilippo" } ", published a rebuttal. Their "
                "arguments are paraphrased below, next to the result of the scenario that tests each one."
            }
            @for (point, conclusion) in points {
                section.point {
                    h3 { (title(point.scenario)) }
                    dl {
                        div { dt { "Kleppmann" } dd { (point.critic) } }
                        div { dt { "Sanfilippo" } dd { (point.author) } }
                        div { dt { "Result" } dd { (conclusion) } }
                    }
                    p {
                        @for deployment in ["redlock-classic", "redlock", "etcd"] {
                            @if let Some(cell) = self.cell(point.scenario, deployment) {
                                span.run { (self.link(point.scenario, deployment, deployment)) " " (cell.badge()) } " "
                            }
                        }
                    }
                }
            }
            p {
                "In summary: if duplicate work only wastes time, a single Redis server is enough. If it can corrupt "
                "data, fence the resource and use any backend whose tokens keep increasing. If the resource cannot be "
                "fenced, use a service that persists each lock on a majority of its servers, such as etcd or "
                "ZooKeeper, and accept that a paused holder can still make a stale write."
            }
        }
    }

    /// Returns the outcome for the published Redlock algorithm.
    fn outcome_of(&self, point: &Point) -> Option<Outcome> {
        self.cell(point.scenario, "redlock-classic")?.outcome()
    }
}
