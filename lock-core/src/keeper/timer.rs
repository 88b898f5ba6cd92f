use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use crate::clock::NEVER;
use crate::lease::Signal;
use crate::{BootTime, Clock};

/// The longest time for which a timer is set. A limit is needed because tokio's timers support only about two years.
const MAX_SLEEP: Duration = Duration::from_secs(24 * 60 * 60);

/// A reusable timer. Creating a new timer for each wait would cost more than all the other work of a short hold.
///
/// The timer does not advance while the host is suspended.
#[derive(Debug)]
pub(crate) struct Timer {
    clock: Clock,
    sleep: Option<Pin<Box<Sleep>>>,
    /// The moment for which `sleep` is set, or `NEVER` if `sleep` has to be set again.
    set_to: BootTime,
}

impl Timer {
    pub(crate) fn new(clock: &Clock) -> Self {
        Self { clock: clock.clone(), sleep: None, set_to: NEVER }
    }

    /// Resolves at `moment` or earlier, so the caller has to check the clock.
    pub(crate) async fn at(&mut self, moment: BootTime) {
        poll_fn(|cx| self.poll(cx, moment)).await;
    }

    /// Polls for `moment`, or for a notification of `signal`.
    pub(super) fn poll_with_signal(&mut self, cx: &mut Context<'_>, moment: BootTime, signal: &Signal) -> Poll<()> {
        if signal.poll(cx).is_pending() {
            return self.poll(cx, moment);
        }
        // The signal may mean that the clock has jumped. Make the next poll set the timer again, even if it is for the
        // same moment.
        self.set_to = NEVER;
        Poll::Ready(())
    }

    pub(crate) async fn sleep_until(&mut self, moment: BootTime) {
        while self.clock.now() < moment {
            self.at(moment).await;
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, moment: BootTime) -> Poll<()> {
        if moment == NEVER {
            return Poll::Pending;
        }
        if moment != self.set_to {
            let remaining = moment.since(self.clock.now());
            if remaining.is_zero() {
                return Poll::Ready(());
            }
            let end = Instant::now() + remaining.min(MAX_SLEEP);
            match &mut self.sleep {
                Some(sleep) => sleep.as_mut().reset(end),
                None => self.sleep = Some(Box::pin(sleep_until(end))),
            }
            self.set_to = moment;
        }
        let has_fired = self.sleep.as_mut().is_none_or(|sleep| sleep.as_mut().poll(cx).is_ready());
        if has_fired {
            self.set_to = NEVER;
            return Poll::Ready(());
        }
        Poll::Pending
    }
}
