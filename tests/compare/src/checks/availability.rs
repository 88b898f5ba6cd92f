//! Measures how long a lock was unavailable.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, History, Hold, What};
use lock_core::{BootTime, LockName};

use crate::span::{NEVER, Span};

/// Returns the longest time that a lock had no holder while a client was waiting. Only waits that end in a grant count.
pub(crate) fn outage(history: &History, holds_by_lock: &HashMap<&LockName, Vec<Hold>>) -> Duration {
    let mut waiting_since: HashMap<(u32, &LockName), BootTime> = HashMap::new();
    let mut longest = Duration::ZERO;
    for event in history.events() {
        let waiter = (event.process(), &event.name);
        match event.what {
            What::Asks => {
                // A retry after a failure continues the same wait.
                waiting_since.entry(waiter).or_insert(event.at);
            }
            What::Granted { .. } => {
                let requested = waiting_since.remove(&waiter).unwrap_or(event.at);
                let holds = holds_by_lock.get(&event.name).map(Vec::as_slice).unwrap_or_default();
                let excluded = held_or_paused(history, holds, event.process());
                longest = longest.max(longest_gap(Span::new(requested, event.at), &excluded));
            }
            What::Refused | What::GaveUp => {
                waiting_since.remove(&waiter);
            }
            _ => {}
        }
    }
    longest
}

/// Returns the spans in which the lock was held or the process `waiter` was paused, sorted by start.
fn held_or_paused(history: &History, holds: &[Hold], waiter: u32) -> Vec<Span> {
    let mut spans: Vec<_> = holds.iter().map(|hold| Span::new(hold.granted, hold.end)).collect();
    for event in history.processes().iter().filter(|event| event.process == waiter) {
        match event.became {
            Became::Stopped => spans.push(Span::new(event.at, NEVER)),
            Became::Running => {
                // End the pause that is in progress.
                for pause in spans.iter_mut().filter(|span| span.end == NEVER) {
                    pause.end = event.at;
                }
            }
            _ => {}
        }
    }
    spans.sort_unstable();
    spans
}

/// Returns the longest part of `wait` that is outside the `excluded` spans, which must be sorted.
fn longest_gap(wait: Span, excluded: &[Span]) -> Duration {
    let mut longest = Duration::ZERO;
    let mut gap_start = wait.start;
    for span in excluded.iter().filter(|span| span.start < wait.end) {
        longest = longest.max(span.start.since(gap_start));
        gap_start = gap_start.max(span.end);
    }
    longest.max(wait.end.since(gap_start))
}
