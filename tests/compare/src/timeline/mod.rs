//! Draws one trial as an SVG timeline, in which time runs downward and each process has a lane.
//!
//! The log is reduced to [moments], which become rows of text, and to [bars] for states that last. The [layout] assigns
//! coordinates to both, and [svg] renders them.
//!
//! A timeline has to be understandable without other text. For example, the timeline of the scenario "paused holder"
//! answers these questions:
//!
//! | Question | Answer |
//! | --- | --- |
//! | Who held the lock? | Worker 1 until its lease expired, and then worker 2. |
//! | Who was paused? | Worker 1, from before its lease expired until after worker 2 had written. |
//! | Which write was stale? | Worker 1's. |
//! | What rejected it? | The fenced resource. The unfenced one accepted it, and lost worker 2's update. |
mod bars;
mod layout;
mod moments;
mod svg;

use std::collections::BTreeSet;

use lock_conformance::{Became, History, Hold};
use lock_core::{BootTime, FencingToken};
use maud::Html;

use crate::trial_log::{Effect, Fault, Line, history, worker_of};
use crate::{Rule, Verdict};

pub(crate) use layout::round_to_tenth;
pub(crate) use svg::{draw, draw_standalone};

/// The style sheet that a page with timelines needs.
pub(crate) const STYLE: Html = Html::from_already_escaped_const(include_str!("timeline.css"));

/// The largest token that a timeline shows unchanged. Larger tokens are derived from a clock, and are too long to
/// compare by eye.
const MAX_TOKEN_SHOWN: u64 = 99_999;

/// A trial's log for one lock, grouped by kind of event, together with the trial's verdict.
struct Trace<'a> {
    history: History,
    holds: Vec<Hold>,
    effects: Vec<&'a Effect>,
    faults: Vec<&'a Fault>,
    verdict: Verdict,
}

impl<'a> Trace<'a> {
    fn of(lines: &'a [Line]) -> Self {
        let history = history(lines);
        let holds = history.holds_by_lock().into_values().next().unwrap_or_default();
        let mut effects = Vec::new();
        let mut faults = Vec::new();
        for line in lines {
            match line {
                Line::Effect(effect) => effects.push(effect),
                Line::Fault(fault) => faults.push(fault),
                Line::Trial(_) | Line::Lock(_) => {}
            }
        }
        faults.sort_by_key(|fault| fault.at);
        Self { history, holds, effects, faults, verdict: Verdict::of(lines) }
    }

    /// Returns whether `process` is paused at the time `at`.
    fn is_paused(&self, process: u32, at: BootTime) -> bool {
        let last_change = self.history.processes().iter().rfind(|event| event.process == process && event.at < at);
        last_change.is_some_and(|event| event.became == Became::Stopped)
    }

    /// Returns the number that the timeline shows for `token`. If any token of the trial exceeds `MAX_TOKEN_SHOWN`,
    /// that number is the rank of `token` among the trial's tokens. Otherwise it is the token itself.
    fn display_token(&self, token: FencingToken) -> u64 {
        let tokens: BTreeSet<_> = self.holds.iter().map(|hold| hold.token).collect();
        match tokens.last() {
            Some(&last) if u64::from(last) > MAX_TOKEN_SHOWN => tokens.range(..=token).count() as u64,
            _ => token.into(),
        }
    }

    /// Returns the rules that `effect` broke.
    fn broken_by(&self, effect: &Effect) -> Vec<Breach> {
        let mut breaches = Vec::new();
        for finding in &self.verdict.findings {
            if let [Line::Effect(other), Line::Effect(culprit)] = finding.evidence.as_slice()
                && culprit == effect
            {
                breaches.push(Breach { rule: finding.rule, other_worker: worker_of(other.op) });
            }
        }
        breaches
    }
}

/// A rule that an access to the resource broke.
struct Breach {
    rule: Rule,
    /// The worker that made the earlier, conflicting access.
    other_worker: u32,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::Outcome;
    use crate::report::Report;
    use crate::trial_log::Access;
    use crate::verdict::tests::{loss, one_after_the_other};

    fn shows_violation(lines: &[Line]) -> bool {
        moments::collect(&Trace::of(lines)).iter().any(|moment| moment.is_violation)
    }

    #[test]
    fn a_picture_shows_harm_where_the_matrix_does() {
        for cell in Report::published().cells.iter().filter(|cell| cell.completed > 0) {
            let has_violation = cell.outcome().is_some_and(|outcome| outcome > Outcome::NoViolation);
            assert_eq!(shows_violation(&cell.example), has_violation, "{}", cell.name());
        }
        assert!(!shows_violation(&[one_after_the_other(), loss(1, 110)].concat()));
        assert!(shows_violation(&[one_after_the_other(), loss(1, 600)].concat()));
    }

    #[test]
    fn the_picture_of_a_paused_holder_needs_no_other_text() {
        let report = Report::published();
        let cells: Vec<_> = report.cells.iter().filter(|cell| cell.scenario == "S1").collect();
        assert!(cells.len() > 5, "{cells:?}");
        for cell in cells {
            let moments = moments::collect(&Trace::of(&cell.example));
            let mut remaining = moments.iter();
            for expected in [
                "Worker 1 acquires the lock",
                "Worker 1 is paused.",
                "Worker 1's lease expires during the pause.",
                "Worker 2 acquires the lock",
                "Worker 2 writes.",
                "Worker 1 resumes and writes.",
                "Worker 1's write is stale. The fenced resource rejects it. \
                 Without fencing, worker 2's update is lost.",
            ] {
                assert!(
                    remaining.any(|moment| moment.text.starts_with(expected)),
                    "{}: {expected}\n{moments:#?}",
                    cell.backend
                );
            }
            let late = moments.iter().find(|moment| moment.is_violation).unwrap();
            let accesses = late.accesses.map(|checked| checked.unwrap().access);
            assert_eq!(accesses, [Access::Written(1), Access::WriteRefused, Access::WriteRefused], "{}", cell.backend);
        }
    }
}
