//! One trial as a picture: time runs down, and each process has a lane.
//!
//! # What it has to show without words
//!
//! Of the [trial](crate::SCENARIOS) in which a holder is paused, to somebody who has never heard of it:
//!
//! | | |
//! | --- | --- |
//! | Who held the lock? | Worker 1, until its lease ended. From then on worker 2. |
//! | Who was paused? | Worker 1, from before its lease ended until after worker 2 had written. |
//! | Which write came too late? | The one of worker 1. |
//! | Who refused it? | The resource with a fence. The one without took it, and what worker 2 wrote was lost. |
mod bars;
mod layout;
mod moments;
mod svg;

use std::collections::BTreeSet;

use lock_conformance::{Became, History, Hold};
use lock_core::{BootTime, FencingToken};

use crate::trial_log::{Effect, Fault, Line, history};
use crate::{Rule, Verdict};

pub(crate) use svg::{alone, draw};

/// The style that a page with pictures needs.
pub(crate) const STYLE: &str = include_str!("timeline.css");

/// Tokens above this one come from a clock. Nobody can tell them apart at a glance.
const LONGEST_TOKEN: u64 = 99_999;

/// All that happened to the lock in a trial.
struct Scene<'a> {
    history: History,
    holds: Vec<Hold>,
    effects: Vec<&'a Effect>,
    faults: Vec<&'a Fault>,
    verdict: Verdict,
}

impl<'a> Scene<'a> {
    fn of(lines: &'a [Line]) -> Self {
        let history = history(lines);
        let holds = history.holds_by_lock().into_values().next().unwrap_or_default();
        let (mut effects, mut faults) = (Vec::new(), Vec::<&Fault>::new());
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

    /// Whether a process is stopped at that moment.
    fn sleeps(&self, process: u32, at: BootTime) -> bool {
        let mut before = self.history.processes().iter().filter(|event| event.process == process && event.at < at);
        before.next_back().is_some_and(|event| event.became == Became::Stopped)
    }

    /// A token as it is shown: long ones are numbered in their order.
    fn short(&self, token: FencingToken) -> u64 {
        let tokens: BTreeSet<_> = self.holds.iter().map(|hold| hold.token).collect();
        match tokens.last() {
            Some(&last) if u64::from(last) > LONGEST_TOKEN => tokens.range(..=token).count() as u64,
            _ => token.into(),
        }
    }

    /// The rules that this effect has broken, with the acquisition that it has wronged.
    fn broken_by(&self, effect: &Effect) -> Vec<(Rule, u64)> {
        let findings = self.verdict.findings.iter().filter_map(|finding| match finding.evidence.as_slice() {
            [Line::Effect(other), Line::Effect(last)] if last == effect => Some((finding.rule, other.op)),
            _ => None,
        });
        findings.collect()
    }
}

/// The process of an acquisition: the upper half of its number.
fn worker(op: u64) -> u32 {
    (op >> u32::BITS) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::Outcome;
    use crate::report::Report;
    use crate::trial_log::Deed;
    use crate::verdict::tests::{loses, one_after_the_other};

    fn shows_harm(lines: &[Line]) -> bool {
        moments::of(&Scene::of(lines)).iter().any(|moment| moment.is_wrong)
    }

    #[test]
    fn a_picture_shows_harm_where_the_matrix_does() {
        for cell in Report::published().cells.iter().filter(|cell| cell.played > 0) {
            let is_harmed = cell.outcome().is_some_and(|(outcome, _)| outcome > Outcome::Fine);
            assert_eq!(shows_harm(&cell.example), is_harmed, "{}", cell.name());
        }
        assert!(!shows_harm(&[one_after_the_other(), loses(1, 110)].concat()));
        assert!(shows_harm(&[one_after_the_other(), loses(1, 600)].concat()));
    }

    #[test]
    fn the_picture_of_a_paused_holder_answers_by_itself() {
        let report = Report::published();
        let cells: Vec<_> = report.cells.iter().filter(|cell| cell.scenario == "S1").collect();
        assert!(cells.len() > 5, "{cells:?}");
        for cell in cells {
            let moments = moments::of(&Scene::of(&cell.example));
            let mut told = moments.iter();
            for answer in [
                "Worker 1 acquires the lock",
                "Worker 1 is paused.",
                "Worker 1's lease expires during the pause.",
                "Worker 2 acquires the lock",
                "Worker 2 writes.",
                "Worker 1 resumes and writes.",
                "Worker 1's write is stale. The fenced resource rejects it. \
                 Without fencing, worker 2's update is lost.",
            ] {
                assert!(told.any(|moment| moment.says.starts_with(answer)), "{}: {answer}\n{moments:#?}", cell.backend);
            }
            let late = moments.iter().find(|moment| moment.is_wrong).unwrap();
            let deeds = late.deeds.map(|done| done.unwrap().deed);
            assert_eq!(deeds, [Deed::Written(1), Deed::WriteRefused, Deed::WriteRefused], "{}", cell.backend);
        }
    }
}
