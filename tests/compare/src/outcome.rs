//! Classifies the trials of a cell by their worst violation.
use std::time::Duration;

use crate::report::Cell;
use crate::{Fence, Rule};

/// What a trial did to the lock and the resource, from best to worst. See [`Self::meaning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    NoViolation,
    LateNotification,
    OrphanedLock,
    BadToken,
    StaleWrite,
    LostUpdate,
    TwoHolders,
    FencingFailed,
}

/// The symbols in the [mark](Cell::mark) of a cell that do not stand for an outcome, each with its meaning.
pub(crate) const NOTATION: [(&str, &str); 4] = [
    ("*", "in only some of the trials"),
    ("!", "a trial did not complete"),
    ("?", "not tested, although the fault can occur"),
    ("–", "the fault cannot occur in this deployment"),
];

/// The matrix shows how long a lock had no holder only if that time is at least this long.
const MIN_OUTAGE_SHOWN: Duration = Duration::from_millis(500);

impl Outcome {
    pub(crate) const ALL: [Self; 8] = [
        Self::NoViolation,
        Self::LateNotification,
        Self::OrphanedLock,
        Self::BadToken,
        Self::StaleWrite,
        Self::LostUpdate,
        Self::TwoHolders,
        Self::FencingFailed,
    ];

    /// Returns the outcome's name in the matrix.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoViolation => "ok",
            Self::LateNotification => "late notice",
            Self::OrphanedLock => "orphan",
            Self::BadToken => "bad token",
            Self::StaleWrite => "stale write",
            Self::LostUpdate => "lost update",
            Self::TwoHolders => "2 holders",
            Self::FencingFailed => "unsafe",
        }
    }

    /// Returns the explanation in the legend.
    pub(crate) fn meaning(self) -> &'static str {
        match self {
            Self::NoViolation => "one holder at a time, and no other violation",
            Self::LateNotification => "a holder was notified of its lost lease only after the next grant",
            Self::OrphanedLock => "the service kept a lock that no client held",
            Self::BadToken => "a fencing token was repeated or went backwards",
            Self::StaleWrite => {
                "a former holder's write corrupted an unfenced resource; checking tokens on writes prevented it"
            }
            Self::LostUpdate => {
                "an update was lost despite token checks on writes; checking tokens on reads too prevented it"
            }
            Self::TwoHolders => "two clients held the lock concurrently; a fenced resource stayed consistent",
            Self::FencingFailed => "even a fenced resource accepted a stale write or rejected the current holder",
        }
    }

    /// Returns a single character for narrow tables.
    pub(crate) fn mark(self) -> &'static str {
        match self {
            Self::NoViolation => "✓",
            Self::LateNotification => "L",
            Self::OrphanedLock => "O",
            Self::BadToken => "T",
            Self::StaleWrite => "W",
            Self::LostUpdate => "U",
            Self::TwoHolders => "2",
            Self::FencingFailed => "✗",
        }
    }

    fn is_shown_by(self, rule: Rule) -> bool {
        match self {
            Self::NoViolation => false,
            Self::LateNotification => rule == Rule::Notice,
            Self::OrphanedLock => rule == Rule::NoGhost,
            Self::BadToken => rule == Rule::RisingTokens,
            Self::StaleWrite => is_resource_rule(rule, Fence::None),
            Self::LostUpdate => is_resource_rule(rule, Fence::Writes),
            Self::TwoHolders => rule == Rule::OneHolder,
            Self::FencingFailed => is_resource_rule(rule, Fence::ReadsAndWrites),
        }
    }
}

/// Returns whether `rule` is about the counter with the fencing mode `fence`.
fn is_resource_rule(rule: Rule, fence: Fence) -> bool {
    matches!(rule, Rule::NoStaleWrite(mode) | Rule::NoLostUpdate(mode) | Rule::HolderServed(mode) if mode == fence)
}

impl Cell {
    /// Returns the worst outcome of any trial, or `None` if no trial completed.
    pub(crate) fn outcome(&self) -> Option<Outcome> {
        let worst_violation = Outcome::ALL.into_iter().rfind(|outcome| self.shows(*outcome));
        if worst_violation.is_none() && self.completed > 0 {
            return Some(Outcome::NoViolation);
        }
        worst_violation
    }

    /// Returns how many trials had the cell's `worst` outcome. If that outcome is `NoViolation`, every completed trial
    /// had it.
    fn trials_with(&self, worst: Outcome) -> u64 {
        let broken = self.broken.iter().filter(|broken| worst.is_shown_by(broken.rule));
        broken.map(|broken| broken.trials).max().unwrap_or(self.completed)
    }

    /// Returns whether any trial had `outcome`, even if it also had a worse one.
    pub(crate) fn shows(&self, outcome: Outcome) -> bool {
        self.broken.iter().any(|broken| outcome.is_shown_by(broken.rule))
    }

    /// Returns the median time that the lock had no holder while a client waited, unless it is too short to show.
    pub(crate) fn outage(&self) -> Option<Duration> {
        median(&self.outages_ms).filter(|outage| *outage >= MIN_OUTAGE_SHOWN)
    }

    /// Returns the [mark](Outcome::mark) of the cell's outcome. If the cell has no outcome, returns the symbol from
    /// [`NOTATION`] that says why.
    pub(crate) fn mark(&self) -> String {
        if self.not_applicable.is_some() {
            return if self.is_untested() { "?" } else { "–" }.to_owned();
        }
        let Some(outcome) = self.outcome() else { return "!".to_owned() };
        let mut mark = outcome.mark().to_owned();
        if self.trials_with(outcome) < self.completed {
            mark.push('*');
        }
        if !self.errors.is_empty() {
            mark.push('!');
        }
        mark
    }

    /// Describes the outcome in a few words.
    pub(crate) fn describe(&self) -> String {
        if self.is_untested() {
            return "not tested".to_owned();
        }
        if self.not_applicable.is_some() {
            return "cannot occur".to_owned();
        }
        let Some(outcome) = self.outcome() else { return "incomplete".to_owned() };
        let mut text = outcome.name().to_owned();
        let trials = self.trials_with(outcome);
        if trials < self.completed {
            text += &format!(" ({trials}/{})", self.completed);
        }
        if let Some(outage) = self.outage() {
            text += &format!(" {:.1} s", outage.as_secs_f64());
        }
        if !self.errors.is_empty() {
            text += ", incomplete";
        }
        text
    }
}

/// Returns the median, which for an even count is the greater of the two middle values.
pub(crate) fn median(millis: &[f64]) -> Option<Duration> {
    let mut sorted = millis.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).map(|millis| Duration::from_secs_f64(millis / 1e3))
}
