//! The tasks that keep locks, one for each claim: from before the first byte is sent until the service has confirmed
//! the end.
//!
//! [`asking`] sends a request to the service and takes note of the answer. [`waiting`] decides when to ask again,
//! [`extending`] when a held lock is extended, [`holding`] what else happens while it is held, [`releasing`] how it is
//! given back. The tasks of one client run in its [`background`] and meet in its [`local_queue`].

mod alarm;
mod asking;
mod background;
mod busy_poll;
mod caller;
mod calls;
mod commands;
mod exit;
mod extending;
mod highest_tokens;
mod holding;
mod local_queue;
mod observable;
mod releasing;
mod replies;
mod shared;
mod waiting;

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use self::alarm::{Alarm, Bell, NEVER};
use self::asking::{Heard, too_late};
use self::holding::KeptLease;
use self::shared::Kept;
use crate::client::HoldOptions;
use crate::telemetry::Metrics;
use crate::{Attempt, BootTime, Claim, TtlPer};

pub(crate) use self::alarm::Timer;
pub(crate) use self::background::Background;
pub(crate) use self::caller::{Caller, Outcome};
pub(crate) use self::commands::{Command, Commands};
pub(crate) use self::highest_tokens::HighestTokens;
pub(crate) use self::local_queue::Ticket;
pub(crate) use self::observable::Observable;
pub(crate) use self::shared::{Shared, jittered};
pub(crate) use self::waiting::HINT_PAUSE;

/// Keeps one claim from its beginning to its end.
///
/// It runs as a task of its own and outlives whoever asked: a dropped future or guard never leaves a lock that nobody owns.
pub(crate) struct Keeper {
    shared: Arc<Shared>,
    claim: Claim,
    ticket: Ticket,
    options: HoldOptions,
    alarm: Alarm,
    /// Whether the service may still have something of this claim.
    traces: bool,
    /// By when the grant will certainly have ended by itself.
    free_by: BootTime,
    /// The longest TTL that an extension has requested since none was last pending.
    longest_pending: Duration,
    heard: Heard,
    metrics: Metrics,
    kept: Kept,
}

impl Keeper {
    pub(crate) fn new(
        shared: Arc<Shared>,
        claim: Claim,
        ticket: Ticket,
        options: HoldOptions,
        metrics: Metrics,
    ) -> Self {
        let kept = shared.keeping(ticket.number(), &claim.name, &ticket.bell);
        let alarm = Alarm { bell: Arc::clone(&ticket.bell), timer: Timer::new(&shared.clock) };
        Self {
            shared,
            claim,
            ticket,
            options,
            alarm,
            traces: false,
            free_by: BootTime::from_boot(Duration::ZERO),
            longest_pending: Duration::ZERO,
            heard: Heard::Nothing,
            metrics,
            kept,
        }
    }

    /// Treats the service as available until a request fails or is overdue.
    pub(crate) fn assume_responsive(&mut self) {
        self.heard = Heard::Contended;
    }

    /// Runs the claim's whole life.
    pub(crate) async fn keep(mut self, mut caller: Caller) {
        if has_panicked(pin!(self.acquire_and_hold(&mut caller))).await {
            drop(caller);
            self.release_after_panic().await;
        }
    }

    async fn acquire_and_hold(&mut self, caller: &mut Caller) {
        let held = if self.claim.may_queue { self.wait(caller).await } else { self.try_once(caller).await };
        match held {
            Some(held) => self.hold(held).await,
            None => {
                self.ticket.leave();
                if self.traces {
                    self.release(None).await;
                }
            }
        }
    }

    /// Asks once, without waiting.
    async fn try_once(&mut self, caller: &mut Caller) -> Option<KeptLease> {
        let sent_at = self.shared.clock.now();
        let outcome = match self.ask(sent_at, caller).await {
            Ok(Attempt::Granted(grant)) => match self.granted(sent_at, &grant) {
                Ok(Some((held, guard))) => return Some(self.hand_over(held, guard, caller)),
                Ok(None) => Err(too_late(&grant).in_context(format_args!("lock {:?}", self.claim.name))),
                Err(error) => Err(error),
            },
            Ok(Attempt::Contended(_)) => Ok(None),
            Err(error) => Err(error),
        };
        caller.tell(outcome);
        None
    }
}

/// Runs `task` until it completes or panics.
fn has_panicked(mut task: Pin<&mut impl Future<Output = ()>>) -> impl Future<Output = bool> {
    poll_fn(move |cx| match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(cx))) {
        Ok(polled) => polled.map(|()| false),
        Err(_) => Poll::Ready(true),
    })
}

/// A keeper whose release panics, or that ends with its runtime, leaves its claim at the service.
impl Drop for Keeper {
    fn drop(&mut self) {
        if self.traces {
            let ends_by_itself = self.shared.capabilities.ttl_per == TtlPer::Claim;
            let ended = if ends_by_itself { self.free_by } else { NEVER };
            self.shared.note_left(&self.claim.name, ended);
        }
    }
}
