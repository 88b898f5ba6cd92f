//! The states of a release. It is retried until the service has confirmed or rejected it, or the grant has expired.
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use super::interface::{Action, Admission, Class, Event, Step};
use crate::base::{Backoff, jitter};
use crate::clock::NEVER;
use crate::{BootTime, ErrorKind, Result};

const MIN_BACKOFF: Duration = Duration::from_millis(50);

/// After an outage, a lock may be released this much late.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct Release {
    state: State,
    backoff: Backoff,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    Releasing,
    Retrying {
        until: BootTime,
    },
    /// The retry waits for admission, until the claim has expired.
    Delayed {
        until: BootTime,
    },
    /// Without a release, a grant that belongs to a session would last as long as the client's other locks.
    Abandoned {
        until: BootTime,
    },
}

impl Release {
    pub(super) fn new(state: State) -> Self {
        Self { state, backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF) }
    }

    pub(super) fn start(step: &mut Step<'_>) -> Self {
        step.act(Action::SendRelease);
        Self::new(State::Releasing)
    }

    pub(super) fn abandon(step: &mut Step<'_>, lease_deadline: Option<BootTime>) -> Self {
        step.remote.on_cancelled(step.at.now, &step.at.settings.capabilities);
        step.act(Action::LeaveQueue(None));
        match lease_deadline {
            Some(until) if step.at.now < until && !step.at.is_closing => Self::new(State::Abandoned { until }),
            _ => Self::start(step),
        }
    }

    /// Breaks when no further request will be sent.
    pub(super) fn handle(&mut self, step: &mut Step<'_>, event: Event) -> ControlFlow<()> {
        if let Event::ReleaseResponse(response) = event {
            return self.on_response(step, response);
        }
        let is_due = match self.state {
            State::Releasing => false,
            // With a command, a task may be waiting for the result.
            State::Retrying { .. } | State::Delayed { .. } if step.at.command.is_some() => true,
            State::Retrying { until } if step.at.now < until => false,
            State::Delayed { until } if step.at.now >= until => {
                step.act(Action::ShedRelease((step.at.no_response)()));
                return Break(());
            }
            State::Retrying { .. } | State::Delayed { .. } => self.request_admission(step) == Admission::Granted,
            State::Abandoned { until } => step.at.now >= until || step.at.is_closing,
        };
        if is_due {
            self.state = Self::start(step).state;
        }
        Continue(())
    }

    /// Moves to `Delayed`, and requests admission for the retry.
    fn request_admission(&mut self, step: &Step<'_>) -> Admission {
        let until = step.remote.expires_by(&step.at.settings.capabilities);
        self.state = State::Delayed { until };
        let class = if step.remote.is_stored() { Class::Blocking } else { Class::Retry };
        step.admit(class, until)
    }

    fn on_response(&mut self, step: &mut Step<'_>, response: Result<crate::Release>) -> ControlFlow<()> {
        let now = step.at.now;
        step.remote.on_release_response(&response);
        let error = response.as_ref().err();
        let outage = error.filter(|error| error.kind() == ErrorKind::Unavailable).cloned();
        // The next waiter learns from its own request whether the lock is free.
        step.act(Action::LeaveQueue(outage));
        let has_expired = now >= step.remote.expires_by(&step.at.settings.capabilities);
        let retried = error.filter(|error| !error.kind().is_rejection() && !has_expired);
        if let Some(error) = retried {
            let delay = error.retry_delay(jitter(self.backoff.advance(), (step.at.settings.random)()));
            let max_delay = step.remote.claim.ttl.max(MAX_BACKOFF);
            self.state = State::Retrying { until: now + delay.clamp(MIN_BACKOFF / 2, max_delay) };
        }
        let will_retry = retried.is_some();
        step.act(Action::ReportRelease { response, will_retry });
        if will_retry { Continue(()) } else { Break(()) }
    }

    pub(super) fn next_deadline(&self) -> BootTime {
        match self.state {
            State::Releasing => NEVER,
            State::Retrying { until } | State::Delayed { until } | State::Abandoned { until } => until,
        }
    }
}
