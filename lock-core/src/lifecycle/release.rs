//! The states of a release. A release is retried until the service has confirmed or rejected it, or until the grant has
//! expired.
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use super::interface::{Action, Admission, Class, Event, Step};
use crate::base::{Backoff, jitter};
use crate::clock::NEVER;
use crate::{BootTime, ErrorKind, Result};

const MIN_BACKOFF: Duration = Duration::from_millis(50);

/// The longest backoff between retries. When an outage ends, the release may follow up to this much later.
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
    /// The retry is waiting for admission. It is given up at `until`, when the claim has expired.
    Delayed {
        until: BootTime,
    },
    /// The backend has panicked, or the claim was replaced. The release is sent at `until`. It cannot be skipped,
    /// because a grant that belongs to a session would then last as long as the client's other locks.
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
        step.remote.on_cancelled(step.now, &step.settings.capabilities);
        step.act(Action::LeaveQueue(None));
        match lease_deadline {
            Some(until) if step.now < until && !step.conditions.is_closing => Self::new(State::Abandoned { until }),
            _ => Self::start(step),
        }
    }

    /// Returns `Break` when no further request will be sent.
    pub(super) fn handle(&mut self, step: &mut Step<'_>, event: Event) -> ControlFlow<()> {
        if let Event::ReleaseResponse(response) = event {
            return self.on_response(step, response);
        }
        let is_due = match self.state {
            State::Releasing => false,
            // A pending command means that a task may be waiting for the result, so retry immediately.
            State::Retrying { .. } | State::Delayed { .. } if step.conditions.command.is_some() => true,
            State::Retrying { until } if step.now < until => false,
            State::Delayed { until } if step.now >= until => {
                step.act(Action::ShedRelease((step.conditions.no_response)()));
                return Break(());
            }
            State::Retrying { .. } | State::Delayed { .. } => self.request_admission(step) == Admission::Granted,
            State::Abandoned { until } => step.now >= until || step.conditions.is_closing,
        };
        if is_due {
            self.state = Self::start(step).state;
        }
        Continue(())
    }

    /// Moves to `Delayed`, and requests admission for the retry.
    fn request_admission(&mut self, step: &Step<'_>) -> Admission {
        let until = step.remote.expires_by(&step.settings.capabilities);
        self.state = State::Delayed { until };
        let class = if step.remote.is_stored() { Class::Blocking } else { Class::Retry };
        step.admit(class, until)
    }

    fn on_response(&mut self, step: &mut Step<'_>, response: Result<crate::Release>) -> ControlFlow<()> {
        let now = step.now;
        step.remote.on_release_response(&response);
        let error = response.as_ref().err();
        let outage = error.filter(|error| error.kind() == ErrorKind::Unavailable).cloned();
        // Leave the queue even if the release has failed. The next waiter's own request shows whether the lock is free.
        step.act(Action::LeaveQueue(outage));
        let has_expired = now >= step.remote.expires_by(&step.settings.capabilities);
        let error_to_retry = error.filter(|error| !error.kind().is_rejection() && !has_expired);
        if let Some(error) = error_to_retry {
            let delay = error.retry_delay(jitter(self.backoff.advance(), (step.settings.random)()));
            let max_delay = step.remote.claim.ttl.max(MAX_BACKOFF);
            self.state = State::Retrying { until: now + delay.clamp(MIN_BACKOFF / 2, max_delay) };
        }
        let will_retry = error_to_retry.is_some();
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
