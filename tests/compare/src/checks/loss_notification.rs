//! Checks that a holder is notified of a lost lock before the next grant.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, History, Hold, What};
use lock_core::{BootTime, LockName};

use crate::rule::{Finding, Rule};
use crate::trial_log::Line;

/// How long a busy machine may delay the thread that logs a loss.
const TOLERANCE: Duration = Duration::from_millis(250);

/// The result of [`check`].
pub(crate) struct Notifications {
    /// One finding for each holder that was notified too late.
    pub(crate) late: Vec<Finding>,
    /// The shortest time from a notification to the next grant. Negative if the grant came first.
    pub(crate) shortest_notice_ms: Option<i64>,
}

/// Compares the time of each loss notification with that of the next grant.
pub(crate) fn check(history: &History, holds_by_lock: &HashMap<&LockName, Vec<Hold>>) -> Notifications {
    let mut late = Vec::new();
    let mut notices_ms = Vec::new();
    for loss in history.events().iter().filter(|event| event.what == What::Lost) {
        let holds = holds_by_lock.get(&loss.name).map(Vec::as_slice).unwrap_or_default();
        let Some(index) = holds.iter().position(|hold| hold.op == loss.op) else { continue };
        let lost = &holds[index];
        let Some(next) = holds.get(index + 1) else { continue };

        // A paused process cannot be notified. Use the deadline of its lease instead: without the pause, the process
        // would have detected the loss by that deadline.
        let notified = if was_paused(history, loss.process(), lost.granted, loss.at) { lost.end } else { loss.at };
        // `since` never returns a negative duration, so at least one of `early_by` and `late_by` is zero.
        let early_by = next.granted.since(notified);
        let late_by = notified.since(next.granted);
        notices_ms.push(millis(early_by) - millis(late_by));

        if late_by > TOLERANCE {
            let evidence = history
                .events()
                .iter()
                .filter(|event| event.at <= loss.at)
                .filter(|event| event.op == loss.op || event.op == next.op)
                .map(|event| Line::from(event.clone()))
                .collect();
            late.push(Finding { rule: Rule::Notice, duration: late_by, evidence });
        }
    }
    Notifications { late, shortest_notice_ms: notices_ms.into_iter().min() }
}

fn was_paused(history: &History, process: u32, from: BootTime, until: BootTime) -> bool {
    let mut events = history.processes().iter().filter(|event| event.process == process);
    events.any(|event| event.became == Became::Stopped && from <= event.at && event.at <= until)
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
