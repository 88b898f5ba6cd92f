use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use atomic_waker::AtomicWaker;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::{BootTime, Clock};

/// A moment that never comes.
pub(crate) const NEVER: BootTime = BootTime::from_boot(Duration::MAX);

/// The longest time for which a timer is set at once: tokio's know no more than two years.
const SLEEP_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Wakes one keeper. Whoever changes something that concerns its claim rings, and the keeper finds out what it is.
#[derive(Debug, Default)]
pub(crate) struct Bell {
    was_rung: AtomicBool,
    keeper: AtomicWaker,
}

impl Bell {
    pub(crate) fn ring(&self) {
        // A swap and not a store: if two ring at once, the keeper must see the changes of both.
        self.was_rung.swap(true, Ordering::AcqRel);
        self.keeper.wake();
    }

    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        self.keeper.register(cx.waker());
        if self.was_rung.swap(false, Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// A single timer that is set again and again: a new one for each wait would cost more than everything else in a short
/// hold.
///
/// It stands still while the machine is suspended.
#[derive(Debug)]
pub(crate) struct Timer {
    clock: Clock,
    sleep: Option<Pin<Box<Sleep>>>,
    set_to: BootTime,
}

impl Timer {
    pub(crate) fn new(clock: &Clock) -> Self {
        Self { clock: clock.clone(), sleep: None, set_to: NEVER }
    }

    /// Resolves at `moment` or earlier: check the clock.
    pub(crate) async fn at(&mut self, moment: BootTime) {
        poll_fn(|cx| self.poll(cx, moment)).await;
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
            let left = moment.since(self.clock.now());
            if left.is_zero() {
                return Poll::Ready(());
            }
            let end = Instant::now() + left.min(SLEEP_MAX);
            match &mut self.sleep {
                Some(sleep) => sleep.as_mut().reset(end),
                None => self.sleep = Some(Box::pin(sleep_until(end))),
            }
            self.set_to = moment;
        }
        let is_over = self.sleep.as_mut().is_none_or(|sleep| sleep.as_mut().poll(cx).is_ready());
        if is_over {
            self.set_to = NEVER;
            return Poll::Ready(());
        }
        Poll::Pending
    }
}

/// Everything that wakes a keeper, except for the service.
pub(crate) struct Alarm {
    pub(crate) bell: Arc<Bell>,
    pub(crate) timer: Timer,
}

impl Alarm {
    /// Resolves at `moment`, or earlier if something may have changed.
    pub(crate) async fn at(&mut self, moment: BootTime) {
        poll_fn(|cx| match self.bell.poll(cx) {
            Poll::Ready(()) => {
                // The clock may have jumped. Then the timer has to be set again for the same moment.
                self.timer.set_to = NEVER;
                Poll::Ready(())
            }
            Poll::Pending => self.timer.poll(cx, moment),
        })
        .await;
    }
}
