//! How long nobody could get a lock.
use std::collections::HashMap;
use std::time::Duration;

use lock_conformance::{Became, Event, History, Hold, What};
use lock_core::{BootTime, LockName};

/// From when to when.
type Span = (BootTime, BootTime);

const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

/// The longest time in which nobody had a lock although somebody waited for it, who got it in the end.
pub(crate) fn outage(history: &History, holds: &HashMap<&LockName, Vec<Hold>>) -> Duration {
    let mut asking: HashMap<(u32, &LockName), BootTime> = HashMap::new();
    let mut longest = Duration::ZERO;
    for event in history.events() {
        let who = (event.process(), &event.name);
        match event.what {
            // Whoever fails and asks again is still waiting.
            What::Asks => _ = asking.entry(who).or_insert(event.at),
            What::Granted { .. } => {
                let asked = asking.remove(&who).unwrap_or(event.at);
                let holds = holds.get(&event.name).map(Vec::as_slice).unwrap_or_default();
                longest = longest.max(longest_gap((asked, event.at), held_or_asleep(history, holds, event)));
            }
            What::Refused | What::GaveUp => _ = asking.remove(&who),
            _ => {}
        }
    }
    longest
}

/// When somebody else had the lock, and when the one who waits was stopped.
fn held_or_asleep(history: &History, holds: &[Hold], waits: &Event) -> Vec<Span> {
    let mut spans: Vec<_> = holds.iter().map(|hold| (hold.granted, hold.end)).collect();
    for event in history.processes().iter().filter(|event| event.process == waits.process()) {
        match event.became {
            Became::Stopped => spans.push((event.at, NEVER)),
            Became::Running => spans.iter_mut().filter(|(_, until)| *until == NEVER).for_each(|span| span.1 = event.at),
            _ => {}
        }
    }
    spans.sort_unstable();
    spans
}

/// The longest piece of a time that none of these covers. They are sorted.
fn longest_gap((mut from, until): Span, covered: Vec<Span>) -> Duration {
    let mut longest = Duration::ZERO;
    for (begin, end) in covered.into_iter().filter(|(begin, _)| *begin < until) {
        longest = longest.max(begin.since(from));
        from = from.max(end);
    }
    longest.max(until.since(from))
}
