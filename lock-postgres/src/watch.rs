//! The watches of waiters, holders and observers. A watch falls back to polling whenever notifications are unavailable.
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::Lazy;
use lock_core::{Claim, Holder, LockName, Watching};
use tokio::time::{Instant, sleep_until};

use crate::dispatcher::Dispatcher;
use crate::listener::Listener;
use crate::operation::{Action, Event, Operation, Status, stripe};

/// How often a waiter polls. No other waiter may overtake the first in the queue, so a released lock stays free for
/// half of this interval on average.
const WAITER_INTERVAL: Duration = Duration::from_millis(50);

/// How often a holder or an observer polls. Any watch also waits this long after an error.
const SLOW_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn watch(dispatcher: &Dispatcher, listener: &Arc<Listener>, claim: &Claim, what: Watching) {
    let event = match what {
        Watching::Grant => Event::Loss,
        _ if claim.may_queue => Event::Turn,
        _ => Event::Vacancy,
    };
    // The server can address a notification to a claim's owner only if the claim has a row. A claim that waits for a
    // vacancy is not queued and has no row, so it subscribes to the lock's stripe instead.
    let topic = if event == Event::Vacancy { stripe(&claim.name).to_string() } else { claim.owner.to_string() };
    wait(dispatcher, listener, topic, event, |action| Operation::of(claim, action)).await;
}

/// Waits until the lock's first holder may differ from `seen`. The server sends no notification when it grants a free
/// lock, so the observer has to detect that change by its own polling.
pub(crate) async fn watch_holder(
    dispatcher: &Dispatcher,
    listener: &Arc<Listener>,
    name: &LockName,
    seen: Option<&Holder>,
) {
    let seen_owner = seen.map_or("", |seen| &seen.owner);
    let make_check = |action| Operation::new(name, seen_owner.to_owned(), action);
    wait(dispatcher, listener, stripe(name).to_string(), Event::Holder, make_check).await;
}

/// Returns when `event` may have occurred. `make_check` builds the operation that checks for the event. After a
/// permanent error this function never returns, and lock-core's own polling takes over.
async fn wait(
    dispatcher: &Dispatcher,
    listener: &Arc<Listener>,
    topic: String,
    event: Event,
    make_check: impl Fn(Action) -> Operation,
) {
    let is_waiter = matches!(event, Event::Turn | Event::Vacancy);
    let mut subscription = listener.subscribe(topic, is_waiter);
    loop {
        let is_listening = subscription.is_listening();
        let check = make_check(Action::Watch { event, is_listening });
        let interval = match dispatcher.execute(check).await {
            Ok(outcome) if outcome.status == Status::Succeeded => return,
            Ok(_) if is_waiter && (!is_listening || listener.is_lent()) => WAITER_INTERVAL,
            Ok(_) if is_listening => return subscription.changed().await,
            Ok(_) => SLOW_INTERVAL,
            Err(error) if error.is_retryable() => SLOW_INTERVAL,
            Err(_) => break,
        };
        tokio::select! {
            () = sleep_until(next_tick(interval)) => {}
            () = subscription.changed() => {}
        }
    }
    drop(subscription);
    pending().await
}

/// Returns the next instant that is a whole number of intervals after a process-wide epoch. All watches poll at these
/// instants, so that their checks are batched into one request.
fn next_tick(interval: Duration) -> Instant {
    static EPOCH: Lazy<Instant> = Lazy::new(Instant::now);
    let ticks = EPOCH.elapsed().div_duration_f64(interval).floor() + 1.0;
    *EPOCH + interval.mul_f64(ticks)
}
