//! Rule 3, maximum lifetime: without further calls, a grant or a queue entry expires.
use std::pin::pin;
use std::time::Duration;

use lock_core::Attempt;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{ensure, too_slow};
use crate::trial::timing::valid_until;

cases! { "3_ceiling":
    a_grant_ends_of_itself,
    a_ttl_between_two_seconds_ends_in_time,
    a_grant_ends_of_itself_while_others_ask,
    an_extended_grant_ends_of_itself,
    extensions_do_not_add_up,
    what_the_service_keeps_of_an_extended_grant_ends_in_time needs Look,
    a_lost_answer_leaves_a_grant_that_ends_of_itself,
    an_ask_given_up_at_any_point_leaves_nothing_that_stays,
    a_place_in_the_queue_ends_of_itself needs Fifo,
    a_place_that_is_asked_for_again_lives_on needs Fifo,
}

async fn a_grant_ends_of_itself(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl()).connected().await;
    first.acquires().await;
    first.waits_for_expiry().await;
    t.contender().acquires().await;
}

/// A service that counts whole seconds may round the TTL up, but the backend must then return the rounded TTL.
async fn a_ttl_between_two_seconds_ends_in_time(t: &Trial) {
    let ttl = t.ttl() + Duration::from_millis(100);
    let mut first = t.contender().with_ttl(ttl.min(t.capabilities().ttl_max)).connected().await;
    let mut next = t.contender().connected().await;
    first.acquires().await;
    first.waits_for_expiry().await;
    next.acquires().await;
}

/// The refused attempts of another client do not keep a grant from expiring.
async fn a_grant_ends_of_itself_while_others_ask(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl()).connected().await;
    let mut rival = t.contender().with_ttl(t.ttl()).connected().await;
    first.acquires().await;
    let expiry = tokio::spawn(async move { first.waits_for_expiry().await });
    while !expiry.is_finished() {
        rival.tries_to_acquire().await;
        sleep(t.ttl() / 10).await;
    }
    t.join_all([expiry]).await;
    rival.acquires().await;
}

async fn an_extended_grant_ends_of_itself(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl()).connected().await;
    first.acquires().await;
    sleep(t.ttl() / 3).await;
    first.extends().await;
    first.waits_for_expiry().await;
    t.contender().acquires().await;
}

/// Field case A10: an extension measures its TTL from now, and does not add it to the remaining time.
async fn extensions_do_not_add_up(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    let granted = first.acquires().await.ttl;
    for _ in 0..10 {
        let remaining = first.extends().await;
        ensure!(
            remaining < granted.max(t.ttl()) + t.ttl() / 2,
            "{first} was granted {granted:?}, but has {remaining:?} left after extending with a TTL of {:?}",
            t.ttl()
        );
    }
    first.waits_for_expiry().await;
    t.contender().acquires().await;
}

/// Field case A10: repeated extensions do not add up in the expiry that the service stores.
async fn what_the_service_keeps_of_an_extended_grant_ends_in_time(t: &Trial) {
    let mut first = t.contender();
    let mut granted = first.acquires().await.ttl;
    for _ in 0..10 {
        granted = first.extends().await;
    }
    // Some services report the remaining time in whole seconds.
    let max_remaining = t.capabilities().longest_life(granted) + Duration::from_secs(1);
    let stored = t.entries().await;
    let too_long = stored.iter().find(|entry| entry.remaining.is_some_and(|remaining| remaining > max_remaining));
    ensure!(!stored.is_empty(), "{first} holds the lock, but the service stores no entry");
    ensure!(
        too_long.is_none(),
        "{first} was last granted {granted:?}, but the service stores a longer TTL: {stored:?}"
    );
}

/// Field case A2: a grant whose response was lost expires, although no client knows of it or will ever release it.
async fn a_lost_answer_leaves_a_grant_that_ends_of_itself(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    first.loses_acquire_response().await;
    first.waits_for_expiry().await;
    t.contender().acquires().await;
}

/// An acquire is cancelled at each await point in turn, and whatever it has stored must expire. A backend that needs
/// several requests for one call must not leave a lock without an expiry between them.
async fn an_ask_given_up_at_any_point_leaves_nothing_that_stays(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    let mut cancelled = Vec::new();
    for polls in 1.. {
        let mut first = one.sibling_for(&t.name_with(polls)).with_ttl(t.ttl());
        let has_completed = first.cancels_acquire_after(polls).await;
        cancelled.push(first);
        if has_completed {
            break;
        }
    }
    let deadline = t.clock().now() + t.wait_limit();
    for first in cancelled {
        let mut next = other.sibling_for(first.name());
        // A request in flight may arrive only now, and its grant then lasts for a full TTL.
        while let Attempt::Contended(contention) = next.tries_to_acquire().await.response {
            ensure!(
                t.clock().now() < deadline,
                "the cancelled acquire of {first} outlived its TTL of {:?}: {contention:?}",
                t.ttl()
            );
            sleep(t.ttl() / 5).await;
        }
    }
}

/// Field case A40: the queue entry of a dead waiter expires, so that it does not block other clients.
async fn a_place_in_the_queue_ends_of_itself(t: &Trial) {
    let mut holder = t.contender();
    let mut dead = t.contender().with_ttl(t.ttl()).queueing().connected().await;
    holder.acquires().await;
    dead.is_refused().await;
    // Keep extending the holder's grant, which could otherwise expire before the queue entry does.
    let mut expiry = pin!(dead.waits_for_expiry());
    while timeout(t.ttl(), &mut expiry).await.is_err() {
        holder.extends().await;
    }
    holder.releases().await;
    t.contender().acquires().await;
}

/// Each retry renews the queue entry, so a waiter that retries in time is not overtaken.
async fn a_place_that_is_asked_for_again_lives_on(t: &Trial) {
    let ttl = t.steady_ttl();
    let mut holder = t.contender();
    let mut first = t.contender().with_ttl(ttl).queueing().connected().await;
    let mut second = t.contender().queueing().connected().await;
    holder.acquires().await;
    let mut renewed_at = t.clock().now();
    first.is_refused().await;
    second.is_refused().await;
    for _ in 0..4 {
        sleep(ttl / 2).await;
        let attempt = first.tries_to_acquire().await;
        let is_held = attempt.received < holder.valid_until();
        let is_refused = matches!(attempt.response, Attempt::Contended(_));
        ensure!(is_refused || !is_held, "{first} was granted a lock that {holder} holds");
        if !is_refused || attempt.received >= valid_until(renewed_at, ttl) {
            too_slow("a waiter retried after its queue entry expired");
        }
        renewed_at = attempt.sent;
    }
    holder.releases().await;
    let attempt = second.tries_to_acquire().await;
    if attempt.received >= valid_until(renewed_at, ttl) {
        too_slow("the second waiter retried after the first waiter's queue entry expired");
    }
    ensure!(matches!(attempt.response, Attempt::Contended(_)), "{second} overtook {first}, which had retried in time");
    first.acquires().await;
}
