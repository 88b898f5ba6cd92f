//! Candidates replace a leader, and observers report the leader without taking part.
use std::future::pending;
use std::time::Duration;

use lock_core::{Election, FencingToken, Leader, Observer, Result};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{ensure, refute, too_slow};
use crate::suite::service::Network;
use crate::trial::locking::{Ending, Holding, Locking};

cases! { "elections":
    an_observer_starts_with_the_current_state since 3,
    an_observer_follows_the_leader_and_ignores_waiters since 3,
    an_observer_blocks_no_client since 3,
    an_outage_is_unknown_and_not_a_vacancy since 3 needs Link,
    a_leader_that_resigns_is_replaced since 3,
    a_leader_campaigns_again_after_a_loss since 3 needs Evict,
}

/// A campaign whose work never ends.
struct Candidate {
    election: Election,
    /// The token of each term.
    terms: UnboundedReceiver<FencingToken>,
    campaign: JoinHandle<Result<Option<()>>>,
}

impl Candidate {
    fn start(t: &Trial, ttl: Duration) -> Self {
        let election = t.client().election(t.name().as_str()).ttl(ttl);
        let (sender, terms) = mpsc::unbounded_channel();
        let campaign = tokio::spawn(election.campaign(move |lease| {
            let _ = sender.send(lease.token());
            pending()
        }));
        Self { election, terms, campaign }
    }

    async fn is_elected(&mut self, t: &Trial) -> FencingToken {
        match t.soon(self.terms.recv(), "a candidate to be elected").await {
            Some(token) => token,
            None => refute!("a campaign has ended with {:?}", (&mut self.campaign).await),
        }
    }
}

async fn next(t: &Trial, observer: &mut Observer) -> Leader {
    let item = t.soon(observer.next(), "an item from an observer").await;
    item.unwrap_or_else(|| refute!("the stream of an observer has ended"))
}

/// Returns the label of the next leader, or `None` for a vacancy.
async fn next_label(t: &Trial, observer: &mut Observer) -> Option<String> {
    match next(t, observer).await {
        Leader::Is(holder) => Some(holder.label.unwrap_or_default()),
        Leader::Nobody => None,
        other => too_slow(format_args!("an observer reported {other:?}")),
    }
}

async fn an_observer_starts_with_the_current_state(t: &Trial) {
    let first = next_label(t, &mut t.lock().observe()).await;
    ensure!(first.is_none(), "an observer of a free lock started with the leader {first:?}");
    let guard = t.lock().acquires().await;
    match next(t, &mut t.lock().observe()).await {
        Leader::Is(holder) if holder.owner == guard.owner().to_string() && holder.token == Some(guard.token()) => {}
        Leader::Unknown(error) => too_slow(error),
        other => refute!("an observer of {guard:?} started with {other:?}"),
    }
}

async fn an_observer_follows_the_leader_and_ignores_waiters(t: &Trial) {
    let leader = t.lock().label("first").acquires().await;
    let waiting = tokio::spawn(t.lock().label("second").acquire());
    sleep(t.ttl() / 2).await;
    let mut observer = t.lock().observe();
    let seen = next_label(t, &mut observer).await;
    ensure!(seen.as_deref() == Some("first"), "an observer reported {seen:?} while \"first\" leads");

    leader.releases().await;
    let successor = t.all([waiting]).await.remove(0).succeeds();
    let seen = next_label(t, &mut observer).await;
    ensure!(seen.as_deref() == Some("second"), "an observer reported {seen:?} while \"second\" leads");

    successor.releases().await;
    let seen = next_label(t, &mut observer).await;
    ensure!(seen.is_none(), "an observer reported {seen:?} after the last leader had released the lock");
}

async fn an_observer_blocks_no_client(t: &Trial) {
    let lock = t.lock();
    let mut guard = lock.acquires().await;
    let mut observer = t.lock().observe();
    next_label(t, &mut observer).await;
    tokio::spawn(async move { while observer.next().await.is_some() {} });
    for _ in 0..3 {
        sleep(t.ttl() / 10).await;
        t.lock().is_refused().await;
        guard.releases().await;
        sleep(t.ttl() / 10).await;
        let tried = lock.try_acquire().await.succeeds();
        guard = tried.unwrap_or_else(|| refute!("a free lock was refused while it was observed"));
    }
}

async fn an_outage_is_unknown_and_not_a_vacancy(t: &Trial) {
    let _leader = t.lock().label("leader").acquires().await;
    let (client, link) = t.client_over_link();
    let mut observer = t.lock_of(&client).observe();
    next_label(t, &mut observer).await;
    link.set(Network::Refused);
    let seen = next(t, &mut observer).await;
    ensure!(matches!(seen, Leader::Unknown(_)), "an observer reported {seen:?} during an outage");
    link.set(Network::Healthy);
    let seen = next_label(t, &mut observer).await;
    ensure!(seen.as_deref() == Some("leader"), "an observer reported {seen:?} after an outage");
}

async fn a_leader_that_resigns_is_replaced(t: &Trial) {
    let mut leader = Candidate::start(t, t.long_ttl());
    let term = leader.is_elected(t).await;
    let mut successor = Candidate::start(t, t.long_ttl());
    sleep(t.ttl() / 2).await;
    ensure!(!successor.election.is_leader(), "two candidates lead");
    leader.election.resign();
    let result = t.soon(t.all([leader.campaign]), "a campaign to end").await.remove(0).succeeds();
    ensure!(result.is_none() && !leader.election.is_leader(), "a candidate leads after it has resigned");
    let next_term = successor.is_elected(t).await;
    ensure!(next_term > term, "term {next_term} is not higher than the previous term {term}");
}

async fn a_leader_campaigns_again_after_a_loss(t: &Trial) {
    let mut leader = Candidate::start(t, t.double_ttl());
    leader.is_elected(t).await;
    t.service_forgets_the_holder().await;
    leader.is_elected(t).await;
    let tried = t.lock().try_acquire().await.succeeds();
    if !leader.terms.is_empty() || !leader.election.is_leader() {
        too_slow("the second term has ended too");
    }
    ensure!(tried.is_none(), "a lock was granted while a candidate leads: {tried:?}");
}
