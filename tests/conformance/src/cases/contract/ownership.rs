//! Rule 6, owner-only release: a release removes its owner's grant or queue entry, and nothing else.
use lock_core::{Attempt, Backend, Extension, FencingToken, Release, TtlPer};
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::network::Network;
use crate::trial::timing::valid_until;

cases! { "6_own_only":
    a_stranger_releases_nothing,
    of_many_releases_only_the_holders_frees_the_lock,
    a_late_release_leaves_the_successor_alone,
    a_slow_release_leaves_the_successor_alone needs Link,
    a_slow_extension_leaves_the_successor_alone needs Link,
    a_release_leaves_the_clients_other_locks_alone,
    a_claim_that_ran_out_leaves_the_clients_other_locks_alone,
    a_release_leaves_nothing_behind,
    leaving_the_queue_leaves_the_holder_alone,
    leaving_the_queue_leaves_the_other_waiters_alone needs Fifo,
    a_lock_that_is_taken_away_is_gone_for_its_holder needs ForceRelease,
    a_lock_that_is_taken_away_leaves_the_waiters_their_places needs Fifo ForceRelease,
    only_the_holder_with_the_given_token_loses_the_lock needs ForceRelease,
    taking_away_what_nobody_holds_does_nothing needs ForceRelease,
    the_service_keeps_one_entry_of_a_grant_and_none_after_its_release needs Look,
    what_the_service_forgot_can_be_had_and_its_holder_harms_nobody needs Evict,
}

/// A release by a claim that does not hold the lock has no effect.
async fn a_stranger_releases_nothing(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    t.contender().release_reports_not_held().await;
    holder.sibling().release_reports_not_held().await;
    holder.extends().await;
    t.contender().is_refused().await;
}

async fn of_many_releases_only_the_holders_frees_the_lock(t: &Trial) {
    let (mut holder, other) = (t.contender(), t.contender());
    holder.acquires().await;
    let releases = (0..20).map(|number| {
        let non_holder = if number % 2 == 0 { holder.sibling() } else { other.sibling() };
        tokio::spawn(async move { non_holder.release_reports_not_held().await })
    });
    t.join_all(releases).await;
    other.sibling().is_refused().await;
    holder.releases().await;
    other.sibling().acquires().await;
}

/// Field case A7: the first holder releases after its lease has expired and another client has acquired the lock.
async fn a_late_release_leaves_the_successor_alone(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    let mut successor = t.contender();
    first.acquires().await;
    first.waits_for_expiry().await;
    successor.acquires().await;
    first.release_reports_not_held().await;
    successor.extends().await;
    t.contender().is_refused().await;
}

/// The lease expires while responses are delayed. A non-atomic release would delete the next holder's grant.
async fn a_slow_release_leaves_the_successor_alone(t: &Trial) {
    let (client, link) = t.contender_over_link();
    let mut first = client.sibling().with_ttl(t.ttl()).connected().await;
    let mut successor = t.contender().connected().await;
    first.acquires().await;
    link.set(Network::Slow(t.ttl() * 2));
    let backend = first.backend();
    let claim = first.claim();
    let wait_limit = t.wait_limit();
    // The result of the release does not matter here, and the call may even time out.
    let releasing = tokio::spawn(async move { timeout(wait_limit, backend.release(&claim)).await.ok() });
    while let Attempt::Contended(_) = successor.tries_to_acquire().await.response {
        sleep(t.ttl() / 20).await;
    }
    t.join_all([releasing]).await;
    link.set(Network::Healthy);
    successor.extends().await;
}

/// The lease expires while responses are delayed. A non-atomic extension would extend the next holder's grant.
async fn a_slow_extension_leaves_the_successor_alone(t: &Trial) {
    let (client, link) = t.contender_over_link();
    let mut first = client.sibling().with_ttl(t.ttl()).connected().await;
    let mut successor = t.contender().connected().await;
    first.acquires().await;
    sleep(t.ttl() / 2).await;
    link.set(Network::Slow(t.ttl() * 2));
    let backend = first.backend();
    let claim = first.claim();
    let wait_limit = t.wait_limit();
    let clock = t.clock().clone();
    let extending = tokio::spawn(async move {
        let sent = clock.now();
        (sent, timeout(wait_limit, backend.extend(&claim)).await.ok())
    });
    let granted_at = loop {
        let attempt = successor.tries_to_acquire().await;
        if let Attempt::Granted(_) = attempt.response {
            break attempt.received;
        }
        sleep(t.ttl() / 20).await;
    };
    let (sent, response) = t.join_all([extending]).await.remove(0);
    if let Some(Ok(Extension::Extended { ttl, .. })) = response {
        let early = valid_until(sent, ttl).since(granted_at);
        ensure!(early.is_zero(), "{successor} was granted the lock {early:?} before the lease of {first} ended");
    }
    link.set(Network::Healthy);
    successor.extends().await;
}

async fn a_release_leaves_the_clients_other_locks_alone(t: &Trial) {
    let mut kept = t.contender();
    kept.acquires().await;
    for other in ["/1", "/2"].map(|suffix| t.name_with(suffix)) {
        let mut released = kept.sibling_for(&other);
        released.acquires().await;
        released.releases().await;
    }
    kept.extends().await;
    t.contender().is_refused().await;
}

/// The expiry of one claim does not affect the client's other locks, unless they share a session.
async fn a_claim_that_ran_out_leaves_the_clients_other_locks_alone(t: &Trial) {
    // Read the capabilities through a client builder, because it also takes the deprecated `ceiling` field into account
    // when it reports `ttl_per`.
    if t.builder(t.open()).capabilities().ttl_per == TtlPer::Session {
        return;
    }
    let mut kept = t.contender();
    kept.acquires().await;
    let mut expired = kept.sibling_for(&t.name_with("/1")).with_ttl(t.ttl());
    expired.acquires().await;
    expired.waits_for_expiry().await;
    expired.extend_reports_lost().await;
    kept.extends().await;
    t.contender().is_refused().await;
}

async fn a_release_leaves_nothing_behind(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    ensure!(t.holder().await.is_some(), "{first} holds the lock, but inspect reports no holder");
    first.releases().await;
    let holder = t.holder().await;
    ensure!(holder.is_none(), "{first} released the lock, but it still has a holder: {holder:?}");
}

/// Field case A29: releasing a waiter removes its queue entry, and does not affect the holder.
async fn leaving_the_queue_leaves_the_holder_alone(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().queueing();
    holder.acquires().await;
    waiter.is_refused().await;
    waiter.release_reports_not_held().await;
    holder.extends().await;
    t.contender().is_refused().await;
    holder.releases().await;
    t.contender().acquires().await;
}

async fn leaving_the_queue_leaves_the_other_waiters_alone(t: &Trial) {
    let mut holder = t.contender();
    let (mut leaving, mut staying) = (t.contender().queueing(), t.contender().queueing());
    holder.acquires().await;
    leaving.is_refused().await;
    staying.is_refused().await;
    leaving.release_reports_not_held().await;
    holder.releases().await;
    t.contender().is_refused().await;
    staying.acquires().await;
}

/// Field case A35: an operator force-releases a lock that appears stuck, and its live holder finds the grant lost.
async fn a_lock_that_is_taken_away_is_gone_for_its_holder(t: &Trial) {
    let mut evicted = t.contender();
    evicted.acquires().await;
    let release = t.force_releases(None).await;
    ensure!(release == Release::Released, "{evicted} held the lock, but force_release returned {release:?}");
    let mut successor = t.contender();
    successor.acquires().await;
    evicted.extend_reports_lost().await;
    evicted.release_reports_not_held().await;
    successor.extends().await;
}

/// A force-release keeps the waiters' queue entries.
async fn a_lock_that_is_taken_away_leaves_the_waiters_their_places(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().queueing();
    holder.acquires().await;
    waiter.is_refused().await;
    t.force_releases(None).await;
    t.contender().is_refused().await;
    waiter.acquires().await;
}

async fn only_the_holder_with_the_given_token_loses_the_lock(t: &Trial) {
    let mut first = t.contender();
    let old = first.acquires().await.token;
    first.releases().await;
    let mut second = t.contender();
    let token = second.acquires().await.token;
    let release = t.force_releases(Some(old)).await;
    ensure!(release == Release::NotHeld, "force_release with the stale token {old} returned {release:?}");
    second.extends().await;
    let release = t.force_releases(Some(token)).await;
    ensure!(release == Release::Released, "force_release with the current token {token} returned {release:?}");
    second.extend_reports_lost().await;
}

/// A force-release returns `NotHeld` if the lock is free, or if its holder has another token.
async fn taking_away_what_nobody_holds_does_nothing(t: &Trial) {
    let release = t.force_releases(None).await;
    ensure!(release == Release::NotHeld, "force_release of a lock that was never acquired returned {release:?}");
    let mut holder = t.contender();
    let token = holder.acquires().await.token;
    let next = FencingToken::new(token.as_u64() + 1).expect("the fencing token is too close to the maximum");
    let release = t.force_releases(Some(next)).await;
    ensure!(
        release == Release::NotHeld,
        "the holder has token {token}, but force_release with token {next} returned {release:?}"
    );
    holder.extends().await;
}

async fn the_service_keeps_one_entry_of_a_grant_and_none_after_its_release(t: &Trial) {
    let mut holder = t.contender();
    holder.acquires().await;
    t.contender().is_refused().await;
    let entries = t.entries().await;
    ensure!(entries.len() == 1, "expected one entry for a held lock, but the service stores {entries:?}");
    holder.releases().await;
    let entries = t.entries().await;
    ensure!(entries.is_empty(), "the lock was released, but the service still stores {entries:?}");
}

/// Field cases A5 and A35: an operator deletes the holder's key, and another client acquires the lock. The evicted
/// holder's calls do not affect the new one.
async fn what_the_service_forgot_can_be_had_and_its_holder_harms_nobody(t: &Trial) {
    let (mut first, mut successor) = (t.contender(), t.contender());
    first.acquires().await;
    t.evict_holder().await;
    successor.acquires().await;
    first.extend_reports_lost().await;
    first.release_reports_not_held().await;
    successor.extends().await;
    t.contender().is_refused().await;
}
