//! Rule 10, accurate errors: a known outcome is a result, and an unknown outcome or an unsupported call is an error.
use lock_core::{Backend, ErrorKind};
use tokio::time::{sleep, timeout};

use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::network::Network;
use crate::{Contender, Trial};

cases! { "10_honest_errors":
    contention_is_an_answer,
    what_is_gone_is_an_answer,
    what_the_backend_cannot_do_is_unsupported,
    a_call_without_an_answer_is_neither_yes_nor_no needs Link,
    a_call_that_is_said_to_have_done_nothing_did_nothing needs Link,
    a_listing_without_an_answer_is_not_empty needs Link List,
    taking_a_lock_away_without_an_answer_is_neither_yes_nor_no needs Link ForceRelease,
    an_answer_belongs_to_its_own_call,
    an_answer_belongs_to_its_own_call_even_if_it_is_late needs Link,
}

/// Field case A19, with a healthy service: 50 refused attempts return `Contended`, and none returns an error.
async fn contention_is_an_answer(t: &Trial) {
    let (mut holder, other) = (t.contender(), t.contender());
    holder.acquires().await;
    let rivals = (0..50).map(|_| {
        let mut rival = other.sibling();
        tokio::spawn(async move { rival.is_refused().await })
    });
    t.join_all(rivals).await;
}

/// Field case A7: a missing grant results in `Lost` or `NotHeld`, not in an error.
async fn what_is_gone_is_an_answer(t: &Trial) {
    let mut contender = t.contender();
    let seen = t.holder().await;
    ensure!(seen.is_none(), "a lock that was never acquired has a holder: {seen:?}");
    contender.extend_reports_lost().await;
    contender.release_reports_not_held().await;
    contender.acquires().await;
    contender.releases().await;
    contender.extend_reports_lost().await;
    contender.release_reports_not_held().await;
}

/// Applications rely on the capabilities. A call must therefore fail with `Unsupported` if and only if the capabilities
/// declare it unsupported.
async fn what_the_backend_cannot_do_is_unsupported(t: &Trial) {
    let backend = t.open();
    let capabilities = t.capabilities();
    let calls = [
        ("force_release", capabilities.can_force_release, backend.force_release(t.name(), None).await.err()),
        ("list", capabilities.can_list, backend.list(t.name().as_str(), None).await.err()),
    ];
    for (call, is_declared, error) in calls {
        match error {
            None => ensure!(is_declared, "{call} succeeded, but the capabilities declare it unsupported"),
            Some(error) => {
                let unsupported = error.kind() == ErrorKind::Unsupported;
                ensure!(
                    unsupported && !is_declared,
                    "{call} (declared as supported: {is_declared}) failed with {} error: {error}",
                    error.kind()
                );
            }
        }
    }
}

/// Field cases A2 and A19: a call without a response must not report success, contention or loss.
async fn a_call_without_an_answer_is_neither_yes_nor_no(t: &Trial) {
    for (number, network) in [Network::RepliesLost, Network::Silent, Network::Refused].into_iter().enumerate() {
        let (client, link) = t.contender_over_link();
        // Each round uses new names, since a lock stays held after a failed release.
        let mut holder = client.sibling_for(&t.name_with(format_args!("/held {number}")));
        let mut acquirer = client.sibling_for(&t.name_with(format_args!("/free {number}")));
        holder.acquires().await;
        link.set(network);
        acquirer.acquire_gets_no_response().await;
        holder.extend_gets_no_response().await;
        holder.release_gets_no_response().await;
        link.set(Network::Healthy);
    }
}

/// Field case A2: an error may report that its call had no effect only if that is true, because the core skips the
/// cleanup after such an error.
async fn a_call_that_is_said_to_have_done_nothing_did_nothing(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        client.sibling_for(&t.name_with(format_args!("/{network:?}/before"))).acquires().await;
        let name = t.name_with(format_args!("/{network:?}"));
        let mut acquirer = client.sibling_for(&name);
        link.set(network);
        let acquiring = tokio::spawn(async move { acquirer.tries_allowing_errors().await });
        sleep(t.ttl() / 3).await;
        link.set(Network::Healthy);
        let result =
            t.wait_for(t.join_all([acquiring]), "the call to return after the network recovered").await.remove(0);
        if result.is_err_and(|error| error.had_no_effect()) {
            // Wait for the requests in flight to arrive.
            sleep(t.ttl()).await;
            t.contender_for(&name).acquires().await;
        }
    }
}

/// A listing without a response fails or stays pending. It must not return an empty page.
async fn a_listing_without_an_answer_is_not_empty(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        client.sibling_for(&t.name_with(format_args!("/{network:?}"))).acquires().await;
        link.set(network);
        let listed = timeout(t.ttl(), client.backend().list(t.name().as_str(), None)).await;
        let has_succeeded = listed.as_ref().is_ok_and(Result::is_ok);
        ensure!(
            !has_succeeded,
            "list should not succeed during a network fault ({network:?}), but returned {listed:?}"
        );
        link.set(Network::Healthy);
    }
}

/// A force-release without a response returns neither `Released` nor `NotHeld`.
async fn taking_a_lock_away_without_an_answer_is_neither_yes_nor_no(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        let mut holder = client.sibling_for(&t.name_with(format_args!("/{network:?}")));
        holder.acquires().await;
        link.set(network);
        let result = timeout(t.ttl(), client.backend().force_release(holder.name(), None)).await;
        let has_succeeded = result.as_ref().is_ok_and(Result::is_ok);
        ensure!(
            !has_succeeded,
            "force_release should not succeed during a network fault ({network:?}), but returned {result:?}"
        );
        link.set(Network::Healthy);
    }
}

/// Field case A18: calls share connections, and a later call must not receive the response to a cancelled one.
async fn an_answer_belongs_to_its_own_call(t: &Trial) {
    ensure_responses_match_calls(t, t.contender(), 100).await;
}

/// Field case A18: a call is cancelled after its request was sent, while the response is still in flight.
async fn an_answer_belongs_to_its_own_call_even_if_it_is_late(t: &Trial) {
    let (client, link) = t.contender_over_link();
    link.set(Network::Slow(t.ttl() / 60));
    ensure_responses_match_calls(t, client, 30).await;
    link.set(Network::Healthy);
}

/// Cancels an acquire in each round, and checks the results of the calls that follow. A call that received the response
/// to another call would report a held lock as granted, or a lost one as extended.
async fn ensure_responses_match_calls(t: &Trial, client: Contender, rounds: usize) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut released = client.sibling_for(&t.name_with("/gone"));
    released.acquires().await;
    released.releases().await;
    for round in 0..rounds {
        let free = t.name_with(format_args!("/{round}"));
        let mut cancelled = client.sibling_for(&free);
        cancelled.cancels_acquire_after(1 + round % 10).await;
        client.sibling().is_refused().await;
        released.extend_reports_lost().await;
        cancelled.releases_if_held().await;
        holder.extends().await;
    }
}
