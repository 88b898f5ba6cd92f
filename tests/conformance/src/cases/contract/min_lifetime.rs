//! Rule 2, minimum lifetime: a grant stays live for at least the returned TTL, counted from when the service handled
//! the call.
use std::time::Duration;

use lock_core::Attempt;

use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::{Contender, Trial};

cases! { "2_floor":
    a_grant_lives_as_long_as_promised,
    a_ttl_between_two_seconds_is_kept_as_promised,
    an_extension_lives_as_long_as_promised,
    a_repeated_ask_promises_only_what_it_keeps,
    a_grant_outlives_the_refusals_of_others,
    a_grant_outlives_a_shorter_one_of_its_client,
    a_grant_to_a_waiter_lives_as_long_as_promised needs Fifo,
    no_clients_clock_ends_a_grant,
}

async fn a_grant_lives_as_long_as_promised(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.ttl()).connected().await;
    let rival = connected_rival(t).await;
    holder.acquires().await;
    ensure_held_until_expiry(t, &holder, rival).await;
}

/// A service that counts whole seconds may round the TTL down, but the backend must then return the rounded TTL.
async fn a_ttl_between_two_seconds_is_kept_as_promised(t: &Trial) {
    let ttl = t.ttl() + Duration::from_millis(900);
    let mut holder = t.contender().with_ttl(ttl.min(t.capabilities().ttl_max)).connected().await;
    let rival = connected_rival(t).await;
    holder.acquires().await;
    ensure_held_until_expiry(t, &holder, rival).await;
}

async fn an_extension_lives_as_long_as_promised(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.ttl()).connected().await;
    let rival = connected_rival(t).await;
    holder.acquires().await;
    for _ in 0..3 {
        tokio::time::sleep(t.ttl() / 3).await;
        holder.extends().await;
    }
    ensure_held_until_expiry(t, &holder, rival).await;
}

/// A successful retry must either renew the grant or return no more than its remaining time.
async fn a_repeated_ask_promises_only_what_it_keeps(t: &Trial) {
    let mut holder = t.contender().with_ttl(t.ttl()).connected().await;
    let rival = connected_rival(t).await;
    holder.acquires().await;
    tokio::time::sleep(t.ttl() / 2).await;
    holder.tries_to_acquire().await;
    ensure_held_until_expiry(t, &holder, rival).await;
}

async fn a_grant_outlives_the_refusals_of_others(t: &Trial) {
    let (mut holder, other) = (t.contender(), t.contender());
    holder.acquires().await;
    for _ in 0..50 {
        other.sibling().with_ttl(t.ttl()).is_refused().await;
    }
    holder.extends().await;
}

/// If two claims share a session, the later claim may get a shorter TTL than it requested. It must not get a TTL that
/// outlasts the session.
async fn a_grant_outlives_a_shorter_one_of_its_client(t: &Trial) {
    let ttl = (t.ttl() * 2).min(t.capabilities().ttl_max);
    let mut longer = t.contender().with_ttl(ttl);
    let mut shorter = longer.sibling_for(&t.name_with("/shorter")).with_ttl(t.ttl()).connected().await;
    let rival = connected_rival(t).await;
    shorter.acquires().await;
    longer.acquires().await;
    ensure_held_until_expiry(t, &longer, rival).await;
}

/// The lease starts when the lock is granted, not when the claim joined the queue.
async fn a_grant_to_a_waiter_lives_as_long_as_promised(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().with_ttl(t.ttl()).queueing().connected().await;
    let rival = connected_rival(t).await;
    holder.acquires().await;
    waiter.is_refused().await;
    tokio::time::sleep(t.ttl() / 2).await;
    holder.releases().await;
    waiter.acquires().await;
    ensure_held_until_expiry(t, &waiter, rival).await;
}

/// Field case A37: the clients' clocks differ, as those of real hosts do. A client whose clock is ahead must not make a
/// grant expire early, and a client whose clock is behind must not make it expire late.
async fn no_clients_clock_ends_a_grant(t: &Trial) {
    // The suite sets each new contender's clock ahead of the previous one's. So the clock of `behind` is behind the
    // holder's, and the clock of `rival` is ahead of it.
    let (behind, holder) = (t.contender(), t.contender());
    let mut early = holder.sibling().with_ttl(t.ttl()).connected().await;
    let rival = connected_rival(t).await;
    early.acquires().await;
    ensure_held_until_expiry(t, &early, rival).await;
    let mut late = holder.sibling_for(&t.name_with("/late")).with_ttl(t.ttl());
    late.acquires().await;
    late.waits_for_expiry().await;
    behind.sibling_for(late.name()).acquires().await;
}

/// Returns a rival for [`ensure_held_until_expiry`]. It has to connect before the holder's lease starts.
pub(crate) async fn connected_rival(t: &Trial) -> Contender {
    t.contender().with_ttl(t.ttl()).connected().await
}

/// Checks that `rival` is refused until the lease of `holder` expires. If the response to an attempt arrives
/// after the expiry, it proves nothing and is ignored. A slow machine therefore cannot fail this check.
pub(crate) async fn ensure_held_until_expiry(t: &Trial, holder: &Contender, mut rival: Contender) {
    loop {
        let attempt = rival.tries_to_acquire().await;
        let remaining = holder.valid_until().since(attempt.received);
        if remaining.is_zero() {
            return;
        }
        let is_refused = matches!(attempt.response, Attempt::Contended(_));
        ensure!(is_refused, "{rival} was granted the lock {remaining:?} before the lease of {holder} ended");
        tokio::time::sleep((t.ttl() / 50).min(remaining)).await;
    }
}
