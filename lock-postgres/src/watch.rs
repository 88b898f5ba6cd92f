//! Watches for waiters, holders and observers. Each one polls while notifications do not arrive.
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Holder, LockName, Watching};
use tokio::time::{Instant, sleep_until};

use crate::dispatcher::Dispatcher;
use crate::listener::Listener;
use crate::operation::{Action, Event, Operation, Status, stripe};

/// How often a waiter polls. A lock stays free for half of this on average, since no other waiter may overtake.
const WAITER_INTERVAL: Duration = Duration::from_millis(50);

/// How often a holder or an observer polls, and any watch after an error.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn watch(dispatcher: &Dispatcher, listener: &Arc<Listener>, claim: &Claim, what: Watching) {
    let event = match what {
        Watching::Grant => Event::Loss,
        _ if claim.may_queue => Event::Turn,
        _ => Event::Vacancy,
    };
    // The server can notify a claim by its owner only if the claim has a row.
    let topic = if event == Event::Vacancy { stripe(&claim.name).to_string() } else { claim.owner.to_string() };
    wait(dispatcher, listener, topic, event, |action| Operation::of(claim, action)).await;
}

/// The first grant of a free lock sends no notification, so an observer finds that by its own polling.
pub(crate) async fn watch_holder(
    dispatcher: &Dispatcher,
    listener: &Arc<Listener>,
    name: &LockName,
    seen: Option<&Holder>,
) {
    let seen_owner = seen.map_or("", |seen| &seen.owner);
    let check = |action| Operation::new(name, seen_owner.to_owned(), action);
    wait(dispatcher, listener, stripe(name).to_string(), Event::Holder, check).await;
}

/// Returns when `event` may have occurred. Never returns after a permanent error: the core then polls.
async fn wait(
    dispatcher: &Dispatcher,
    listener: &Arc<Listener>,
    topic: String,
    event: Event,
    check: impl Fn(Action) -> Operation,
) {
    let mut subscription = listener.subscribe(topic);
    loop {
        let is_listening = subscription.is_listening();
        let interval = match dispatcher.execute(check(Action::Watch { event, is_listening })).await {
            Ok(outcome) if outcome.status == Status::Succeeded => return,
            Ok(_) if is_listening => return subscription.changed().await,
            Ok(_) if matches!(event, Event::Turn | Event::Vacancy) => WAITER_INTERVAL,
            Err(error) if !error.is_retryable() => break,
            _ => SLOW_INTERVAL,
        };
        tokio::select! {
            () = sleep_until(next_tick(interval)) => {}
            () = subscription.changed() => {}
        }
    }
    drop(subscription);
    pending().await
}

/// Returns the next multiple of `interval`. All watches poll at these times, and so share one request.
fn next_tick(interval: Duration) -> Instant {
    static EPOCH: Lazy<Instant> = Lazy::new(Instant::now);
    let ticks = EPOCH.elapsed().div_duration_f64(interval).floor() + 1.0;
    *EPOCH + interval.mul_f64(ticks)
}
