//! A watch returns when a retry could get a different result. It may also return without a reason, but it must never
//! miss such a change.
use std::convert::identity;
use std::panic::Location;
use std::time::Duration;

use lock_core::{ErrorKind, Release, Watching};
use tokio::time::sleep;

use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, fail_with_error};
use crate::suite::network::Network;
use crate::{Contender, Trial};

cases! { "watching":
    a_free_lock_calls_at_once needs PushedWakeup,
    a_release_calls_a_waiter needs PushedWakeup,
    taking_a_lock_away_calls_a_waiter needs PushedWakeup ForceRelease,
    no_release_is_missed needs PushedWakeup,
    one_watch_given_up_leaves_the_others needs PushedWakeup,
    a_place_that_is_gone_calls_at_once needs Fifo PushedWakeup,
    the_next_in_the_queue_is_called needs Fifo PushedWakeup,
    a_watch_whose_connection_broke_does_not_sleep_on needs PushedWakeup Link,
    a_holder_without_a_grant_is_called_at_once needs PushedLoss,
    a_holder_is_called_when_its_lock_is_taken_away needs PushedLoss ForceRelease,
    an_idle_watch_still_notifies_a_waiter since 8 needs PushedWakeup,
    an_idle_watch_still_notifies_a_holder since 8 needs PushedLoss ForceRelease,
}

/// A watch on a free lock returns immediately.
async fn a_free_lock_calls_at_once(t: &Trial) {
    t.contender().is_notified(Watching::Turn).await;
}

/// A release notifies a waiter, whether or not it has queued.
async fn a_release_calls_a_waiter(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for mut waiter in [other.sibling(), other.sibling().queueing()] {
        let mut holder = one.sibling();
        holder.acquires().await;
        waiter.is_refused().await;
        let waiting = tokio::spawn(async move {
            waiter.acquires_when_notified().await;
            waiter.releases().await;
        });
        sleep(t.ttl() / 10).await;
        holder.releases().await;
        t.join_all([waiting]).await;
    }
}

/// A force-release notifies a waiter.
async fn taking_a_lock_away_calls_a_waiter(t: &Trial) {
    let (mut holder, mut waiter) = (t.contender(), t.contender());
    holder.acquires().await;
    waiter.is_refused().await;
    let waiting = tokio::spawn(async move { waiter.acquires_when_notified().await });
    sleep(t.ttl() / 10).await;
    t.force_releases(None).await;
    t.join_all([waiting]).await;
}

/// Field case A16: the release happens before, while or after the watch subscribes.
async fn no_release_is_missed(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for round in 0..100 {
        let mut holder = one.sibling();
        let mut waiter = other.sibling();
        holder.acquires().await;
        waiter.is_refused().await;
        let waiting = tokio::spawn(async move {
            waiter.acquires_when_notified().await;
            waiter.releases().await;
        });
        sleep(Duration::from_micros(round * 20)).await;
        holder.releases().await;
        t.join_all([waiting]).await;
    }
}

/// All watches of a backend may share one stream. Cancelling one watch must not close that stream.
async fn one_watch_given_up_leaves_the_others(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut waiter = t.contender();
    waiter.is_refused().await;
    let mut cancelled = waiter.sibling();
    cancelled.is_refused().await;
    let waiting = tokio::spawn(async move { waiter.acquires_when_notified().await });
    // Start a second watch and cancel it. It may also return before that, since a spurious notification is allowed.
    cancelled.watches_for(t.ttl() / 4).await;
    holder.releases().await;
    t.join_all([waiting]).await;
}

/// Field case A25: a watch returns immediately if the waiter's queue entry has expired, since no release will wake it.
async fn a_place_that_is_gone_calls_at_once(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().with_ttl(t.ttl()).queueing();
    holder.acquires().await;
    waiter.is_refused().await;
    waiter.waits_for_expiry().await;
    if !waiter.watches_for(t.wait_limit()).await {
        // Before failing, confirm that the queue entry has really expired. If it still existed, it would block this
        // later claim.
        let mut later = t.contender();
        holder.releases().await;
        later.acquires().await;
        bail!(
            "{waiter} lost its queue entry ({later} overtook it), but watch did not return within {:?}",
            t.wait_limit()
        );
    }
}

/// Each release notifies the next waiter in the queue.
async fn the_next_in_the_queue_is_called(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut waiters: Vec<_> = (0..3).map(|_| t.contender().queueing()).collect();
    for waiter in &mut waiters {
        waiter.is_refused().await;
    }
    let waiting = waiters.into_iter().map(|mut waiter| {
        tokio::spawn(async move {
            waiter.acquires_when_notified().await;
            waiter.releases().await;
        })
    });
    let waiting: Vec<_> = waiting.collect();
    holder.releases().await;
    t.join_all(waiting).await;
}

/// Field case A32: a watch returns if its connection breaks, since the service does not later report a release that
/// happened while the watch was disconnected.
async fn a_watch_whose_connection_broke_does_not_sleep_on(t: &Trial) {
    // On a slow machine, the watch may not have subscribed before the fault, and then it may never return. Before
    // version 9, the case itself retries, and gives the watch more time to subscribe.
    let time_factors: &[u32] = if t.version() < 9 { &[1, 4, 16] } else { &[16] };
    for &time_factor in time_factors {
        let (mut waiter, link) = t.contender_over_link();
        let mut holder = t.contender();
        holder.acquires().await;
        waiter.is_refused().await;
        let limit = t.wait_limit();
        let waiting = tokio::spawn(async move { waiter.watches_for(limit).await });
        sleep(t.ttl() / 10 * time_factor).await;
        link.set(Network::Refused);
        holder.releases().await;
        sleep(t.ttl() / 10).await;
        link.set(Network::Healthy);
        let was_notified = t.join_all([waiting]).await.remove(0);
        if was_notified {
            return;
        }
    }
    let limit = t.wait_limit();
    let message =
        format!("the lock was released while a watch was disconnected, but watch did not return within {limit:?}");
    ensure!(t.version() >= 9, "{message}");
    fail_with_error(ErrorKind::Unavailable, Location::caller(), message);
}

/// A watch on a grant returns immediately if the grant no longer exists.
async fn a_holder_without_a_grant_is_called_at_once(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    first.releases().await;
    first.is_notified(Watching::Grant).await;
}

/// Field case A35: a force-release notifies the holder immediately, without waiting for its next extension.
async fn a_holder_is_called_when_its_lock_is_taken_away(t: &Trial) {
    let mut evicted = t.contender();
    evicted.acquires().await;
    let trial = t.clone();
    let waiting = tokio::spawn(async move {
        evicted.is_notified_of_loss().await;
        evicted.extend_reports_lost().await;
    });
    sleep(t.ttl() / 10).await;
    let release = trial.force_releases(None).await;
    ensure!(release == Release::Released, "force_release of a held lock returned {release:?}");
    t.join_all([waiting]).await;
}

/// A watch that has been idle still notifies. The other cases end within milliseconds, so they would not detect a
/// server that ends a watch, or stops serving it, after a second.
async fn an_idle_watch_still_notifies_a_waiter(t: &Trial) {
    let check = async |suffix: &str, configure: fn(Contender) -> Contender| {
        let name = t.name_with(suffix);
        let mut holder = t.contender_for(&name);
        let mut waiter = configure(t.contender_for(&name));
        holder.acquires().await;
        waiter.is_refused().await;
        waiter.is_notified_after_idling(Watching::Turn, async { holder.releases().await }).await;
    };
    tokio::join!(check("/queued", Contender::queueing), check("/not-queued", identity));
}

async fn an_idle_watch_still_notifies_a_holder(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    holder.is_notified_after_idling(Watching::Grant, async { _ = t.force_releases(None).await }).await;
}
