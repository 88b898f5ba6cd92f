//! Hedged requests: decides when a request without a response is also sent to the next member.
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{Join, Ready, join, ready};
use futures_util::stream::FuturesUnordered;
use lock_core::internal::{Backoff, resend_limit};
use lock_core::{Error, ErrorKind, Result, Timeouts};
use tokio::time::{Instant, timeout_at};

use super::member::{SharedConnection, Timed};

/// The default hedge delay: how long a request waits for one member before it is also sent to the next member.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(500);

/// The hedge delay doubles with each unresponsive member. It stops growing at this limit, or at a fifth of `op_timeout`
/// if that is longer.
///
/// The limit is low because an election loses the pending requests, and no member responds for a second or two, so the
/// request has to be resent soon. The delay still grows because more requests would make an overload worse.
const MAX_HEDGE_DELAY: Duration = Duration::from_secs(1);

/// Returns the hedge delay for the requests of a claim with this TTL.
pub(crate) fn hedge_delay(ttl: Duration) -> Duration {
    HEDGE_DELAY.min(resend_limit(ttl))
}

/// Marks the error of an attempt that was still pending at the request's deadline, however briefly.
pub(super) struct CutShort;

/// The member that an attempt is sent to, and the connection that it uses.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) index: usize,
    pub(super) connection: SharedConnection,
}

/// The concurrent attempts of one request.
pub(super) struct Hedging<'a, F: Future> {
    /// The connections on which the hedge delay passed without a response.
    unresponsive: Vec<SharedConnection>,
    /// Each attempt resolves to its target and its result.
    pending: FuturesUnordered<Join<Ready<Target>, F>>,
    delay: Duration,
    next_delays: Backoff,
    latency: &'a Latency,
}

impl<'a, T, F: Future<Output = Result<Timed<T>>>> Hedging<'a, F> {
    pub(super) fn new(requested: Duration, latency: &'a Latency, timeouts: Timeouts) -> Self {
        // Wait for twice the usual latency, as far as the request timeout allows. Resending each request over a new
        // connection before its response can arrive would only add to an overload.
        let first = requested.max(latency.get() * 2).min(timeouts.request_timeout() / 2);
        let mut next_delays = Backoff::new(first, MAX_HEDGE_DELAY.max(timeouts.op_timeout / 5));
        let delay = next_delays.advance();
        Self { unresponsive: Vec::new(), pending: FuturesUnordered::new(), delay, next_delays, latency }
    }

    /// Adds an attempt, which runs concurrently with the earlier ones.
    pub(super) fn start(&mut self, target: &Target, attempt: F) {
        self.pending.push(join(ready(target.clone()), attempt));
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Waits for the next result of any attempt, for `backoff` plus the hedge delay, but not beyond `end`.
    ///
    /// If no result arrives in that time, returns a "no response" error for the `latest` attempt. That attempt stays
    /// pending, since its member may only be slow.
    pub(super) async fn next(&mut self, latest: Target, backoff: Duration, end: Instant) -> (Target, Result<T>) {
        let hedge_at = end.min(Instant::now() + backoff + self.delay);
        let Ok(next) = timeout_at(hedge_at, self.pending.next()).await else {
            self.latency.record(self.delay);
            self.delay = self.next_delays.advance();
            self.unresponsive.push(latest.connection.clone());
            let error = Error::new(ErrorKind::Unavailable, "no response");
            return (latest, Err(error.with_marker_if::<CutShort>(Instant::now() >= end)));
        };
        let (target, result) = next.expect("an attempt is pending");
        if let Ok(response) = &result {
            self.latency.record(response.latency);
            self.end_unresponsive_watches(Some(&target.connection));
        }
        (target, result.map(|response| response.value))
    }

    /// Returns the first success of a pending attempt, if there is one by `end`.
    pub(super) async fn late_response(&mut self, end: Instant) -> Option<T> {
        while let Ok(Some((_, result))) = timeout_at(end, self.pending.next()).await {
            if let Ok(Timed { value, latency }) = result {
                self.latency.record(latency);
                return Some(value);
            }
        }
        None
    }

    /// Ends the watches on each unresponsive connection, which notifies their watchers that no more events will arrive.
    /// The connection that has `responded` after all keeps its watches.
    ///
    /// Call this only at the end of the request. If all members are merely slow, the notified watchers would add even
    /// more requests.
    pub(super) fn end_unresponsive_watches(&self, responded: Option<&SharedConnection>) {
        for connection in &self.unresponsive {
            if responded == Some(connection) {
                continue;
            }
            if let Some(Ok(connection)) = connection.result() {
                connection.watches.end();
            }
        }
    }
}

/// A moving average of the response times. If a response is missing, the time spent waiting for it is the sample.
#[derive(Default)]
pub(crate) struct Latency {
    micros: AtomicU64,
}

impl Latency {
    pub(crate) fn get(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed))
    }

    fn record(&self, sample: Duration) {
        let average = (self.get() + sample) / 2;
        self.micros.store(u64::try_from(average.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}
