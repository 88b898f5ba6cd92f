//! Timeouts for the backend's calls, and how a slow call pauses the watches.
use std::pin::pin;
use std::sync::PoisonError;
use std::time::Duration;

use super::{Observable, Shared, Timer};
use crate::{Error, ErrorKind, Result};

/// Long enough for every watch task to be polled, and so to drop its watch.
const WATCH_INTERRUPTION: Duration = Duration::from_millis(20);

impl Shared {
    /// Returns the time after which a response is overdue. The client keeps waiting for it, but a caller whose wait
    /// ends meanwhile gets `Unavailable`.
    pub(crate) fn overdue(&self) -> Duration {
        self.op_timeout / 10
    }

    /// Returns the timeout for a call that starts now.
    pub(crate) fn call_timeout(&self) -> Duration {
        if self.backend.needs_connection() { self.connect_timeout + self.op_timeout } else { self.op_timeout }
    }

    /// Returns the error while a response is overdue.
    pub(crate) fn no_response(&self) -> Error {
        Error::new(ErrorKind::Unavailable, format!("no response from the {}", self.service()))
    }

    /// Returns the error for a call that has used up its time.
    pub(crate) fn timed_out(&self, limit: Duration) -> Error {
        Error::new(ErrorKind::Unavailable, format!("no response from the {} within {limit:?}", self.service()))
    }

    fn service(&self) -> &'static str {
        self.backend.unresponsive_service().unwrap_or("service")
    }

    /// Limits the time of a backend's call. While the call is slow no watch runs, since a watch may hold what the call
    /// waits for, such as the last connection of a pool or a mutex.
    pub(crate) async fn call<T>(
        &self,
        timer: &mut Timer,
        limit: Duration,
        call: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let (mut call, begun) = (pin!(call), self.clock.now());
        let mut slow = None;
        loop {
            let next = if slow.is_none() { limit / 10 } else { limit };
            tokio::select! {
                biased;
                answer = &mut call => return answer,
                () = timer.at(begun + next) => {}
            }
            let took = self.clock.now().since(begun);
            if took >= limit {
                return Err(self.timed_out(limit));
            }
            if took >= next {
                slow = Some(self.slow_call());
            }
        }
    }

    /// Limits the time of a call that no lease depends on, such as `list`. While it is slow, the watches are only
    /// interrupted a few times, which lets it have a connection that they hold.
    pub(crate) async fn admin_call<T>(&self, timer: &mut Timer, call: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.call_timeout();
        let started = self.clock.now();
        let timeout = async {
            for tenths in [1, 2, 4, 8] {
                timer.sleep_until(started + limit / 10 * tenths).await;
                if self.may_interrupt_watches() {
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

    /// Keeps many concurrent calls from adding up to one long interruption.
    fn may_interrupt_watches(&self) -> bool {
        let now = self.clock.now();
        let mut next = self.next_interruption.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = now >= *next;
        if is_due {
            *next = now + self.overdue() / 2;
        }
        is_due
    }

    /// Stops all watches until it is dropped.
    pub(crate) fn slow_call(&self) -> SlowCall<'_> {
        self.slow_calls.update(|calls| *calls += 1);
        SlowCall(&self.slow_calls)
    }

    /// Runs a watch until it returns. It is dropped while a call is slow, and started again afterwards.
    pub(crate) async fn watch<F: Future<Output = ()>>(&self, start: impl Fn() -> F) {
        loop {
            self.calls_are(false).await;
            tokio::select! {
                biased;
                () = self.calls_are(true) => {}
                () = start() => return,
            }
        }
    }

    /// Resolves when some call is slow, or when none is.
    pub(crate) async fn calls_are(&self, slow: bool) {
        self.slow_calls.wait_for(|calls| (*calls > 0) == slow).await;
    }
}

/// Counts a slow call of the backend, until this is dropped.
pub(crate) struct SlowCall<'a>(&'a Observable<usize>);

impl Drop for SlowCall<'_> {
    fn drop(&mut self) {
        self.0.update(|calls| *calls -= 1);
    }
}
