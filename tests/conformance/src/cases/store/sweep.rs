//! Interrupts a call at each of its requests, without knowing how many it has.
use std::pin::pin;
use std::time::Duration;

use lock_core::Result;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::network::{Link, Network};

/// Interrupts a call a little later in each round, until it completes first. Responses are delayed meanwhile, so that
/// each request of the call is interrupted after the server has executed it.
pub(super) struct Sweep {
    pub(super) link: Link,
    delay: Duration,
    rounds_per_delay: u32,
    round: u32,
    completions: u32,
}

impl Sweep {
    pub(super) fn new(t: &Trial, link: Link, rounds_per_delay: u32) -> Self {
        Self { link, delay: t.op_timeout() / 10, rounds_per_delay, round: 0, completions: 0 }
    }

    /// One completion is not enough, since a call takes more requests on a new connection than on an old one.
    pub(super) fn is_done(&self) -> bool {
        self.completions >= self.rounds_per_delay
    }

    /// Drops `call` and returns `None` if the time of this round elapses first. It leaves the responses delayed.
    pub(super) async fn delay_and_run<T>(&mut self, call: impl Future<Output = Result<T>>) -> Option<Result<T>> {
        self.link.set(Network::Slow(self.delay));
        let result = timeout(self.delay * self.round / self.rounds_per_delay, call).await.ok();
        self.round += 1;
        if matches!(result, Some(Ok(_))) {
            self.completions += 1;
        }
        result
    }

    /// Resets the connections during `call`. In every other round, an immediate retry is refused too.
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
