//! When a holder watches its grant. A hint only prompts an extension, whose response shows whether the grant exists.
use std::time::Duration;

use super::interface::{Action, Step};
use crate::base::{Backoff, HINT_BACKOFF};
use crate::clock::NEVER;
use crate::{BootTime, Place, Watching};

/// How long a lock is held before it is watched. Most are held only briefly, and a watch would cost more than the rest.
const FIRST_DELAY: Duration = Duration::from_millis(100);

/// A watch that has lasted this long resets the backoff between watches.
const STABLE_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct GrantWatch {
    state: State,
    starts_at: BootTime,
    pub(super) has_hint: bool,
    /// Makes wrong hints less and less frequent.
    backoff: Backoff,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Scheduled,
    /// The service may never have registered a watch that has run during an outage.
    Running {
        place: Option<Place>,
        is_in_outage: bool,
    },
    Verifying,
}

impl GrantWatch {
    pub(super) fn new(now: BootTime) -> Self {
        let backoff = Backoff::new(HINT_BACKOFF, HINT_BACKOFF);
        Self { state: State::Scheduled, starts_at: now + FIRST_DELAY, has_hint: false, backoff }
    }

    pub(super) fn next_start(&self) -> BootTime {
        if self.state == State::Scheduled { self.starts_at } else { NEVER }
    }

    pub(super) fn start(&mut self, step: &mut Step<'_>, is_in_outage: bool) {
        self.state = State::Running { place: step.remote.claim.place.clone(), is_in_outage };
        self.has_hint = false;
        step.act(Action::Watch(Some(Watching::Grant)));
    }

    pub(super) fn follow_hint(&mut self, now: BootTime) {
        if now >= self.starts_at + STABLE_AFTER {
            self.backoff.reset();
        }
        self.state = State::Verifying;
        self.has_hint = false;
    }

    /// Replaces a watch that has returned or is outdated. It is called between extensions.
    pub(super) fn renew(&mut self, step: &mut Step<'_>, ttl: Duration, is_failing: bool) {
        if let State::Running { place, is_in_outage } = &mut self.state {
            let has_recovered = *is_in_outage && !is_failing;
            *is_in_outage = is_failing;
            if has_recovered || *place != step.remote.claim.place {
                self.start(step, is_failing);
            }
        } else if self.state == State::Verifying {
            self.backoff.max = ttl / 3;
            self.starts_at = step.at.now + self.backoff.advance();
            self.state = State::Scheduled;
        }
    }
}
