//! What is known is answered; an error says that something is not known, or can't be done.
use lock_core::{Backend, ErrorKind};
use tokio::time::{sleep, timeout};

use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::service::Network;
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

/// Field case A19, with a service that is up: 50 refused tries and no error among them.
async fn contention_is_an_answer(t: &Trial) {
    let (mut holder, other) = (t.contender(), t.contender());
    holder.acquires().await;
    let rivals = (0..50).map(|_| {
        let mut rival = other.sibling();
        tokio::spawn(async move { rival.is_refused().await })
    });
    let rivals: Vec<_> = rivals.collect();
    t.join_all(rivals).await;
}

/// Field case A7: none of this is a failure of the service.
async fn what_is_gone_is_an_answer(t: &Trial) {
    let mut nobody = t.contender();
    let seen = t.holder().await;
    ensure!(seen.is_none(), "a lock that was never acquired has a holder: {seen:?}");
    nobody.extend_reports_lost().await;
    nobody.release_reports_not_held().await;
    nobody.acquires().await;
    nobody.releases().await;
    nobody.extend_reports_lost().await;
    nobody.release_reports_not_held().await;
}

/// Programs decide by the capabilities: a call must be Unsupported exactly when they say so.
async fn what_the_backend_cannot_do_is_unsupported(t: &Trial) {
    let backend = t.open();
    let capabilities = t.capabilities();
    let calls = [
        ("force_release", capabilities.can_force_release, backend.force_release(t.name(), None).await.err()),
        ("list", capabilities.can_list, backend.list(t.name().as_str(), None).await.err()),
    ];
    for (call, promised, error) in calls {
        match error {
            None => ensure!(promised, "{call} succeeded, but the capabilities declare it unsupported"),
            Some(error) => {
                let unsupported = error.kind() == ErrorKind::Unsupported;
                ensure!(
                    unsupported && !promised,
                    "{call} (declared as supported: {promised}) failed with {} error: {error}",
                    error.kind()
                );
            }
        }
    }
}

/// Field cases A2 and A19: "I do not know" is never a yes, and never somebody else's lock.
async fn a_call_without_an_answer_is_neither_yes_nor_no(t: &Trial) {
    for (number, network) in [Network::RepliesLost, Network::Silent, Network::Refused].into_iter().enumerate() {
        let (client, link) = t.contender_over_link();
        // What could not be released stays locked.
        let mut holder = client.sibling_for(&t.name_with(format_args!("/held {number}")));
        let mut stranger = client.sibling_for(&t.name_with(format_args!("/free {number}")));
        holder.acquires().await;
        link.set(network);
        stranger.acquire_gets_no_response().await;
        holder.extend_gets_no_response().await;
        holder.release_gets_no_response().await;
        link.set(Network::Healthy);
    }
}

/// Field case A2: nobody cleans up after a call whose error denies any effect.
async fn a_call_that_is_said_to_have_done_nothing_did_nothing(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        client.sibling_for(&t.name_with(format_args!("/{network:?}/before"))).acquires().await;
        let name = t.name_with(format_args!("/{network:?}"));
        let mut asks = client.sibling_for(&name);
        link.set(network);
        let asking = tokio::spawn(async move { asks.tries_allowing_errors().await });
        sleep(t.ttl() / 3).await;
        link.set(Network::Healthy);
        for asked in t.wait_for(t.join_all([asking]), "the call to return after the network recovered").await {
            if asked.is_err_and(|error| error.had_no_effect()) {
                // What was on its way arrives now.
                sleep(t.ttl()).await;
                t.contender_for(&name).acquires().await;
            }
        }
    }
}

async fn a_listing_without_an_answer_is_not_empty(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        client.sibling_for(&t.name_with(format_args!("/{network:?}"))).acquires().await;
        link.set(network);
        let listed = timeout(t.ttl(), client.backend().list(t.name().as_str(), None)).await;
        ensure!(
            !matches!(listed, Ok(Ok(_))),
            "list should not succeed during a network fault ({network:?}), but returned {listed:?}"
        );
        link.set(Network::Healthy);
    }
}

async fn taking_a_lock_away_without_an_answer_is_neither_yes_nor_no(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.contender_over_link();
        let mut holder = client.sibling_for(&t.name_with(format_args!("/{network:?}")));
        holder.acquires().await;
        link.set(network);
        let taken = timeout(t.ttl(), client.backend().force_release(holder.name(), None)).await;
        ensure!(
            !matches!(taken, Ok(Ok(_))),
            "force_release should not succeed during a network fault ({network:?}), but returned {taken:?}"
        );
        link.set(Network::Healthy);
    }
}

/// Field case A18: calls share connections, and one that was given up leaves its answer behind.
async fn an_answer_belongs_to_its_own_call(t: &Trial) {
    answers_are_not_mixed_up(t, t.contender(), 100).await;
}

/// Field case A18: the call was sent when it is given up, and its answer is on its way.
async fn an_answer_belongs_to_its_own_call_even_if_it_is_late(t: &Trial) {
    let (client, link) = t.contender_over_link();
    link.set(Network::Slow(t.ttl() / 60));
    answers_are_not_mixed_up(t, client, 30).await;
    link.set(Network::Healthy);
}

/// If a call took the yes to another one for its own, a taken lock would be held twice, or a lost one extended.
async fn answers_are_not_mixed_up(t: &Trial, client: Contender, rounds: usize) {
    let mut holder = t.contender();
    holder.acquires().await;
    let mut gone = client.sibling_for(&t.name_with("/gone"));
    gone.acquires().await;
    gone.releases().await;
    for round in 0..rounds {
        let free = t.name_with(format_args!("/{round}"));
        let mut gives_up = client.sibling_for(&free);
        gives_up.cancels_acquire_after(1 + round % 10).await;
        client.sibling().is_refused().await;
        gone.extend_reports_lost().await;
        gives_up.releases_if_held().await;
        holder.extends().await;
    }
}
