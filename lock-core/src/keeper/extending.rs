use std::future::pending;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::Keeper;
use super::alarm::{NEVER, Timer};
use super::holding::KeptLease;
use crate::internal::stop_margin;
use crate::telemetry::{Operation, log_event};
use crate::{BootTime, Extension, LossReason, Result};

/// The shortest time for one extension, and between two of them: a service that grants almost nothing must not cause a
/// busy loop.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause after a failed extension, however long the ttl is. The service may have lost the lock during the
/// outage, and the holder should not learn that only after a third of the ttl.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// When a lease is first extended, as a part of a third of its ttl. Random, so that ten thousand locks that were taken
/// together are not extended together.
pub(super) const FIRST_EXTENSION: Range<f32> = 0.2..1.0;

/// The same for later extensions. Still slightly random, for locks that were all extended at once after an outage.
const NEXT_EXTENSION: Range<f32> = 0.9..1.1;

/// An extension that was answered or has failed.
pub(super) struct Answered {
    pub(super) sent_at: BootTime,
    pub(super) requested: Duration,
    /// Whether a yes moves the deadline.
    pub(super) extends: bool,
    pub(super) answer: Result<Extension>,
}

impl Keeper {
    /// Finds out whether the grant is still there. This does not prolong a lease that is not to be extended.
    pub(super) async fn verify(&mut self, held: &mut KeptLease) {
        // A failure is repeated in time.
        let _ = if self.options.auto_extend {
            self.extend(held, self.claim.ttl).await
        } else {
            let left = held.lease.deadline().since(self.shared.clock.now());
            self.ask_to_extend(held, left.max(self.shared.capabilities.ttl_min), false).await
        };
    }

    /// Extends the lease to `ttl` from now.
    pub(super) async fn extend(&mut self, held: &mut KeptLease, ttl: Duration) -> Result<()> {
        let lease = Arc::clone(&held.lease);
        let sent_at = self.shared.clock.now();
        let extended = self.ask_to_extend(held, ttl, true).await;
        let loss = lease.loss();
        // A release, `max_hold` or `close` may end the lease first, which says nothing about the extension.
        if !held.is_over || matches!(loss, Some(LossReason::Gone | LossReason::Expired)) {
            self.metrics.count_extension(extended.is_ok(), loss);
        }
        match extended {
            Ok(()) => self.claim.ttl = ttl,
            Err(_) if held.is_over => return Err(lease.ended_error()),
            Err(error) => {
                held.is_silent = true;
                self.shared.log.extension_failed(&self.claim, &error);
                let now = self.shared.clock.now();
                let backoff = (lease.ttl() / 20).clamp(self.min_interval(), PAUSE_MAX);
                // A requested delay must leave time for a retry before the lease expires.
                let longest = backoff.max(lease.remaining() / 4 * 3);
                let again = now + error.retry_delay(backoff).clamp(self.min_interval(), longest);
                let again = again.min(self.retry_by(held, sent_at));
                if held.extend_at != NEVER {
                    held.extend_at = if held.extend_at > now { held.extend_at.min(again) } else { again };
                }
                if lease.extension_failed() {
                    let (name, owner) = (&self.claim.name, self.claim.owner);
                    log_event!(WARN, "lock.at_risk", %name, %owner, %error, "lock at risk");
                }
                return Err(error.in_context(format_args!("extension of lock {:?}", self.claim.name)));
            }
        }
        Ok(())
    }

    /// Asks the service once, and waits for only a part of the ttl, so that there is time for another try. A later
    /// answer still counts if it comes within half of the ttl and before the deadline.
    async fn ask_to_extend(&mut self, held: &mut KeptLease, ttl: Duration, extends: bool) -> Result<()> {
        let (shared, lease) = (Arc::clone(&self.shared), Arc::clone(&held.lease));
        let (sent_at, mut claim) = (shared.clock.now(), self.claim.clone());
        claim.ttl = ttl;
        let asked = held.asked.get_or_insert_default();
        self.longest_pending = if asked.is_empty() { ttl } else { ttl.max(self.longest_pending) };
        asked.spawn({
            let shared = Arc::clone(&shared);
            let metrics = self.metrics.clone();
            async move {
                // A call that hangs may hold what the next one needs, such as a connection or a mutex. There must be
                // time left for the next one.
                let (mut timer, extend) = (Timer::new(&shared.clock), shared.backend.extend(&claim));
                let request = metrics.begin_request(Operation::Extend);
                let answer = shared.call(&mut timer, ttl / 2, extend).await;
                request.finish(&answer);
                if answer.is_ok() {
                    shared.log.request_succeeded();
                }
                Answered { sent_at, requested: ttl, extends, answer }
            }
        });
        let timeout = shared.op_timeout.min(lease.ttl() / 4).max(self.min_interval());
        let limit = self.retry_by(held, sent_at).min(sent_at + timeout);
        while let Some(end) = self.end(held, shared.clock.now()) {
            tokio::select! {
                biased;
                answered = next_answer(&mut held.asked) => {
                    let is_the_answer = answered.sent_at == sent_at;
                    let heard = self.hear(held, answered);
                    if is_the_answer {
                        return heard;
                    }
                }
                () = self.alarm.at(end.min(limit)) => {
                    if shared.clock.now() >= limit {
                        return Err(shared.no_response());
                    }
                }
            }
        }
        Err(lease.ended_error())
    }

    /// Returns the latest time for the retry of an extension that was sent at `sent_at`. An outage of half the TTL has
    /// ended by then, and its requests may never get a response.
    fn retry_by(&self, held: &KeptLease, sent_at: BootTime) -> BootTime {
        let ttl = held.lease.ttl();
        let last_retry = held.confirmed_at + ttl / 8 * 7 - self.stop_margin(ttl);
        if self.options.auto_extend && sent_at < last_retry { last_retry } else { NEVER }
    }

    /// Handles an answer, whenever it comes.
    pub(super) fn hear(&mut self, held: &mut KeptLease, answered: Answered) -> Result<()> {
        let Answered { sent_at, requested, extends, answer } = answered;
        let lease = Arc::clone(&held.lease);
        match answer {
            Ok(Extension::Extended { ttl, place }) => {
                // A backend that combines several services returns the shortest of their TTLs.
                self.note_call(ttl.max(requested));
                // Calls may overtake each other. What an older one says is out of date.
                if sent_at >= held.confirmed_at {
                    (held.confirmed_at, self.claim.place) = (sent_at, place);
                    if extends && !lease.extend(sent_at, ttl) {
                        self.lose(held, LossReason::Expired);
                        held.is_over = true;
                        return Err(lease.ended_error());
                    }
                    if extends {
                        (held.extend_at, held.is_silent) = (self.extension_after(sent_at, ttl, NEXT_EXTENSION), false);
                    }
                }
                Ok(())
            }
            Ok(Extension::Lost) => {
                self.lose(held, LossReason::Gone);
                held.is_over = true;
                Err(lease.ended_error())
            }
            Err(error) => {
                self.note_call(if error.had_no_effect() { Duration::ZERO } else { requested });
                self.note_error(&error);
                Err(error)
            }
        }
    }

    /// Waits for outstanding answers, for as long as an answer usually takes. Once they are here, the release need not
    /// worry about calls that are still on their way.
    pub(super) async fn hear_the_last(&mut self, held: &mut KeptLease) {
        if held.asked.is_none() {
            return;
        }
        let limit = if self.shared.capabilities.extension_may_block { Duration::ZERO } else { self.shared.overdue() };
        let until = self.shared.clock.now() + limit;
        while held.asked.as_ref().is_some_and(|asked| !asked.is_empty()) {
            tokio::select! {
                biased;
                answered = next_answer(&mut held.asked) => drop(self.hear(held, answered)),
                () = self.alarm.timer.at(until) => {
                    if self.shared.clock.now() >= until {
                        self.note_call(self.longest_pending);
                        self.note_error(&self.shared.no_response());
                        // This cancels them. One that has not started yet would otherwise follow the release.
                        held.asked = None;
                        return;
                    }
                }
            }
        }
    }

    /// Returns when to extend a grant that was requested at `sent_at`: after this `part` of the time that leaves its
    /// holder two thirds of the TTL for retries.
    pub(super) fn extension_after(&self, sent_at: BootTime, ttl: Duration, part: Range<f32>) -> BootTime {
        if !self.options.auto_extend {
            return NEVER;
        }
        let margin = self.stop_margin(ttl);
        let after = (ttl / 3).saturating_sub(margin).mul_f32(part.start + (part.end - part.start) * fastrand::f32());
        (sent_at + after).max(self.shared.clock.now() + self.min_interval())
    }

    fn stop_margin(&self, ttl: Duration) -> Duration {
        if self.shared.has_stop_margin { stop_margin(ttl) } else { Duration::ZERO }
    }

    /// Returns [`PAUSE_MIN`], or less if the requested TTL is too short to be extended at that interval.
    fn min_interval(&self) -> Duration {
        PAUSE_MIN.min(self.claim.ttl / 4)
    }
}

/// The next answer, if there will be one. A panic of the backend is passed on to the keeper.
pub(super) async fn next_answer(asked: &mut Option<JoinSet<Answered>>) -> Answered {
    let Some(asked) = asked else { return pending().await };
    match asked.join_next().await {
        Some(Ok(answered)) => answered,
        Some(Err(ended)) if ended.is_panic() => resume_unwind(ended.into_panic()),
        _ => pending().await,
    }
}
