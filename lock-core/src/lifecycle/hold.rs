//! The states with a grant: the extension schedule, reordered responses, loss and `min_hold`.
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;
use std::time::Duration;

use super::grant_watch::GrantWatch;
use super::interface::{Action, Conditions, Event, ExtendRequest, Step};
use super::outage::{MIN_EXTENSION_INTERVAL, extension_backoff, stop_margin};
use crate::clock::NEVER;
use crate::lease::{CommandKind, HoldOptions, LeaseStatus, Validity};
use crate::{BootTime, Error, Extension, LossReason, Result};

/// When a lease is extended, as a share of a third of its TTL. It is random, so that locks that were acquired together,
/// or extended together after an outage, drift apart.
const FIRST_EXTENSION: Range<f32> = 0.2..1.0;
const NEXT_EXTENSION: Range<f32> = 0.9..1.1;

/// The most by which an extension is advanced to coincide with others.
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
    /// The request stays pending after `until`, and a later response still counts.
    Extending {
        request: ExtendRequest,
        until: BootTime,
    },
    /// With all responses, the release need not allow for requests that are still in flight.
    Draining {
        until: BootTime,
    },
}

/// Why an extension request is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Extend,
    /// It checks that the grant exists, and does not move the deadline.
    Verify,
}

impl Hold {
    pub(super) fn start(step: &mut Step<'_>, options: HoldOptions, validity: Validity) -> Self {
        let mut hold = Self {
            state: State::Held,
            validity,
            auto_extend: false,
            min_hold_until: step.at.now,
            extend_at: NEVER,
            is_failing: false,
            watch: GrantWatch::new(step.at.now),
        };
        hold.set_options(step, options);
        step.act(Action::Grant(hold.validity));
        hold
    }

    fn set_options(&mut self, step: &Step<'_>, options: HoldOptions) {
        self.validity = self.validity.limited_to(options.max_hold.map_or(NEVER, |max| step.at.now + max));
        self.auto_extend = options.auto_extend;
        self.min_hold_until = step.at.now + options.min_hold;
        self.extend_at = NEVER;
        self.schedule_extension(step, FIRST_EXTENSION);
    }

    /// Breaks when the grant is to be released.
    pub(super) fn handle(&mut self, step: &mut Step<'_>, event: Event) -> ControlFlow<()> {
        let now = step.at.now;
        match (self.state, event) {
            (_, Event::ExtendResponse(request, response)) => self.on_response(step, request, response),
            (_, Event::Hint) => self.watch.has_hint = true,
            (State::Extending { request, until }, _) if now >= until => {
                self.on_failure(step, request, (step.at.no_response)());
            }
            (State::Draining { until }, _) if now >= until => {
                step.remote.on_cancelled(now, &step.at.settings.capabilities);
                // A request that has not started yet would otherwise follow the release.
                step.act(Action::CancelExtensions);
            }
            _ => {}
        }
        if now >= self.ends_at(step.at) {
            self.end(step, LossReason::Expired);
        } else if step.at.is_closing {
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
        match step.at.command {
            _ if step.at.now >= self.extend_at => self.send(step, step.remote.claim.ttl, Purpose::Extend),
            Some(CommandKind::Extend(_)) if step.at.lease != LeaseStatus::Active => {
                step.act(Action::TakeCommand);
                step.act(Action::ReportExtension(None));
            }
            Some(CommandKind::Extend(ttl)) => {
                step.act(Action::TakeCommand);
                self.send(step, ttl, Purpose::Extend);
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
            _ if step.at.now >= self.watch.next_start() => self.watch.start(step, self.is_failing),
            _ if self.watch.has_hint => {
                self.watch.follow_hint(step.at.now);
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
            let remaining = self.validity.deadline.since(step.at.now).max(step.at.settings.capabilities.ttl_min);
            self.send(step, remaining, Purpose::Verify);
        }
    }

    /// Sends an extension, and waits for only a part of the TTL, so that there is time for a retry.
    fn send(&mut self, step: &mut Step<'_>, ttl: Duration, purpose: Purpose) {
        let moves_deadline = purpose == Purpose::Extend;
        let is_last_retry = step.at.now >= self.last_retry(step);
        let request = ExtendRequest { sent_at: step.at.now, ttl, timeout: ttl / 2, is_last_retry, moves_deadline };
        let timeout = step.at.settings.op_timeout.min(self.validity.ttl / 4).max(min_interval(step));
        self.state = State::Extending { request, until: self.retry_by(step, request).min(step.at.now + timeout) };
        step.remote.on_extend_sent(ttl);
        step.act(Action::SendExtend(request));
    }

    fn on_response(&mut self, step: &mut Step<'_>, request: ExtendRequest, response: Result<Extension>) {
        step.remote.on_extend_response(step.at.now, &step.at.settings.capabilities, request.ttl, &response);
        match response {
            // A later request has overtaken this one.
            Ok(Extension::Extended { .. }) if request.sent_at < self.validity.confirmed_at => {}
            Ok(Extension::Extended { ttl, place, .. }) => {
                step.remote.claim.place = place;
                self.validity.confirmed_at = request.sent_at;
                if request.moves_deadline {
                    if step.at.now >= self.validity.deadline || step.at.lease == LeaseStatus::Lost {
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
        let now = step.at.now;
        let backoff = extension_backoff(self.validity.ttl).max(min_interval(step));
        let is_active = step.at.lease == LeaseStatus::Active;
        let remaining = if is_active { self.validity.deadline.since(now) } else { Duration::ZERO };
        // A requested delay must leave time for a retry before the lease expires.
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

    /// Returns to `Held` if `request` is the awaited one. Returns whether its result counts; that of a check does not.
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

    /// Starts draining. The `reason` applies only if the holder has not released the lease.
    fn end(&mut self, step: &mut Step<'_>, reason: LossReason) {
        if matches!(self.state, State::Draining { .. }) {
            return;
        }
        let is_outage = self.is_failing && reason == LossReason::Expired;
        if matches!(step.at.lease, LeaseStatus::Active | LeaseStatus::Lost) {
            let outage = if is_outage { Some((step.at.no_response)()) } else { None };
            step.act(Action::EndLease(reason, outage));
        }
        if let State::Extending { request, .. } = self.state {
            self.finish(step, request, None);
        }
        step.act(Action::Watch(None));
        step.act(Action::BeginCleanup);
        let may_block = step.at.settings.capabilities.extension_may_block;
        let until = if may_block { step.at.now } else { step.at.now + step.at.settings.overdue };
        self.state = State::Draining { until };
    }

    /// Schedules an extension after this `share` of the time that leaves two thirds of the TTL for retries.
    fn schedule_extension(&mut self, step: &Step<'_>, share: Range<f32>) {
        if self.auto_extend {
            let share = share.start + (share.end - share.start) * (step.at.settings.random)();
            let delay = (self.validity.ttl / 3).saturating_sub(self.stop_margin(step)).mul_f32(share);
            let due = align(self.validity.confirmed_at + delay, self.validity.ttl);
            self.extend_at = due.max(step.at.now + min_interval(step));
        }
    }

    /// Returns the time of the last retry. An outage of half the TTL has ended by then, and the requests that were sent
    /// during it may never get a response.
    fn last_retry(&self, step: &Step<'_>) -> BootTime {
        self.validity.confirmed_at + self.validity.ttl / 8 * 7 - self.stop_margin(step)
    }

    /// Returns the latest time for the retry of `request`.
    fn retry_by(&self, step: &Step<'_>, request: ExtendRequest) -> BootTime {
        let last_retry = self.last_retry(step);
        if self.auto_extend && request.sent_at < last_retry { last_retry } else { NEVER }
    }

    fn stop_margin(&self, step: &Step<'_>) -> Duration {
        if step.at.settings.has_stop_margin { stop_margin(self.validity.ttl) } else { Duration::ZERO }
    }

    fn ends_at(&self, at: &Conditions<'_>) -> BootTime {
        match at.lease {
            LeaseStatus::Active => self.validity.deadline,
            LeaseStatus::Released => self.validity.deadline.min(self.min_hold_until),
            LeaseStatus::Unused | LeaseStatus::Lost => at.now,
        }
    }

    pub(super) fn next_deadline(&self, at: &Conditions<'_>) -> BootTime {
        match self.state {
            // The grant has arrived together with the close, or further commands may follow a refused one.
            State::Held if at.is_closing || matches!(at.command, Some(CommandKind::Extend(_))) => at.now,
            State::Held => self.ends_at(at).min(self.extend_at).min(self.watch.next_start()),
            State::Extending { until, .. } => self.ends_at(at).min(until),
            State::Draining { until } => until,
        }
    }
}

/// Rounds the time of an extension down by at most 1 % of the TTL, so that those of many locks share a wake-up and a
/// batch. The unit is a power of two, which also aligns locks with different TTLs.
fn align(due: BootTime, ttl: Duration) -> BootTime {
    let Some(exponent) = (ttl / 100).min(MAX_ALIGNMENT).as_millis().checked_ilog2() else { return due };
    let excess = due.since_boot().as_nanos() % (1_000_000 << exponent);
    due - Duration::from_nanos(excess.try_into().expect("it is less than the unit"))
}

/// Returns the shortest time for one extension, and between two, which is less for a very short TTL.
fn min_interval(step: &Step<'_>) -> Duration {
    MIN_EXTENSION_INTERVAL.min(step.remote.claim.ttl / 4)
}
