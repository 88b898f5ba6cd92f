//! How many calls may be in flight. It follows from their latency, so it needs no knowledge of the backend.
//!
//! The target is about twice the latency without load. A call that meets it shows that the service can handle the
//! calls that were in flight at its start, and more in proportion. A slower one halves that number, which still keeps
//! the service busy. If the service itself has become slower, the limit reaches its minimum, where that is measured.
//!
//! The load of other clients looks like a slower service, and so raises the target. Two ceilings stop that: before
//! calls time out, and before extensions do.
use std::time::Duration;

use crate::BootTime;

/// With so few calls in flight, their latency counts as that without load.
const MIN: usize = 8;

/// A new client sends a moderate burst without a delay.
const INITIAL: usize = 256;

/// The highest factor by which one round trip raises the limit. With a higher one, it would oscillate on a backend that
/// sends batches.
const MAX_GROWTH: f32 = 2.0;

/// Replaces [`MAX_GROWTH`] until a call has missed the target, so that a large first burst needs few round trips.
const INITIAL_MAX_GROWTH: f32 = 4.0;

/// Added to the target, since the latency of a nearby server varies by large factors, and batches need a queue.
const TOLERANCE: Duration = Duration::from_millis(250);

/// How long a slow extension lowers the target.
const CEILING_PERIOD: Duration = Duration::from_secs(10);

pub(super) struct Limit {
    pub(super) current: usize,
    max_growth: f32,
    /// A moving average, once there has been a response.
    pub(super) latency: Option<Duration>,
    unloaded_latency: Duration,
    lowest_latency: Duration,
    /// Zero until the first response.
    pub(super) target: Duration,
    op_timeout: Duration,
    ceiling: Option<Ceiling>,
}

/// A temporary limit on the target: the latency that a slow extension has exceeded.
#[derive(Clone, Copy)]
struct Ceiling {
    latency: Duration,
    until: BootTime,
}

/// The conditions at the start of a call.
#[derive(Clone, Copy)]
pub(super) struct Load {
    /// Including the call itself.
    pub(super) in_flight: usize,
    pub(super) target: Duration,
}

impl Limit {
    pub(super) fn new(op_timeout: Duration) -> Self {
        Self {
            current: INITIAL,
            max_growth: INITIAL_MAX_GROWTH,
            latency: None,
            unloaded_latency: Duration::MAX,
            lowest_latency: Duration::MAX,
            target: Duration::ZERO,
            op_timeout,
            ceiling: None,
        }
    }

    /// Starts again from the minimum, so that the backlog of an outage is not sent in one burst.
    pub(super) fn reset(&mut self) {
        self.current = MIN;
    }

    pub(super) fn on_slow_extension(&mut self, ceiling: Duration, now: BootTime) {
        if self.ceiling.is_none_or(|current| ceiling <= current.latency || current.until <= now) {
            self.ceiling = Some(Ceiling { latency: ceiling, until: now + CEILING_PERIOD });
        }
    }

    pub(super) fn on_response(&mut self, load: Load, elapsed: Duration, now: BootTime) {
        // The length of a stall does not predict the latency of the next call.
        let sample = if load.target.is_zero() { elapsed } else { elapsed.min(load.target * 2) };
        let latency = self.latency.map_or(sample, |average| (average * 7 + sample) / 8);
        self.latency = Some(latency);
        if load.in_flight <= MIN || latency < self.unloaded_latency {
            self.unloaded_latency = latency;
            self.lowest_latency = self.lowest_latency.min(latency);
            self.target = latency * 2 + TOLERANCE;
        }
        if load.in_flight <= MIN && self.current >= 2 * MIN {
            // A call so far below the limit does not show whether the limit is right.
            return;
        }
        let target = self.target.min(self.ceiling(now));
        if latency > target {
            self.current = self.current.min(load.in_flight / 2).max(MIN);
            self.max_growth = MAX_GROWTH;
        } else {
            let growth = target.div_duration_f32(latency.max(elapsed)).min(self.max_growth);
            self.current = self.current.max((load.in_flight as f32 * growth) as usize);
        }
    }

    fn ceiling(&self, now: BootTime) -> Duration {
        let mut ceiling = self.op_timeout * 3 / 5;
        if let Some(Ceiling { latency, until }) = self.ceiling
            && now < until
        {
            ceiling = ceiling.min(latency);
        }
        // Fewer calls do not make a distant service any faster.
        ceiling.max(self.lowest_latency * 5 / 4)
    }
}
