//! What happened to the servers and workers in a round.
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use super::schedule::Step;
use crate::span::Span;

/// A step that was carried out.
#[derive(Clone, Debug)]
pub(super) struct Incident {
    pub(super) step: Step,
    pub(super) injected: Injected,
    pub(super) span: Span,
}

/// Where a fault was injected.
#[derive(Clone, Debug)]
pub(super) struct Injected {
    /// The index of the server, or the number of the worker.
    pub(super) target: usize,
    /// Whether the target was a server that granted locks at the time of the fault.
    pub(super) was_primary: bool,
    pub(super) description: String,
}

/// A sudden change of a wall clock.
pub(super) struct ClockJump {
    /// How many seconds the clock is now ahead of the real time.
    pub(super) new_offset: i64,
    pub(super) description: String,
}

/// Adds `ttls` times the `ttl` to `offset`, which is a clock's offset in seconds. A negative `ttls` sets the clock
/// back.
pub(super) fn clock_jump(offset: &AtomicI64, ttl: Duration, ttls: f64) -> ClockJump {
    let seconds = (ttl.as_secs_f64() * ttls).round() as i64;
    let direction = if seconds < 0 { "back" } else { "forward" };
    let old_offset = offset.fetch_add(seconds, Ordering::Relaxed);
    ClockJump {
        new_offset: old_offset + seconds,
        description: format!("has its clock set {direction} by {} s", seconds.abs()),
    }
}
