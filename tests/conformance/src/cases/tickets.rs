//! Detached locks: a grant outlives its client, and other clients extend and release it with its owner and token alone.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, LossReason};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "tickets":
    another_client_extends_and_releases_a_grant since 9 needs Detach,
    a_grant_outlives_its_closed_backend since 9 needs Detach,
    a_grant_outlives_its_killed_process since 9 needs Detach Processes,
    another_client_prolongs_a_grant_until_it_expires since 9 needs Detach,
    a_release_by_another_client_is_final since 9 needs Detach,
    another_client_is_notified_of_a_loss since 9 needs Detach PushedLoss ForceRelease,
    // The names of a ticket's locks lack the suite's prefix, to which a service that is in use may limit it.
    a_ticket_has_one_bearer_at_a_time since 9 needs Detach OwnService,
    a_bearer_detects_a_force_release since 9 needs Detach ForceRelease OwnService,
}

async fn another_client_extends_and_releases_a_grant(t: &Trial) {
    let mut first = t.contender();
    let token = first.acquires().await.token;
    first.bearer().extends().await;
    if let Some(seen) = t.holder().await.and_then(|holder| holder.token) {
        ensure!(seen == token, "the token changed from {token} to {seen} when another client extended the grant");
    }
    t.contender().is_refused().await;
    first.bearer().releases().await;
    t.contender().acquires().await;
}

async fn a_grant_outlives_its_closed_backend(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    t.wait_for(first.backend().close(), "the backend to close").await;
    sleep(t.ttl()).await;
    t.contender().is_refused().await;
    first.bearer().releases().await;
}

async fn a_grant_outlives_its_killed_process(t: &Trial) {
    let mut holder = t.process();
    holder.acquires().await;
    holder.kill();
    sleep(t.ttl()).await;
    t.lock().is_refused().await;
}

/// The grant outlasts the TTL with which it was acquired, and expires after the other client's TTL.
async fn another_client_prolongs_a_grant_until_it_expires(t: &Trial) {
    let mut first = t.contender().with_ttl(t.steady_ttl()).connected().await;
    let mut rival = t.contender().connected().await;
    let other_client = t.contender().connected().await;
    first.acquires().await;
    let mut bearer = first.bearer_on(&other_client).with_ttl(t.double_ttl());
    let granted = bearer.extends().await;
    ensure!(granted > t.double_ttl() / 4 * 3, "{bearer} requested {:?}, and got {granted:?}", t.double_ttl());
    t.clock().sleep_until(bearer.valid_until() - t.steady_ttl() / 2).await;
    rival.is_refused().await;
    bearer.waits_for_expiry().await;
    first.bearer().extend_reports_lost().await;
    t.contender().acquires().await;
}

/// A backend must not trust what it remembers of a grant, since another client may have released it.
async fn a_release_by_another_client_is_final(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    let mut earlier_bearer = first.bearer();
    earlier_bearer.extends().await;
    first.bearer().releases().await;
    earlier_bearer.extend_reports_lost().await;
    let mut next = t.contender();
    next.acquires().await;
    earlier_bearer.releases_if_held().await;
    next.extends().await;
}

async fn another_client_is_notified_of_a_loss(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    let mut bearer = first.bearer();
    let force_release = async {
        sleep(t.ttl()).await;
        t.lock().force_release(None).await.succeeds();
    };
    tokio::join!(bearer.is_notified_of_loss(), force_release);
}

async fn a_ticket_has_one_bearer_at_a_time(t: &Trial) {
    let guard = t.lock().acquires().await;
    let ticket = guard.detach(t.long_ttl()).await.succeeds();
    let [first, second] = [t.contended_lock().await, t.contended_lock().await];
    let resumed = first.resume(&ticket).await.succeeds();
    ensure!(resumed.token() == guard.token(), "{guard:?} was resumed as {resumed:?}");
    second.clone().wait(Duration::ZERO).resume(&ticket).await.fails_with(ErrorKind::Timeout);

    let (next, detached) = tokio::join!(second.resume(&ticket), resumed.detach(t.long_ttl()));
    detached.succeeds();
    first.is_refused().await;
    next.succeeds().releases().await;
    first.resume(&ticket).await.fails_with(ErrorKind::Lost);
    first.acquires_and_releases().await;
}

async fn a_bearer_detects_a_force_release(t: &Trial) {
    let ticket = t.lock().acquires().await.detach(t.long_ttl()).await.succeeds();
    let resumed = t.lock().resume(&ticket).await.succeeds();
    t.lock().force_release(None).await.succeeds();
    resumed.extend(resumed.ttl()).await.fails_with(ErrorKind::Lost);
    let reason = resumed.lost().await;
    ensure!(reason == LossReason::Gone, "the lock was force-released, but the loss reason is {reason:?}");
}
