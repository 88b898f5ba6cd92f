//! Keeps the client's thread awake during a tight loop of requests.
//!
//! Waking a thread takes about as long as a request to a local server, and a cycle wakes this one four times. So once
//! the thread has been woken many times in a row right after it went to sleep, it polls for a moment instead.
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::Notify;
use tokio::task::yield_now;

use crate::internal::lock;
use crate::{BootTime, Clock};

/// The longest sleep that counts as short.
const SHORT_SLEEP: Duration = Duration::from_micros(200);

/// How many short sleeps in a row start the polling.
const STREAK: u32 = 16;

/// How long the thread polls before it sleeps again, which shows whether the loop has ended.
const POLL_TIME: Duration = Duration::from_millis(5);

struct BusyPoll {
    clock: Clock,
    sleeps: Mutex<Sleeps>,
    is_worthwhile: Notify,
}

#[derive(Default)]
struct Sleeps {
    started: Option<BootTime>,
    short_in_a_row: u32,
}

/// Sets the hooks of `runtime`, and returns the task that has to run on it.
pub(super) fn install(runtime: &mut Builder) -> impl Future<Output = ()> + Send + use<> {
    let poll = Arc::new(BusyPoll { clock: Clock::system(), sleeps: Mutex::default(), is_worthwhile: Notify::new() });
    let before = Arc::clone(&poll);
    let after = Arc::clone(&poll);
    runtime.on_thread_park(move || lock(&before.sleeps).started = Some(before.clock.now()));
    runtime.on_thread_unpark(move || {
        if lock(&after.sleeps).end(after.clock.now()) {
            after.is_worthwhile.notify_one();
        }
    });
    async move { poll.run().await }
}

impl BusyPoll {
    async fn run(&self) {
        self.is_worthwhile.notified().await;
        // With one CPU, or a quota of less than two, polling would only delay the threads that this one waits for.
        if !available_parallelism().is_ok_and(|count| count.get() > 1) {
            return;
        }
        loop {
            let end = self.clock.now() + POLL_TIME;
            while self.clock.now() < end {
                // The runtime runs all other tasks, and checks its sockets without blocking.
                yield_now().await;
                // The caller or a local server may be waiting for this CPU.
                std::thread::yield_now();
            }
            self.is_worthwhile.notified().await;
        }
    }
}

impl Sleeps {
    /// Records the end of a sleep, and returns whether the thread should poll.
    fn end(&mut self, now: BootTime) -> bool {
        let is_short = self.started.take().is_some_and(|started| now.since(started) <= SHORT_SLEEP);
        self.short_in_a_row = if is_short { self.short_in_a_row.saturating_add(1) } else { 0 };
        self.short_in_a_row >= STREAK
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_of_short_sleeps_starts_the_polling() {
        let start = BootTime::from_boot(Duration::ZERO);
        let mut sleeps = Sleeps::default();
        let mut polls_after = |length: Duration| {
            sleeps.started = Some(start);
            sleeps.end(start + length)
        };
        for _ in 0..2 {
            assert!((1..STREAK).all(|_| !polls_after(SHORT_SLEEP)));
            assert!(polls_after(SHORT_SLEEP) && polls_after(SHORT_SLEEP));
            assert!(!polls_after(SHORT_SLEEP * 2));
        }
    }
}
