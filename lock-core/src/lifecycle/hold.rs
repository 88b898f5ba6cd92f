//! The states with a grant: the extension schedule, reordered responses, loss and `min_hold`.
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;
use std::time::Duration;

use super::grant_watch::GrantWatch;
use super::interface::{Action, Conditions, Event, ExtendRequest, Step};
use super::schedule::{self, MIN_EXTENSION_INTERVAL, extension_backoff, stop_margin};
use crate::clock::NEVER;
use crate::lease::{CommandKind, HoldOptions, LeaseStatus, Validity};
use crate::{BootTime, Error, Extension, LossReason, Result};

/// The time until the first extension, as a fraction of the regular interval, which is a third of the TTL. The fraction
/// is chosen at random from this range, so that the extensions of locks that were acquired together drift apart.
const FIRST_EXTENSION: Range<f32> = 0.2..1.0;
/// The same fraction for each later extension. It spreads out locks that were extended together after an outage.
const NEXT_EXTENSION: Range<f32> = 0.9..1.1;

/// An extension is sent at most this much earlier, so that it coincides with the extensions of other locks.
const MAX_ALIGNMENT: Duration = Duration::from_millis(256);

#[derive(Clone, Debug)]
pub(super) struct Hold {
    state: State,
    validity: Validity,
    auto_extend: bool,
    min_hold_until: BootTime,
    extend_at: BootTime,
    /// Whether the last extension has failed.
    is_failing: bool,
    watch: GrantWatch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Held,
    /// The holder waits for the response to `request`, and treats it as failed at `until`. The request is not cancelled
    /// then, and a response that arrives later still counts.
    Extending {
        request: ExtendRequest,
        until: BootTime,
    },
    /// The hold has ended, and the release waits for the pending extensions, but not beyond `until`. If all of their
    /// responses arrive, the release does not have to guard against requests that are still in flight.
    Draining {
        until: BootTime,
    },
}

/// Why an extension request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Extend,
    /// The request only checks that the grant exists, and does not move the deadline.
    Verify,
}

impl Hold {
    pub(super) fn start(step: &mut Step<'_>, options: HoldOptions, validity: Validity) -> Self {
        let mut hold = Self {
            state: State::Held,
            validity,
            auto_extend: false,
            min_hold_until: step.now,
            extend_at: NEVER,
            is_failing: false,
            watch: GrantWatch::new(step.now),
        };
        hold.set_options(step, options);
        step.act(Action::Grant(hold.validity));
        hold
    }

    fn set_options(&mut self, step: &Step<'_>, options: HoldOptions) {
        self.validity = self.validity.limited_to(options.max_hold.map_or(NEVER, |max| step.now + max));
        self.auto_extend = options.auto_extend;
        self.min_hold_until = step.now + options.min_hold;
        self.extend_at = NEVER;
        self.schedule_extension(step, FIRST_EXTENSION);
    }

    /// Returns `Break` when the grant has to be released.
    pub(super) fn handle(&mut self, step: &mut Step<'_>, event: Event) -> ControlFlow<()> {
        let now = step.now;
        match (self.state, event) {
            (_, Event::ExtendResponse(request, response)) => self.on_response(step, request, response),
            (_, Event::Hint) => self.watch.has_hint = true,
            (State::Extending { request, until }, _) if now >= until => {
                self.on_failure(step, request, (step.conditions.no_response)());
            }
            (State::Draining { until }, _) if now >= until => {
                step.remote.on_cancelled(now, &step.settings.capabilities);
                // Cancel the extensions, since one that has not started yet would otherwise be sent after the release.
                step.act(Action::CancelExtensions);
            }
            _ => {}
        }
        if now >= self.ends_at(step.conditions) {
            self.end(step, LossReason::Expired);
        } else if step.conditions.is_closing {
            self.end(step, LossReason::Closed);
        } else if self.state == State::Held {
            self.start_due_work(step);
        }
        match self.state {
            State::Draining { .. } if step.remote.pending_extensions == 0 => Break(()),
            _ => Continue(()),
        }
    }

    /// Starts the first of these that is due: the scheduled extension, a command, the watch, or the check of a hint.
    fn start_due_work(&mut self, step: &mut Step<'_>) {
        self.watch.renew(step, self.validity.ttl, self.is_failing);
        match step.conditions.command {
            _ if step.now >= self.extend_at => self.send(step, step.remote.claim.ttl, Purpose::Extend),
            Some(CommandKind::Extend(_)) if step.conditions.lease != LeaseStatus::Active => {
                step.act(Action::TakeCommand);
                step.act(Action::ReportExtension(None));
            }
            Some(CommandKind::Extend(ttl)) => {
                step.act(Action::TakeCommand);
                self.send(step, ttl.unwrap_or(step.remote.claim.ttl), Purpose::Extend);
            }
            Some(CommandKind::Verify) => {
                step.act(Action::TakeCommand);
                self.verify(step);
            }
            Some(CommandKind::SetOptions(options)) => {
                self.set_options(step, options);
                step.act(Action::ExtendLease(self.validity));
                step.act(Action::TakeCommand);
            }
            _ if step.now >= self.watch.next_start() => self.watch.start(step, self.is_failing),
            _ if self.watch.has_hint => {
                self.watch.follow_hint(step.now);
                self.verify(step);
            }
            Some(CommandKind::Release) | None => {}
        }
    }

    /// Checks that the grant still exists. Without `auto_extend`, this does not prolong the lease.
    fn verify(&mut self, step: &mut Step<'_>) {
        if self.auto_extend {
            self.send(step, step.remote.claim.ttl, Purpose::Extend);
        } else {
            let remaining = self.validity.deadline.since(step.now).max(step.settings.capabilities.ttl_min);
            self.send(step, remaining, Purpose::Verify);
        }
    }

    /// Sends an extension. The holder waits for its response for only a part of the TTL, which leaves time for a retry.
    fn send(&mut self, step: &mut Step<'_>, ttl: Duration, purpose: Purpose) {
        let moves_deadline = purpose == Purpose::Extend;
        let is_last_retry = step.now >= self.last_retry(step);
        let timeout = schedule::extension_timeout(ttl);
        let lease_ttl = self.validity.ttl;
        let request = ExtendRequest { sent_at: step.now, ttl, timeout, lease_ttl, is_last_retry, moves_deadline };
        let max_wait = step.settings.op_timeout.min(schedule::retry_interval(lease_ttl)).max(min_interval(step));
        self.state = State::Extending { request, until: self.retry_by(step, request).min(step.now + max_wait) };
        step.remote.on_extend_sent(ttl);
        step.act(Action::SendExtend(request));
    }

    fn on_response(&mut self, step: &mut Step<'_>, request: ExtendRequest, response: Result<Extension>) {
        step.remote.on_extend_response(step.now, &step.settings.capabilities, request.ttl, &response);
        match response {
            // A request that was sent later has already succeeded, so this response is outdated.
            Ok(Extension::Extended { .. }) if request.sent_at < self.validity.confirmed_at => {}
            Ok(Extension::Extended { ttl, place, .. }) => {
                step.remote.claim.place = place;
                self.validity.confirmed_at = request.sent_at;
                if request.moves_deadline {
                    if step.now >= self.validity.deadline || step.conditions.lease == LeaseStatus::Lost {
                        return self.end(step, LossReason::Expired);
                    }
                    self.validity.extend(ttl);
                    self.is_failing = false;
                    self.schedule_extension(step, NEXT_EXTENSION);
                    step.act(Action::ExtendLease(self.validity));
                }
                let result_counts = self.finish(step, request, Some(Ok(())));
                if result_counts {
                    step.remote.claim.ttl = request.ttl;
                }
            }
            Ok(Extension::Lost) => self.end(step, LossReason::Gone),
            Err(error) => self.on_failure(step, request, error),
        }
    }

    fn on_failure(&mut self, step: &mut Step<'_>, request: ExtendRequest, error: Error) {
        let now = step.now;
        let backoff = extension_backoff(self.validity.ttl).max(min_interval(step));
        let is_active = step.conditions.lease == LeaseStatus::Active;
        let remaining = if is_active { self.validity.deadline.since(now) } else { Duration::ZERO };
        // Even if the backend requests a longer delay, leave time for a retry before the lease expires.
        let delay = error.retry_delay(backoff).clamp(min_interval(step), backoff.max(remaining / 4 * 3));
        let retry_at = self.retry_by(step, request).min(now + delay);
        let result_counts = self.finish(step, request, Some(Err(error)));
        if result_counts {
            self.is_failing = true;
            if self.auto_extend {
                self.extend_at = if self.extend_at > now { self.extend_at.min(retry_at) } else { retry_at };
            }
        }
    }

    /// If the holder is waiting for `request`, changes the state to `Held` and reports `result`, which is `None` if the
    /// lease has ended first.
    ///
    /// Returns whether the result counts. It does not count if the holder is no longer waiting for `request`, or if
    /// `request` only checked the grant. Nothing is reported in those cases.
    fn finish(&mut self, step: &mut Step<'_>, request: ExtendRequest, result: Option<Result<()>>) -> bool {
        if !matches!(self.state, State::Extending { request: awaited, .. } if awaited == request) {
            return false;
        }
        self.state = State::Held;
        if request.moves_deadline {
            step.act(Action::ReportExtension(result));
        }
        request.moves_deadline
    }

    /// Ends the hold, and enters `Draining`. The lease is lost for `reason`, unless the holder has already released it.
    fn end(&mut self, step: &mut Step<'_>, reason: LossReason) {
        if matches!(self.state, State::Draining { .. }) {
            return;
        }
        let is_outage = self.is_failing && reason == LossReason::Expired;
        if matches!(step.conditions.lease, LeaseStatus::Active | LeaseStatus::Lost) {
            let outage = if is_outage { Some((step.conditions.no_response)()) } else { None };
            step.act(Action::EndLease(reason, outage));
        }
        if let State::Extending { request, .. } = self.state {
            self.finish(step, request, None);
        }
        step.act(Action::Watch(None));
        step.act(Action::BeginCleanup);
        let may_block = step.settings.capabilities.extension_may_block;
        let until = if may_block { step.now } else { step.now + step.settings.overdue };
        self.state = State::Draining { until };
    }

    /// Schedules the next extension. The delay is the regular interval minus the stop margin, times a random fraction
    /// from `fractions`.
    fn schedule_extension(&mut self, step: &Step<'_>, fractions: Range<f32>) {
        if self.auto_extend {
            let fraction = fractions.start + (fractions.end - fractions.start) * (step.settings.random)();
            let interval = schedule::renewal_interval(self.validity.ttl);
            let delay = interval.saturating_sub(self.stop_margin(step)).mul_f32(fraction);
            let due = align(self.validity.confirmed_at + delay, self.validity.ttl);
            self.extend_at = due.max(step.now + min_interval(step));
        }
    }

    /// Returns the time of the last retry. That retry is sent even if earlier requests are pending, since requests that
    /// were sent during an outage may never get a response.
    fn last_retry(&self, step: &Step<'_>) -> BootTime {
        self.validity.confirmed_at + schedule::last_retry(self.validity.ttl) - self.stop_margin(step)
    }

    /// Returns the latest time for the retry of `request`.
    fn retry_by(&self, step: &Step<'_>, request: ExtendRequest) -> BootTime {
        let last_retry = self.last_retry(step);
        if self.auto_extend && request.sent_at < last_retry { last_retry } else { NEVER }
    }

    fn stop_margin(&self, step: &Step<'_>) -> Duration {
        if step.settings.has_stop_margin { stop_margin(self.validity.ttl) } else { Duration::ZERO }
    }

    /// Returns the time at which the hold ends, unless the lease is extended.
    fn ends_at(&self, conditions: &Conditions<'_>) -> BootTime {
        match conditions.lease {
            LeaseStatus::Active => self.validity.deadline,
            LeaseStatus::Released => self.validity.deadline.min(self.min_hold_until),
            LeaseStatus::Unused | LeaseStatus::Lost => conditions.now,
        }
    }

    pub(super) fn next_deadline(&self, conditions: &Conditions<'_>) -> BootTime {
        match self.state {
            // The grant has arrived while the client was closing. Wake up immediately, to end the hold.
            State::Held if conditions.is_closing => conditions.now,
            // An `Extend` command may just have been refused. Wake up immediately, since more commands may be queued.
            State::Held if matches!(conditions.command, Some(CommandKind::Extend(_))) => conditions.now,
            State::Held => self.ends_at(conditions).min(self.extend_at).min(self.watch.next_start()),
            State::Extending { until, .. } => self.ends_at(conditions).min(until),
            State::Draining { until } => until,
        }
    }
}

/// Rounds the time of an extension down by at most 1 % of the TTL, so that the extensions of many locks share a wake-up
/// and a batch. The time is rounded to a multiple of `2^exponent` milliseconds. A power of two also aligns locks that
/// have different TTLs.
fn align(due: BootTime, ttl: Duration) -> BootTime {
    let Some(exponent) = (ttl / 100).min(MAX_ALIGNMENT).as_millis().checked_ilog2() else { return due };
    let excess = due.since_boot().as_nanos() % (1_000_000 << exponent);
    due - Duration::from_nanos(excess.try_into().expect("it is less than the unit"))
}

/// Returns the minimum for both the wait for an extension's response, and the time between two extensions. It is lower
/// for a very short TTL.
fn min_interval(step: &Step<'_>) -> Duration {
    MIN_EXTENSION_INTERVAL.min(schedule::retry_interval(step.remote.claim.ttl))
}
