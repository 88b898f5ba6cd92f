//! What the trials of a cell have shown, in a word.
use std::time::Duration;

use crate::report::Cell;
use crate::{Fence, Rule};

/// What became of a lock and of what it protects, the better first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    Fine,
    Late,
    Stuck,
    Tokens,
    Fence,
    FullFence,
    Two,
    Harmed,
}

/// The other marks of a [cell](Cell::mark), and their meanings.
pub(crate) const NOTATION: [(&str, &str); 4] = [
    ("*", "in only some of the trials"),
    ("!", "a trial did not complete"),
    ("?", "not tested, although the fault can occur"),
    ("–", "the fault cannot occur in this deployment"),
];

/// Shorter times without a holder are not shown.
const WORTH_TELLING: Duration = Duration::from_millis(500);

impl Outcome {
    pub(crate) const ALL: [Self; 8] =
        [Self::Fine, Self::Late, Self::Stuck, Self::Tokens, Self::Fence, Self::FullFence, Self::Two, Self::Harmed];

    /// Its name in the matrix, and what that means.
    pub(crate) fn says(self) -> (&'static str, &'static str) {
        match self {
            Self::Fine => ("ok", "one holder at a time, and no other violation"),
            Self::Late => ("late notice", "a holder was notified of its lost lease only after the next grant"),
            Self::Stuck => ("orphan", "the service kept a lock that no client held"),
            Self::Tokens => ("bad token", "a fencing token was repeated or went backwards"),
            Self::Fence => (
                "stale write",
                "a former holder's write corrupted an unfenced resource; checking tokens on writes prevented it",
            ),
            Self::FullFence => (
                "lost update",
                "an update was lost despite token checks on writes; checking tokens on reads too prevented it",
            ),
            Self::Two => ("2 holders", "two clients held the lock concurrently; a fenced resource stayed consistent"),
            Self::Harmed => ("unsafe", "even a fenced resource accepted a stale write or rejected the current holder"),
        }
    }

    /// Its name where a table has room for only one character.
    pub(crate) fn mark(self) -> &'static str {
        match self {
            Self::Fine => "✓",
            Self::Late => "L",
            Self::Stuck => "O",
            Self::Tokens => "T",
            Self::Fence => "W",
            Self::FullFence => "U",
            Self::Two => "2",
            Self::Harmed => "✗",
        }
    }

    fn is_shown_by(self, rule: Rule) -> bool {
        match self {
            Self::Fine => false,
            Self::Late => rule == Rule::Notice,
            Self::Stuck => rule == Rule::NoGhost,
            Self::Tokens => rule == Rule::RisingTokens,
            Self::Fence => harms(rule, Fence::None),
            Self::FullFence => harms(rule, Fence::Writes),
            Self::Two => rule == Rule::OneHolder,
            Self::Harmed => harms(rule, Fence::ReadsAndWrites),
        }
    }
}

/// A resource was harmed when it took what it should not have, or refused the holder.
fn harms(rule: Rule, fence: Fence) -> bool {
    matches!(rule, Rule::NoStaleWrite(at) | Rule::NoLostUpdate(at) | Rule::HolderServed(at) if at == fence)
}

impl Cell {
    /// The worst that happened, and in how many trials. Nothing if none was played to its end.
    pub(crate) fn outcome(&self) -> Option<(Outcome, u64)> {
        let times = |outcome: Outcome| {
            let broken = self.broken.iter().filter(|broken| outcome.is_shown_by(broken.rule));
            Some((outcome, broken.map(|broken| broken.trials).max()?))
        };
        let worst = Outcome::ALL.into_iter().rev().find_map(times);
        worst.or((self.played > 0).then_some((Outcome::Fine, self.played)))
    }

    /// Returns whether any trial had `outcome`, even if it also had a worse one.
    pub(crate) fn shows(&self, outcome: Outcome) -> bool {
        self.broken.iter().any(|broken| outcome.is_shown_by(broken.rule))
    }

    /// How long nobody had the lock although somebody waited, if that is worth showing.
    pub(crate) fn outage(&self) -> Option<Duration> {
        median(&self.outages_ms).filter(|outage| *outage >= WORTH_TELLING)
    }

    /// Returns the [mark](Outcome::mark) of its outcome, or the [`NOTATION`] for its absence.
    pub(crate) fn mark(&self) -> String {
        if self.not_applicable.is_some() {
            return if self.is_untested() { "?" } else { "–" }.to_owned();
        }
        let Some((outcome, times)) = self.outcome() else { return "!".to_owned() };
        let mut mark = outcome.mark().to_owned();
        if times < self.played {
            mark.push('*');
        }
        if !self.troubles.is_empty() {
            mark.push('!');
        }
        mark
    }

    /// What happened, in a few words.
    pub(crate) fn says(&self) -> String {
        if self.is_untested() {
            return "not tested".to_owned();
        }
        if self.not_applicable.is_some() {
            return "cannot occur".to_owned();
        }
        let Some((outcome, times)) = self.outcome() else { return "incomplete".to_owned() };
        let mut says = outcome.says().0.to_owned();
        if times < self.played {
            says += &format!(" ({times}/{})", self.played);
        }
        if let Some(outage) = self.outage() {
            says += &format!(" {:.1} s", outage.as_secs_f64());
        }
        if !self.troubles.is_empty() {
            says += ", incomplete";
        }
        says
    }
}

/// Of an even number, the longer of the two in the middle.
pub(crate) fn median(millis: &[f64]) -> Option<Duration> {
    let mut sorted = millis.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).map(|millis| Duration::from_secs_f64(millis / 1e3))
}
