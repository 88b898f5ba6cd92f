//! Rule 8, fencing tokens: successive grants of a name have strictly increasing tokens.
use lock_core::{Attempt, ErrorKind, FencingToken, Restart};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure};

cases! { "8_tokens":
    tokens_rise_from_grant_to_grant,
    tokens_rise_whatever_happens_to_other_locks,
    tokens_rise_when_a_lease_ran_out,
    tokens_rise_when_a_lock_was_taken_away needs ForceRelease,
    tokens_rise_when_a_claim_comes_back_after_its_end,
    extending_keeps_the_token,
    a_grant_is_above_the_highest_token_seen,
    the_holder_is_shown_with_its_token,
    a_refusal_tells_of_no_token_that_nobody_was_granted,
    tokens_rise_over_a_restart needs Restart,
}

/// Field case A36: two clients alternate, and the free lock is inspected in between. Tokens must increase even if the
/// service keeps no record of a free lock.
async fn tokens_rise_from_grant_to_grant(t: &Trial) {
    let mut last = None;
    let (one, other) = (t.contender(), t.contender());
    for cycle in 0..20 {
        let mut next = if cycle % 2 == 0 { one.sibling() } else { other.sibling() };
        let token = next.acquires().await.token;
        ensure!(last < Some(token), "{next} was granted token {token} after {last:?}");
        last = Some(token);
        next.releases().await;
        t.holder().await;
    }
}

/// Field case A36: two locks are acquired, extended and released in turn, and the tokens of each one increase.
async fn tokens_rise_whatever_happens_to_other_locks(t: &Trial) {
    let one = t.contender();
    let other = t.contender_for(&t.name_with("/other"));
    let mut last = [None; 2];
    for cycle in 0..10 {
        let mut first_lock = one.sibling();
        let mut second_lock = other.sibling();
        let tokens = [first_lock.acquires().await.token, second_lock.acquires().await.token];
        for _ in 0..cycle % 3 {
            second_lock.extends().await;
        }
        let increased = last.iter().zip(tokens).all(|(previous, token)| *previous < Some(token));
        ensure!(increased, "the tokens of two locks did not both increase: {last:?}, then {tokens:?}");
        last = tokens.map(Some);
        first_lock.releases().await;
        second_lock.releases().await;
    }
}

/// The grant after an expiry has a higher token.
async fn tokens_rise_when_a_lease_ran_out(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    let mut second = t.contender();
    let before = first.acquires().await.token;
    first.waits_for_expiry().await;
    let after = second.acquires().await.token;
    ensure!(before < after, "{second} was granted token {after} after {first} had {before}");
}

/// The grant after a force-release has a higher token.
async fn tokens_rise_when_a_lock_was_taken_away(t: &Trial) {
    let mut evicted = t.contender();
    let mut successor = t.contender();
    let before = evicted.acquires().await.token;
    t.force_releases(None).await;
    let after = successor.acquires().await.token;
    ensure!(before < after, "{successor} was granted token {after} after {evicted} had {before}");
}

/// An expired claim may be retried. It no longer has a grant, so it gets a new one with a higher token.
async fn tokens_rise_when_a_claim_comes_back_after_its_end(t: &Trial) {
    let mut first = t.contender().with_ttl(t.ttl());
    let mut second = t.contender();
    first.acquires().await;
    first.waits_for_expiry().await;
    let between = second.acquires().await.token;
    second.releases().await;
    if let Attempt::Granted(again) = first.tries_to_acquire().await.response {
        ensure!(between < again.token, "{first} was granted token {} after {second} had {between}", again.token);
    }
}

async fn extending_keeps_the_token(t: &Trial) {
    let mut first = t.contender();
    let token = first.acquires().await.token;
    for _ in 0..3 {
        first.extends().await;
        let found = first.acquires().await.token;
        ensure!(found == token, "{first} was granted token {token}, but has {found} after an extension");
    }
}

/// A claim carries the highest token that its client has seen, and the service may have lost data since then. The
/// backend must grant a higher token or return `TokenRegression`, because a lower token would make the new holder's
/// writes look stale.
async fn a_grant_is_above_the_highest_token_seen(t: &Trial) {
    let mut first = t.contender();
    let last = first.acquires().await.token;
    first.releases().await;
    let seen = FencingToken::new(last.as_u64() + 1000).expect("the fencing token is too close to the maximum");
    let mut second = t.contender().with_token_above(seen);
    let granted = match second.tries_allowing_errors().await {
        Ok(Attempt::Granted(grant)) => {
            ensure!(grant.token > seen, "{second} requested a token above {seen}, but was granted {}", grant.token);
            Some(grant.token)
        }
        Ok(Attempt::Contended(contention)) => bail!("{second} was refused a free lock: {contention:?}"),
        Err(error) => {
            let is_regression = error.kind() == ErrorKind::TokenRegression;
            ensure!(is_regression, "{second} expected a token above {seen} or TokenRegression, got: {error}");
            None
        }
    };
    second.releases_if_held().await;
    let next = t.contender().acquires().await.token;
    ensure!(granted < Some(next), "token {next} was granted after {granted:?}");
}

async fn the_holder_is_shown_with_its_token(t: &Trial) {
    let mut first = t.contender();
    let token = first.acquires().await.token;
    let shown = t.holder().await.and_then(|holder| holder.token);
    let is_correct = shown.is_none_or(|shown| shown == token);
    ensure!(is_correct, "{first} was granted token {token}, but inspect reports {shown:?}");
}

/// A refusal must not report a token above the holder's. The client remembers every token that it sees, and later
/// requests a higher one.
async fn a_refusal_tells_of_no_token_that_nobody_was_granted(t: &Trial) {
    let (mut holder, mut other) = (t.contender(), t.contender());
    let token = holder.acquires().await.token;
    let reported = other.is_refused().await.token;
    let was_granted = reported.is_none_or(|reported| reported <= token);
    ensure!(was_granted, "{holder} has token {token}, but the refusal to {other} reports {reported:?}");
}

/// Field case A36: tokens increase across a restart, if the capabilities guarantee that. The new client has seen no
/// token, so the service itself must preserve the order.
async fn tokens_rise_over_a_restart(t: &Trial) {
    let one = t.contender();
    let mut before = None;
    for _ in 0..3 {
        let mut holder = one.sibling();
        before = Some(holder.acquires().await.token);
        holder.releases().await;
    }
    t.restart_service().await;
    let after = Some(t.contender().acquires().await.token);
    let is_guaranteed = t.capabilities().restart >= Restart::Tokens;
    ensure!(before < after || !is_guaranteed, "tokens did not increase across a restart: {before:?}, then {after:?}");
}
