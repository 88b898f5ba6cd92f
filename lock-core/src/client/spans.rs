//! The `tracing` spans `lock.acquire` and `lock.hold`. `docs/reference/monitoring.md` lists their fields.
//!
//! Both are created by the caller's task, and so are children of the caller's span. A child keeps its parent open, so a
//! guard must never own a span: the span of a request that passes its guard on would not be exported until the release.
//!
//! The level is DEBUG, since at INFO a formatting subscriber would prefix every log line of a body. Numbers are
//! recorded as `i64`, since `tracing-opentelemetry` exports a `u64` as a string.
use std::sync::Arc;

use tracing::field::Empty;
use tracing::{Span, debug_span};

use crate::telemetry::Acquisition;
use crate::{Lease, Lock, LockGuard, LockName, Result};

const TARGET: &str = "lock_core::spans";

/// The span of a call that acquires locks. Dropping it records the outcome.
pub(crate) struct AcquireSpan {
    span: Span,
    outcome: Acquisition,
}

impl AcquireSpan {
    /// Opens the span. Of a set, it describes the first lock, and has the number of locks.
    pub(crate) fn open(locks: &[Lock]) -> Self {
        let span = debug_span!(
            target: TARGET,
            "lock.acquire",
            // An invalid name is omitted, since it can have any length and any characters.
            lock.name = locks.first().and_then(|lock| lock.valid_name().ok()).as_ref().map(LockName::as_str),
            lock.mode = locks.first().map(|lock| lock.mode().as_str()),
            lock.count = count(locks.len()),
            lock.slot = Empty,
            lock.token = Empty,
            lock.outcome = Empty,
            otel.status_code = Empty,
        );
        Self { span, outcome: Acquisition::Cancelled }
    }

    /// Closes the span. `guard_of` returns the guard of the first lock.
    pub(crate) fn finish<T>(mut self, result: &Result<Option<T>>, guard_of: impl FnOnce(&T) -> &LockGuard) {
        if self.span.is_disabled() {
            return;
        }
        self.outcome = Acquisition::of(result);
        if let Ok(Some(acquired)) = result {
            record_grant(&self.span, guard_of(acquired));
        }
    }
}

impl Drop for AcquireSpan {
    fn drop(&mut self) {
        if !self.span.is_disabled() {
            let is_error = matches!(self.outcome, Acquisition::Unavailable | Acquisition::Error);
            record_outcome(&self.span, self.outcome.as_str(), is_error);
        }
    }
}

/// The span of a body and of its release. Dropping it records the state of the leases as the outcome.
pub(super) struct HoldSpan {
    pub(super) span: Span,
    /// Empty if the span is disabled.
    leases: Vec<Arc<Lease>>,
}

impl HoldSpan {
    /// Opens the span, for at least one guard.
    pub(super) fn open(guards: &[LockGuard]) -> Self {
        let span = debug_span!(
            target: TARGET,
            "lock.hold",
            lock.name = requested_name(&guards[0]),
            lock.count = count(guards.len()),
            lock.slot = Empty,
            lock.token = Empty,
            lock.outcome = Empty,
            otel.status_code = Empty,
        );
        if span.is_disabled() {
            return Self { span, leases: Vec::new() };
        }
        record_grant(&span, &guards[0]);
        Self { span, leases: guards.iter().map(LockGuard::lease).collect() }
    }
}

impl Drop for HoldSpan {
    fn drop(&mut self) {
        if self.span.is_disabled() {
            return;
        }
        let is_held = self.leases.iter().any(|lease| lease.is_held());
        let is_lost = self.leases.iter().any(|lease| lease.known_loss().is_some());
        let outcome = if is_lost {
            "lost"
        } else if is_held {
            "cancelled"
        } else {
            "released"
        };
        record_outcome(&self.span, outcome, is_lost);
    }
}

/// Returns the lock's name, or for a permit the semaphore's name.
fn requested_name(lease: &Lease) -> &str {
    let name = lease.name().as_str();
    match name.rsplit_once("/permit/") {
        Some((semaphore, _slot)) if lease.slot().is_some() => semaphore,
        _ => name,
    }
}

/// Returns the value of `lock.count`, which a span of a single lock omits.
fn count(locks: usize) -> Option<i64> {
    if locks > 1 { Some(locks as i64) } else { None }
}

fn record_grant(span: &Span, lease: &Lease) {
    span.record("lock.token", lease.token().as_u64().cast_signed());
    if let Some(slot) = lease.slot() {
        span.record("lock.slot", slot as i64);
    }
}

fn record_outcome(span: &Span, outcome: &str, is_error: bool) {
    span.record("lock.outcome", outcome);
    if is_error {
        span.record("otel.status_code", "ERROR");
    }
}
