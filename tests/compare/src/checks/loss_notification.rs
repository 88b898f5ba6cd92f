//! Whether holders that lose a lock are told in time.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, History, Hold, What};
use lock_core::{BootTime, LockName};

use crate::rule::{Finding, Rule};
use crate::trial_log::Line;

/// On a busy machine a thread may have to wait this long before it can report what it knows.
const LATE: Duration = Duration::from_millis(250);

/// Every holder that learned too late of its loss, and the shortest time between such news and the next grant.
///
/// A process that was stopped meanwhile can't be told. What counts then is its deadline, by which it would have known.
pub(crate) fn of(history: &History, holds: &HashMap<&LockName, Vec<Hold>>) -> (Vec<Finding>, Option<i64>) {
    let lost = history.events().iter().filter(|event| event.what == What::Lost);
    let (mut late, mut shortest) = (Vec::new(), None);
    for loss in lost {
        let holds = holds.get(&loss.name).map(Vec::as_slice).unwrap_or_default();
        let Some(number) = holds.iter().position(|hold| hold.op == loss.op) else { continue };
        let Some(next) = holds.get(number + 1) else { continue };
        let slept = was_stopped(history, loss.process(), holds[number].granted, loss.at);
        let told = if slept { holds[number].end } else { loss.at };
        let after = told.since(next.granted);
        let notice = millis(next.granted.since(told)) - millis(after);
        shortest = Some(shortest.map_or(notice, |shortest: i64| shortest.min(notice)));
        if after > LATE {
            let until_then = history.events().iter().filter(|event| event.at <= loss.at);
            let of_both = until_then.filter(|event| event.op == loss.op || event.op == next.op);
            let evidence = of_both.map(|event| Line::from(event.clone())).collect();
            late.push(Finding { rule: Rule::Notice, duration: after, evidence });
        }
    }
    (late, shortest)
}

fn was_stopped(history: &History, process: u32, from: BootTime, until: BootTime) -> bool {
    let mut stops = history.processes().iter().filter(|event| event.process == process);
    stops.any(|event| event.became == Became::Stopped && from <= event.at && event.at <= until)
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
