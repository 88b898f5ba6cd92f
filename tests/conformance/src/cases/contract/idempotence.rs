//! Every call may be repeated, and no call ever shortens a grant.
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
    extensions_at_once_lose_nothing,
    a_second_release_does_nothing,
    asking_again_keeps_one_place_in_the_queue needs Fifo,
}

async fn asking_again_finds_the_own_grant(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await;
    for _ in 0..5 {
        let again = first.acquires().await;
        ensure!(
            again.token == granted.token,
            "{first} has token {}, but a retry returned token {}",
            granted.token,
            again.token
        );
    }
    t.contender().is_refused().await;
}

/// Field case A2. The service said yes and nobody heard it: the same claim must not take its own lock for somebody else's.
async fn a_lost_answer_is_found_by_asking_again(t: &Trial) {
    let mut first = t.contender();
    first.loses_acquire_response().await;
    first.acquires().await;
    t.contender().is_refused().await;
    first.releases().await;
    t.contender().acquires().await;
}

/// Field case A2, at every await point of the call.
async fn an_ask_given_up_at_any_point_can_be_repeated(t: &Trial) {
    let (one, other) = (t.contender(), t.contender());
    for polls in 1.. {
        let name = t.name_with(polls);
        let mut first = one.sibling_for(&name);
        let through = first.cancels_acquire_after(polls).await;
        first.acquires().await;
        other.sibling_for(&name).is_refused().await;
        first.releases().await;
        other.sibling_for(&name).acquires().await;
        if through {
            return;
        }
    }
}

/// A repeated ask may overtake a longer one, or come from a holder that now wants less.
async fn an_ask_for_less_shortens_nothing(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    first = first.with_ttl(t.ttl());
    let left = first.acquires().await.ttl;
    ensure!(left > granted / 2, "a retry shortened the grant of {first} from {granted:?} to {left:?}");
    tokio::time::sleep(t.ttl() * 2).await;
    t.contender().is_refused().await;
}

/// The answer tells what the grant now has, and that is more than was asked for.
async fn an_extension_by_less_shortens_nothing(t: &Trial) {
    let mut first = t.contender();
    let granted = first.acquires().await.ttl;
    first = first.with_ttl(t.ttl());
    let left = first.extends().await;
    ensure!(left > granted / 2, "an extension shortened the grant of {first} from {granted:?} to {left:?}");
    tokio::time::sleep(t.ttl() * 2).await;
    t.contender().is_refused().await;
}

/// While one extension has no answer the core sends another.
async fn extensions_at_once_lose_nothing(t: &Trial) {
    let mut first = t.contender();
    first.acquires().await;
    let extensions = (0..10).map(|_| {
        let (backend, claim) = (first.backend(), first.claim());
        tokio::spawn(async move { backend.extend(&claim).await })
    });
    let extensions: Vec<_> = extensions.collect();
    let answers = t.wait_for(t.join_all(extensions), "ten concurrent extensions to return").await;
    // A call that got in the way of another may answer that it does not know.
    let lost = answers.iter().any(|answer| matches!(answer, Ok(Extension::Lost)));
    ensure!(!lost, "one of ten concurrent extensions by {first} returned Lost: {answers:?}");
    first.extends().await;
}

/// Field case A7: the second release is harmless and says that it did nothing, whoever holds the lock by then.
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
