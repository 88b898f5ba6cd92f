//! Rule 4, idempotence: every call is safe to retry, and no call shortens a grant.
use lock_core::{Backend, Extension};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;

cases! { "4_idempotence":
    asking_again_finds_the_own_grant,
    a_lost_answer_is_found_by_asking_again,
    an_ask_given_up_at_any_point_can_be_repeated,
    an_ask_for_less_shortens_nothing needs TtlChange,
    an_extension_by_less_shortens_nothing needs TtlChange,
    an_extension_by_another_client_shortens_nothing since 9 needs Detach,
    extensions_at_once_lose_nothing,
    a_second_release_does_nothing,
    asking_again_keeps_one_place_in_the_queue needs Fifo,
}

/// A retry recognizes the claim's own grant, and returns the same token.
async fn asking_again_finds_the_own_grant(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await;
    for _ in 0..5 {
        let retried = first.acquires().await.token;
        ensure!(retried == granted.token, "{first} has token {}, but a retry returned token {retried}", granted.token);
    }
    t.contender().is_refused().await;
}

/// Field case A2: the response to a grant was lost. The retry must not mistake the claim's grant for another client's.
async fn a_lost_answer_is_found_by_asking_again(t: &Trial) {
    let mut first = t.contender();
    first.loses_acquire_response().await;
    first.acquires().await;
    t.contender().is_refused().await;
    first.releases().await;
    t.contender().acquires().await;
}

/// Field case A2: an acquire can be retried after it was cancelled at any await point.
async fn an_ask_given_up_at_any_point_can_be_repeated(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for polls in 1.. {
        let name = t.name_with(polls);
        let mut first = one.sibling_for(&name);
        let has_completed = first.cancels_acquire_after(polls).await;
        first.acquires().await;
        other.sibling_for(&name).is_refused().await;
        first.releases().await;
        other.sibling_for(&name).acquires().await;
        if has_completed {
            return;
        }
    }
}

/// A retry with a shorter TTL does not shorten the grant. Such a retry can arrive if requests are reordered, or if a
/// holder lowers its TTL.
async fn an_ask_for_less_shortens_nothing(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    first = first.with_ttl(t.ttl());
    let remaining = first.acquires().await.ttl;
    ensure!(remaining > granted / 2, "a retry shortened the grant of {first} from {granted:?} to {remaining:?}");
    tokio::time::sleep(t.ttl() * 2).await;
    t.contender().is_refused().await;
}

/// If a grant has more time left than an extension requests, the grant keeps that time, and the extension returns it.
async fn an_extension_by_less_shortens_nothing(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    first = first.with_ttl(t.ttl());
    let remaining = first.extends().await;
    ensure!(remaining > granted / 2, "an extension shortened the grant of {first} from {granted:?} to {remaining:?}");
    tokio::time::sleep(t.ttl() * 2).await;
    t.contender().is_refused().await;
}

/// The same holds for a client that knows only the grant's owner and token, and not its TTL.
async fn an_extension_by_another_client_shortens_nothing(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    let remaining = first.bearer().with_ttl(t.ttl()).extends().await;
    ensure!(remaining > granted / 2, "another client shortened the grant of {first} from {granted:?} to {remaining:?}");
    tokio::time::sleep(t.ttl() * 2).await;
    t.contender().is_refused().await;
}

/// Concurrent extensions do not lose the lock. They occur in practice, because the core sends another extension while
/// an earlier one still has no response.
async fn extensions_at_once_lose_nothing(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    let extensions = (0..10).map(|_| {
        let backend = first.backend();
        let claim = first.claim();
        tokio::spawn(async move { backend.extend(&claim).await })
    });
    let extensions: Vec<_> = extensions.collect();
    let results = t.wait_for(t.join_all(extensions), "ten concurrent extensions to return").await;
    // Errors are allowed, because a call that conflicts with another may fail with an unknown outcome. `Lost` is not
    // allowed.
    let lost = results.iter().any(|result| matches!(result, Ok(Extension::Lost)));
    ensure!(!lost, "one of ten concurrent extensions by {first} returned Lost: {results:?}");
    first.extends().await;
}

/// Field case A7: a second release has no effect and returns `NotHeld`, even if the lock has a new holder.
async fn a_second_release_does_nothing(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    first.releases().await;
    first.release_reports_not_held().await;
    let mut second = t.contender();
    second.acquires().await;
    first.release_reports_not_held().await;
    second.extends().await;
}

/// A waiter's retries do not create more queue entries.
async fn asking_again_keeps_one_place_in_the_queue(t: &Trial) {
    let mut holder = t.contender();
    let mut waiter = t.contender().queueing();
    holder.acquires().await;
    for _ in 0..5 {
        waiter.is_refused().await;
    }
    waiter.release_reports_not_held().await;
    holder.releases().await;
    t.contender().acquires().await;
}
