//! The waiting calls of one class. The oldest goes first, if its caller still has time for the response.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::BootTime;
use crate::lease::Signal;

/// Probes follow each other at this interval, after a burst that leaves a client with few calls unaffected.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const PROBE_BURST: u32 = 16;

/// A caller with its own timeout has no known deadline, so the oldest calls may all be cancelled in flight. After each
/// such call, this many of the newest go first.
const NEWEST_PER_WASTED: usize = 16;

pub(super) struct Entry {
    pub(super) queued_at: BootTime,
    pub(super) deadline: BootTime,
    pub(super) signal: Arc<Signal>,
}

impl Entry {
    /// Returns whether enough time remains for the response: twice the latency, or half of a short wait, since its call
    /// may be faster than the average.
    fn can_succeed(&self, latency: Duration, now: BootTime) -> bool {
        let whole_wait = self.deadline.since(self.queued_at);
        self.deadline.since(now) > (latency * 2).min(whole_wait / 2)
    }
}

#[derive(Default)]
pub(super) struct Queue {
    /// By their IDs, which increase.
    pub(super) entries: BTreeMap<u64, Entry>,
    /// How many of the next calls are chosen from the newest.
    newest_first: usize,
    /// When a whole burst of probes is allowed again.
    probes_refilled_at: Option<BootTime>,
}

impl Queue {
    /// Removes the next call, and sheds those before it that would get no response in time.
    pub(super) fn pop(&mut self, latency: Duration, now: BootTime) -> Option<(u64, Entry)> {
        let is_newest = self.newest_first > 0;
        self.newest_first = self.newest_first.min(self.entries.len()).saturating_sub(1);
        loop {
            let next = if is_newest { self.entries.pop_last() } else { self.entries.pop_first() };
            let (id, entry) = next?;
            // The keeper of a shed call needs no signal: it wakes at its deadline.
            if entry.can_succeed(latency, now) {
                return Some((id, entry));
            }
        }
    }

    pub(super) fn on_wasted_call(&mut self) {
        self.newest_first = self.entries.len().min(self.newest_first + NEWEST_PER_WASTED);
    }

    pub(super) fn shed_queued_until(&mut self, time: BootTime) {
        while let Some(oldest) = self.entries.first_entry()
            && oldest.get().queued_at <= time
        {
            oldest.remove().signal.notify();
        }
    }

    /// Returns whether a probe may start now, and counts it.
    pub(super) fn take_probe(&mut self, now: BootTime) -> bool {
        let refilled_at = self.probes_refilled_at.unwrap_or(now).max(now) + PROBE_INTERVAL;
        let is_due = refilled_at <= now + PROBE_INTERVAL * PROBE_BURST;
        if is_due {
            self.probes_refilled_at = Some(refilled_at);
        }
        is_due
    }
}
