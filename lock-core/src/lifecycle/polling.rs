//! When a waiter sends its next request. A watch only gives hints, which can be missing or wrong, so it also polls.
use std::time::Duration;

use super::interface::{Action, Step};
use crate::base::{Backoff, HINT_BACKOFF, jitter};
use crate::clock::NEVER;
use crate::{BootTime, Contention, Error, FencingToken, Notice, Place, Watching};

/// The longest time between two requests, which is the most that a missed hint can cost.
const MAX_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time between two requests, however soon the holder's grant expires.
const MIN_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Clone, Debug)]
pub(super) struct Polling {
    backoff: Backoff,
    poll_at: BootTime,
    /// The earliest time at which a hint is followed.
    hints_from: BootTime,
    pub(super) has_hint: bool,
    /// Whether a hint caused the last request.
    was_hinted: bool,
    /// The service may never have registered a watch that was started during an outage.
    can_keep_watch: bool,
    last_response: Option<Standing>,
}

/// The parts of a response that show whether the waiter is making progress.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Standing {
    place: Option<Place>,
    holder_token: Option<FencingToken>,
}

impl Polling {
    pub(super) fn new(wakeup: Notice) -> Self {
        let first = Duration::from_millis(if wakeup == Notice::Push { 500 } else { 10 });
        Self {
            backoff: Backoff::new(first, MAX_INTERVAL),
            poll_at: NEVER,
            hints_from: NEVER,
            has_hint: false,
            was_hinted: false,
            can_keep_watch: false,
            last_response: None,
        }
    }

    pub(super) fn next_attempt(&self) -> BootTime {
        if self.has_hint { self.poll_at.min(self.hints_from) } else { self.poll_at }
    }

    /// Returns whether the next attempt is due, and records whether a hint or the poll is the cause.
    pub(super) fn is_due(&mut self, now: BootTime) -> bool {
        self.was_hinted = now < self.poll_at;
        now >= self.next_attempt()
    }

    pub(super) fn after_contention(&mut self, step: &mut Step<'_>, contention: Contention) {
        let standing = Standing { place: contention.place, holder_token: contention.token };
        let has_moved = self.last_response.as_ref().is_none_or(|last| last.place != standing.place);
        let has_changed = self.last_response.as_ref() != Some(&standing);
        self.last_response = Some(standing);
        if step.at.settings.capabilities.wakeup == Notice::Push {
            // Otherwise hundreds of waiters would keep the service too busy to serve them.
            self.backoff.skip_to_max();
        } else if has_changed {
            self.backoff.reset();
        }
        if !self.can_keep_watch || has_moved || self.was_hinted {
            self.watch(step, Some(Watching::Turn));
        }
        self.can_keep_watch = true;
        self.poll_at = step.at.now + self.interval(step, contention.retry_after.unwrap_or(MAX_INTERVAL));
        self.hints_from = if self.was_hinted && !has_changed { step.at.now + HINT_BACKOFF } else { step.at.now };
    }

    pub(super) fn after_failure(&mut self, step: &mut Step<'_>, error: &Error) {
        let interval = self.interval(step, MAX_INTERVAL);
        let delay = error.retry_delay(interval);
        // No hint may shorten a delay that the backend has requested.
        let watching = if delay == interval { Some(Watching::Turn) } else { None };
        self.watch(step, watching);
        self.can_keep_watch = false;
        // A place in the service's queue expires unless a request renews it.
        let limit = if step.remote.claim.place.is_some() { step.remote.claim.ttl / 3 } else { Duration::MAX };
        self.poll_at = step.at.now + delay.min(limit).max(MIN_INTERVAL);
        self.hints_from = step.at.now + HINT_BACKOFF;
    }

    fn watch(&mut self, step: &mut Step<'_>, what: Option<Watching>) {
        self.has_hint = false;
        step.act(Action::Watch(what));
    }

    fn interval(&mut self, step: &Step<'_>, limit: Duration) -> Duration {
        let backoff = jitter(self.backoff.advance(), (step.at.settings.random)());
        backoff.min(limit).min(step.remote.claim.ttl / 3).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }
}
