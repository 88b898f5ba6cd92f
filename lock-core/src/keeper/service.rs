//! The backend, with timeouts for its calls. A call counts as slow once a tenth of its timeout has elapsed. All watches
//! stop while a call is slow, since a watch may hold a resource that the call is waiting for, such as a mutex or the
//! last connection of a pool.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::observable::Observable;
use super::timer::Timer;
use crate::backend::Progress;
use crate::base::{URL_LIMIT, lock, truncate};
use crate::{Backend, BootTime, Clock, Error, ErrorKind, Result, Timeouts};

/// How long an admin call interrupts the watches. It is long enough for every watch task to be polled, at which point
/// the task drops its watch.
const WATCH_INTERRUPTION: Duration = Duration::from_millis(20);

pub(crate) struct Service {
    pub(crate) backend: Arc<dyn Backend>,
    clock: Clock,
    pub(crate) timeouts: Timeouts,
    /// The number of slow calls. Only a change from or to zero wakes the watches.
    slow_calls: Arc<Observable<usize>>,
    /// The earliest time at which [`admin_call`](Self::admin_call) may interrupt the watches again.
    next_interruption: Mutex<BootTime>,
}

impl Service {
    pub(super) fn new(backend: Arc<dyn Backend>, clock: &Clock, timeouts: Timeouts) -> Self {
        let next_interruption = Mutex::new(BootTime::from_boot(Duration::ZERO));
        Self { backend, clock: clock.clone(), timeouts, slow_calls: Arc::default(), next_interruption }
    }

    /// Returns the time after which a response is overdue. The client keeps waiting for it, but a caller whose wait
    /// ends meanwhile gets `Unavailable`.
    pub(crate) fn overdue(&self) -> Duration {
        self.timeouts.op_timeout / 10
    }

    /// Returns the timeout for a call that starts now.
    pub(super) fn call_timeout(&self) -> Duration {
        let Timeouts { op_timeout, connect_timeout } = self.timeouts;
        if self.backend.needs_connection() { connect_timeout + op_timeout } else { op_timeout }
    }

    /// Returns the error that is reported while a response is overdue.
    pub(crate) fn no_response(&self) -> Error {
        let service = self.backend.unresponsive_service().unwrap_or("service");
        let message = match &self.backend.server_addresses()[..] {
            [] => format!("no response from the {service}"),
            servers => format!("no response from the {service} ({})", truncate(&servers.join(", "), URL_LIMIT)),
        };
        Error::new(ErrorKind::Unavailable, message)
    }

    /// Prefixes an error with the servers' addresses, unless the error already names one of the servers.
    pub(super) fn with_server(&self, error: Error) -> Error {
        let servers = self.backend.server_addresses();
        let message = error.to_string();
        if servers.is_empty() || servers.iter().any(|server| message.contains(server)) {
            return error;
        }
        error.in_context(truncate(&servers.join(", "), URL_LIMIT))
    }

    fn timed_out(&self, limit: Duration) -> Error {
        self.no_response().followed_by(" within ", &format!("{limit:?}"))
    }

    /// Runs an extension `call` with the timeout `limit`. A slow extension stops the watches for at most `op_timeout`,
    /// so that a request that is lost on a dead connection does not stop them until `limit`.
    pub(super) async fn call<T>(&self, limit: Duration, call: impl Future<Output = Result<T>>) -> Result<T> {
        let started = self.clock.now();
        let mut timer = Timer::new(&self.clock);
        let timeout = async {
            timer.sleep_until(started + limit / 10).await;
            let slow = self.slow_call();
            timer.sleep_until(started + limit.min(limit / 10 + self.timeouts.op_timeout)).await;
            drop(slow);
            timer.sleep_until(started + limit).await;
        };
        tokio::select! {
            biased;
            response = call => response,
            () = timeout => Err(self.timed_out(limit)),
        }
    }

    /// Runs a call that no lease depends on, such as `list`, with a timeout. If the call is slow, the watches are not
    /// stopped for its whole duration. They are only interrupted briefly a few times, so that the call can get a
    /// connection that a watch was holding.
    pub(crate) async fn admin_call<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.call_timeout();
        let started = self.clock.now();
        let mut timer = Timer::new(&self.clock);
        let timeout = async {
            for tenths in [1, 2, 4, 8] {
                timer.sleep_until(started + limit / 10 * tenths).await;
                let may_interrupt = self.try_reserve_interruption();
                if may_interrupt {
                    let _interruption = self.slow_call();
                    timer.sleep_until(self.clock.now() + WATCH_INTERRUPTION.min(limit / 20)).await;
                }
            }
            timer.sleep_until(started + limit).await;
        };
        tokio::select! {
            biased;
            result = call => result,
            () = timeout => Err(self.timed_out(limit)),
        }
    }

    /// Returns whether the watches may be interrupted now, and if so, postpones the next interruption. This keeps the
    /// interruptions of many concurrent calls from adding up to one long interruption.
    fn try_reserve_interruption(&self) -> bool {
        let now = self.clock.now();
        let mut next = lock(&self.next_interruption);
        let is_due = now >= *next;
        if is_due {
            *next = now + self.overdue() / 2;
        }
        is_due
    }

    /// Counts a call as slow until the result is dropped.
    fn slow_call(&self) -> SlowCall {
        self.slow_calls.update(|calls| {
            *calls += 1;
            *calls == 1
        });
        SlowCall(Arc::clone(&self.slow_calls))
    }

    /// Runs a watch, and returns `true` if it completes. If a call becomes slow first, the watch is dropped.
    pub(super) async fn watch(&self, watch: impl Future<Output = ()>) -> bool {
        tokio::select! {
            biased;
            () = self.slow_calls.wait_for(|calls| *calls > 0) => false,
            () = watch => true,
        }
    }

    #[cfg(feature = "test-util")]
    pub(super) fn usage(&self) -> super::Usage {
        let Self { slow_calls, backend: _, clock: _, timeouts: _, next_interruption: _ } = self;
        vec![("slow calls", slow_calls.get())]
    }

    pub(crate) async fn wait_for_no_slow_calls(&self) {
        self.slow_calls.wait_for(|calls| *calls == 0).await;
    }
}

/// The timeout of a pending acquire or release. It restarts whenever the backend reports progress.
pub(super) struct CallTimeout {
    pub(super) progress: Arc<Progress>,
    /// The time from which the timeout counts: the start of the call, or the latest progress that `check` has seen.
    started_at: BootTime,
    /// Progress after this time no longer restarts the timeout, so that even a call that keeps getting responses ends.
    last_restart: BootTime,
    slow_after: Duration,
    limit: Duration,
    slow: Option<SlowCall>,
}

/// The result of [`CallTimeout::check`].
pub(super) enum CallStatus {
    Unchanged,
    BecameSlow,
    TimedOut(Error),
}

impl CallTimeout {
    pub(super) fn new(service: &Service, now: BootTime, slow_after: Duration, ttl: Duration) -> Self {
        let progress = Progress::new(&service.clock, now);
        let limit = service.call_timeout();
        Self { progress, started_at: now, last_restart: now + ttl, slow_after, limit, slow: None }
    }

    pub(super) fn restart(&mut self, now: BootTime) {
        self.started_at = now;
    }

    pub(super) fn next_check(&self) -> BootTime {
        let delay = if self.slow.is_none() { self.slow_after } else { self.limit };
        self.started_at + delay
    }

    /// Restarts the timeout if the backend has reported progress. Returns whether the call has timed out or has just
    /// become slow.
    pub(super) fn check(&mut self, service: &Service) -> CallStatus {
        self.started_at = self.progress.last().min(self.last_restart).max(self.started_at);
        let elapsed = service.clock.now().since(self.started_at);
        if elapsed >= self.limit {
            return CallStatus::TimedOut(service.timed_out(self.limit));
        }
        if self.slow.is_none() && elapsed >= self.slow_after {
            self.slow = Some(service.slow_call());
            return CallStatus::BecameSlow;
        }
        CallStatus::Unchanged
    }

    pub(super) fn time_out_when_slow(&mut self) {
        self.limit = self.slow_after;
    }
}

/// Stops all watches until it is dropped.
struct SlowCall(Arc<Observable<usize>>);

impl Drop for SlowCall {
    fn drop(&mut self) {
        self.0.update(|calls| {
            *calls -= 1;
            *calls == 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::pin::pin;

    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};

    use super::*;
    use crate::MemoryBackend;

    #[test]
    fn only_the_last_slow_call_wakes_a_waiting_watch() {
        let service = Service::new(Arc::new(MemoryBackend::new()), &Clock::system(), Timeouts::default());
        let first = service.slow_call();
        let polls = Cell::new(0);
        let mut wait = pin!(service.wait_for_no_slow_calls());
        // `FuturesUnordered` polls its future only after a wake-up, so `polls` counts the wake-ups.
        let mut watch = FuturesUnordered::from_iter([poll_fn(|cx| {
            polls.set(polls.get() + 1);
            wait.as_mut().poll(cx)
        })]);
        for _ in 0..10 {
            assert!(watch.next().now_or_never().is_none());
            drop(service.slow_call());
        }
        drop(first);
        assert!(watch.next().now_or_never().is_some());
        assert_eq!(polls.get(), 2);
    }
}
