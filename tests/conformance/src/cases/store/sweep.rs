//! Interrupts a call at each of its requests in turn, without knowing how many requests the call makes.
use std::pin::pin;
use std::time::Duration;

use lock_core::Result;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::network::{Link, Network};

/// Interrupts a call a little later in each round, until the call completes before it can be interrupted. The link
/// delays responses during the call, so that each request is interrupted after the server has executed it.
pub(super) struct Sweep {
    pub(super) link: Link,
    /// How long the link delays each response.
    delay: Duration,
    /// How many rounds it takes to move the interruption later by one `delay`.
    rounds_per_delay: u32,
    round: u32,
    /// The number of rounds in which the call succeeded before its interruption.
    completions: u32,
}

impl Sweep {
    pub(super) fn new(t: &Trial, link: Link, rounds_per_delay: u32) -> Self {
        Self { link, delay: t.op_timeout() / 10, rounds_per_delay, round: 0, completions: 0 }
    }

    /// Returns whether the call has completed in enough rounds. One completion is not enough: the call may have reused
    /// a connection in that round, and it makes more requests on a new connection.
    pub(super) fn is_done(&self) -> bool {
        self.completions >= self.rounds_per_delay
    }

    /// Runs one round: delays the responses, and runs `call` until this round's time limit. If the limit elapses first,
    /// it drops `call` and returns `None`. In both cases, the link still delays responses afterwards.
    pub(super) async fn delay_and_run<T>(&mut self, call: impl Future<Output = Result<T>>) -> Option<Result<T>> {
        self.link.set(Network::Slow(self.delay));
        let result = timeout(self.delay * self.round / self.rounds_per_delay, call).await.ok();
        self.round += 1;
        if matches!(result, Some(Ok(_))) {
            self.completions += 1;
        }
        result
    }

    /// Runs one round, and resets the connections if `call` is still pending at the round's time limit. In every second
    /// round, the link also refuses new connections for a moment, so that an immediate retry fails too.
    pub(super) async fn interrupt<T>(&mut self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let mut call = pin!(call);
        if let Some(result) = self.delay_and_run(&mut call).await {
            self.link.set(Network::Healthy);
            return result;
        }
        let outage = if self.round % 2 == 1 { self.delay / 3 } else { Duration::ZERO };
        reset_during(&self.link, outage, call).await
    }
}

/// Resets the connections of a pending call, and refuses new ones for `outage`.
pub(super) async fn reset_during<T>(link: &Link, outage: Duration, call: impl Future<Output = T>) -> T {
    link.set(Network::Refused);
    let recovery = async {
        if !outage.is_zero() {
            sleep(outage).await;
        }
        link.set(Network::Healthy);
    };
    let ((), result) = tokio::join!(biased; recovery, call);
    result
}
