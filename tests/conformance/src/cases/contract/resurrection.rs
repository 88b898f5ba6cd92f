//! Rule 5, no resurrection: no request restores a claim that was released or has expired.
use std::convert::identity;
use std::panic::Location;
use std::time::Duration;

use lock_core::{Backend, Error, ErrorKind};
use tokio::time::{sleep, timeout};

use crate::suite::case::cases;
use crate::suite::failure::fail_with_error;
use crate::suite::network::Network;
use crate::{Contender, Trial};

cases! { "5_no_resurrection":
    an_extension_after_the_release_is_lost,
    an_extension_after_the_end_is_lost,
    an_extension_after_a_successor_came_is_lost_and_leaves_it_alone,
    an_extension_of_a_claim_that_was_never_granted_is_lost,
    an_ask_given_up_at_any_point_does_not_land_after_the_release,
    of_many_asks_given_up_none_lands_after_its_release,
    an_ask_over_an_old_connection_does_not_land_after_the_release needs Link,
}

/// Field case A3: a late extension must not recreate a released grant.
async fn an_extension_after_the_release_is_lost(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    first.releases().await;
    first.extend_reports_lost().await;
    t.contender().acquires().await;
}

/// Field cases A7 and A8: an expired grant cannot be extended, even if the lock is still free.
async fn an_extension_after_the_end_is_lost(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    first.acquires().await;
    first.waits_for_expiry().await;
    first.extend_reports_lost().await;
    t.contender().acquires().await;
}

/// Field case A8: a holder resumes after its lease has expired, and its extension does not affect the next holder.
async fn an_extension_after_a_successor_came_is_lost_and_leaves_it_alone(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    let mut successor = t.contender();
    first.acquires().await;
    first.waits_for_expiry().await;
    successor.acquires().await;
    first.extend_reports_lost().await;
    first.is_refused().await;
    successor.extends().await;
}

async fn an_extension_of_a_claim_that_was_never_granted_is_lost(t: &Trial) {
    let mut non_holder = t.contender();
    non_holder.extend_reports_lost().await;
    let mut holder = t.contender();
    holder.acquires().await;
    non_holder.extend_reports_lost().await;
    holder.extends().await;
}

/// Field case A1: an acquire is cancelled at each await point. Its request may still be in flight when the claim is
/// released, and must have no effect when it arrives.
async fn an_ask_given_up_at_any_point_does_not_land_after_the_release(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    let mut names = Vec::new();
    for polls in 1.. {
        let name = t.name_with(polls);
        let mut first = one.sibling_for(&name);
        let has_completed = first.cancels_acquire_after(polls).await;
        first.releases_if_held().await;
        names.push(name);
        if has_completed {
            break;
        }
    }
    // Wait for the requests in flight to arrive.
    sleep(t.ttl() / 2).await;
    for name in names {
        other.sibling_for(&name).acquires().await;
    }
}

/// Field case A1, with a busy backend: a cancelled acquire waits in the backend's send queue, possibly behind the
/// release, and must have no effect.
async fn of_many_asks_given_up_none_lands_after_its_release(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    let names: Vec<_> = (0..50).map(|number| t.name_with(number)).collect();
    let mut contenders = Vec::new();
    for name in &names {
        let mut contender = one.sibling_for(name);
        contender.cancels_acquire_after(1).await;
        contenders.push(contender);
    }
    let releasing: Vec<_> = contenders
        .into_iter()
        .map(|contender| tokio::spawn(async move { contender.releases_if_held().await }))
        .collect();
    t.join_all(releasing).await;
    // Wait for the requests in flight to arrive.
    sleep(t.ttl() / 2).await;
    for name in names {
        other.sibling_for(&name).acquires().await;
    }
}

/// Field case A1: requests on different connections are not ordered. The release uses a new connection, and an acquire
/// that was sent on the old one arrives after it.
async fn an_ask_over_an_old_connection_does_not_land_after_the_release(t: &Trial) {
    release_overtakes_a_request(t, identity).await;
}

/// Checks that an acquire has no effect if it arrives after the claim's release. `configure` can change the claim
/// first, for example to make it shared.
pub(crate) async fn release_overtakes_a_request(t: &Trial, configure: fn(Contender) -> Contender) {
    if t.version() >= 2 {
        t.check_link_implements_forgotten().await;
    }
    let (first, link) = t.contender_over_link();
    let mut first = configure(first);
    let mut before = first.sibling_for(&t.name_with("/before"));
    before.acquires().await;
    link.set(Network::Forgotten);
    // Ignore the result. The call may get a response after all, if the backend resends the request on another
    // connection.
    let _ = timeout(t.ttl(), first.tries_allowing_errors()).await;
    first.mark_in_doubt();
    // Wait until the backend has a new connection. If the release were also sent on the dead connection, it would
    // arrive after the delayed acquire and undo it, and the case would prove nothing.
    if t.version() >= 2 && !t.reaches_service(&first).await {
        let message = "no response in Network::Forgotten: the backend does not reconnect, or the link blocks it";
        fail_with_error(ErrorKind::Unavailable, Location::caller(), message.to_owned());
    }
    t.retry_while_unavailable(|| async {
        let release = timeout(t.op_timeout(), first.backend().release(&first.claim())).await;
        release.unwrap_or_else(|_| Err(Error::new(ErrorKind::Unavailable, "the release timed out")))
    })
    .await;
    link.set(Network::Healthy);
    sleep(t.ttl().max(Duration::from_millis(500))).await;
    t.contender().acquires().await;
}
