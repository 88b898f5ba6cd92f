//! A watch returns when asking again may give another answer. It is a hint: one too many is allowed, one too few is
//! not.
use std::time::Duration;

use lock_core::{Release, Watching};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure};
use crate::suite::service::Network;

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
}

async fn a_free_lock_calls_at_once(t: &Trial) {
    t.contender().is_notified(Watching::Turn).await;
}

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

async fn taking_a_lock_away_calls_a_waiter(t: &Trial) {
    let (mut holder, mut waiter) = (t.contender(), t.contender());
    holder.acquires().await;
    waiter.is_refused().await;
    let waiting = tokio::spawn(async move { waiter.acquires_when_notified().await });
    sleep(t.ttl() / 10).await;
    t.force_releases(None).await;
    t.join_all([waiting]).await;
}

/// Field case A16. The release falls before, into and after the moment at which the watch is armed.
async fn no_release_is_missed(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for round in 0..100 {
        let (mut holder, mut waiter) = (one.sibling(), other.sibling());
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

/// All watches of a backend share one stream: the end of one must not end it.
async fn one_watch_given_up_leaves_the_others(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut waiter = t.contender();
    waiter.is_refused().await;
    let mut gives_up = waiter.sibling();
    gives_up.is_refused().await;
    let waiting = tokio::spawn(async move { waiter.acquires_when_notified().await });
    // It may be called: a hint too many is allowed.
    gives_up.watches_for(t.ttl() / 4).await;
    holder.releases().await;
    t.join_all([waiting]).await;
}

/// Field case A25: the place ended while the waiter slept, and no release will ever wake it.
async fn a_place_that_is_gone_calls_at_once(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().with_ttl(t.ttl()).queueing();
    holder.acquires().await;
    waiter.is_refused().await;
    waiter.waits_for_expiry().await;
    if !waiter.watches_for(t.wait_limit()).await {
        // Its place would be ahead of anybody who comes now.
        let mut later = t.contender();
        holder.releases().await;
        later.acquires().await;
        bail!(
            "{waiter} lost its queue position ({later} overtook it), but watch did not return within {:?}",
            t.wait_limit()
        );
    }
}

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

/// Field case A32: the release happened while there was no connection, and will not be reported again.
async fn a_watch_whose_connection_broke_does_not_sleep_on(t: &Trial) {
    // One that was not armed in time may wait for ever: on a slow machine it is given more time.
    for patience in [1, 4, 16] {
        let ((mut waiter, link), mut holder) = (t.contender_over_link(), t.contender());
        holder.acquires().await;
        waiter.is_refused().await;
        let limit = t.wait_limit();
        let waiting = tokio::spawn(async move { waiter.watches_for(limit).await });
        sleep(t.ttl() / 10 * patience).await;
        link.set(Network::Refused);
        holder.releases().await;
        sleep(t.ttl() / 10).await;
        link.set(Network::Healthy);
        if t.join_all([waiting]).await == [true] {
            return;
        }
    }
    bail!("the lock was released while a watch was disconnected, but watch did not return within {:?}", t.wait_limit());
}

async fn a_holder_without_a_grant_is_called_at_once(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    first.releases().await;
    first.is_notified(Watching::Grant).await;
}

/// Field case A35: the lock was deleted by hand, and the holder must know at once, not only with its next extension.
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
