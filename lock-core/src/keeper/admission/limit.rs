//! The limit on the number of calls in flight. It is derived from the latency of the calls, so it needs no knowledge of
//! the backend.
//!
//! The target latency is about twice the latency without load. If a call meets the target, the service can handle as
//! many calls as were in flight when that call started, and proportionally more if the call was faster than the target.
//! The limit is raised accordingly. If the latency exceeds the target, the limit falls to half of the number that were
//! in flight, which still keeps the service busy.
//!
//! If the service itself has become slower, the limit keeps falling until it reaches its minimum. There, the latency
//! without load is measured again, which raises the target.
//!
//! Load from other clients looks like a slower service, and so raises the target too. The target therefore has two
//! ceilings. One keeps calls from timing out, and the other keeps extensions from timing out.
use std::time::Duration;

use crate::BootTime;

/// The lowest limit. With at most this many calls in flight, their latency counts as the latency without load.
const MIN: usize = 8;

/// The limit of a new client. It lets a moderate burst of calls start without a delay.
const INITIAL: usize = 256;

/// The highest factor by which one round trip raises the limit. With a higher factor, the limit would oscillate on a
/// backend that sends batches.
const MAX_GROWTH: f32 = 2.0;

/// Replaces [`MAX_GROWTH`] until a call has missed the target, so that a large first burst needs few round trips.
const INITIAL_MAX_GROWTH: f32 = 4.0;

/// A margin that is added to the target latency. The latency of a nearby server varies by large factors, and a backend
/// can form batches only if some calls are queued.
const TOLERANCE: Duration = Duration::from_millis(250);

/// How long a slow extension lowers the target.
const CEILING_PERIOD: Duration = Duration::from_secs(10);

pub(super) struct Limit {
    pub(super) current: usize,
    max_growth: f32,
    /// The moving average of the latency, or `None` before the first response.
    pub(super) latency: Option<Duration>,
    unloaded_latency: Duration,
    lowest_latency: Duration,
    /// The target latency. It is zero until the first response.
    pub(super) target: Duration,
    op_timeout: Duration,
    ceiling: Option<Ceiling>,
}

/// A temporary ceiling on the target latency. `latency` is the threshold that a slow extension has exceeded.
#[derive(Clone, Copy)]
struct Ceiling {
    latency: Duration,
    until: BootTime,
}

/// The conditions at the start of a call.
#[derive(Clone, Copy)]
pub(super) struct Load {
    /// The number of calls in flight, including the call itself.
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
        // Cap the sample at twice the target, since the length of a stall does not predict the next call's latency.
        let sample = if load.target.is_zero() { elapsed } else { elapsed.min(load.target * 2) };
        let latency = self.latency.map_or(sample, |average| (average * 7 + sample) / 8);
        self.latency = Some(latency);
        if load.in_flight <= MIN || latency < self.unloaded_latency {
            self.unloaded_latency = latency;
            self.lowest_latency = self.lowest_latency.min(latency);
            self.target = latency * 2 + TOLERANCE;
        }
        if load.in_flight <= MIN && self.current >= 2 * MIN {
            // So few calls were in flight that this call does not show whether the limit is right.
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

    /// Returns the highest target latency that is allowed at `now`.
    fn ceiling(&self, now: BootTime) -> Duration {
        let mut ceiling = self.op_timeout * 3 / 5;
        if let Some(Ceiling { latency, until }) = self.ceiling
            && now < until
        {
            ceiling = ceiling.min(latency);
        }
        // Keep the ceiling above the lowest latency ever measured, since sending fewer calls does not make a distant
        // service any faster.
        ceiling.max(self.lowest_latency * 5 / 4)
    }
}

#[cfg(test)]
mod tests;
