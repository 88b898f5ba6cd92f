//! Candidates replace a leader, and observers report the leader without taking part.
use std::future::pending;
use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Election, Leader, Lease, LockGuard, Observer, Result};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{Evidence, bail, ensure, fail, fail_with_error};
use crate::suite::network::Network;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks, ensure_held};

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
    /// The lease of each term.
    terms: UnboundedReceiver<Arc<Lease>>,
    campaign: JoinHandle<Result<Option<()>>>,
}

impl Candidate {
    fn start(t: &Trial, ttl: Duration) -> Self {
        let election = t.client().election(t.name().as_str()).ttl(ttl);
        let (sender, terms) = mpsc::unbounded_channel();
        let campaign = tokio::spawn(election.campaign(move |lease| {
            let _ = sender.send(lease);
            pending()
        }));
        Self { election, terms, campaign }
    }

    async fn is_elected(&mut self, t: &Trial) -> Arc<Lease> {
        match t.wait_for(self.terms.recv(), "a candidate to be elected").await {
            Some(lease) => lease,
            None => bail!("a campaign has ended with {:?}", (&mut self.campaign).await),
        }
    }
}

async fn next(t: &Trial, observer: &mut Observer) -> Leader {
    let item = t.wait_for(observer.next(), "an item from an observer").await;
    item.unwrap_or_else(|| bail!("the stream of an observer has ended"))
}

/// Checks the observer's next item. With `Some((guard, label))`, it must be the holder of that guard, with that label.
/// With `None`, it must be a vacancy. The item may lack the token or the label, since a service need not store them.
#[track_caller]
fn reports(t: &Trial, observer: &mut Observer, expected: Option<(&LockGuard, &str)>) -> impl Future<Output = ()> {
    let at = Location::caller();
    async move {
        match (next(t, observer).await, expected) {
            (Leader::Nobody, None) => {}
            (Leader::Is(holder), Some((guard, label)))
                if holder.token.is_none_or(|token| token == guard.token())
                    && holder.label.as_deref().is_none_or(|shown| shown == label) => {}
            (Leader::Unknown(error), _) => {
                fail_with_error(error.kind(), at, format!("expected the leader {expected:?}, got error {error}"))
            }
            (other, _) => fail(at, Evidence::Answer, format!("expected the leader {expected:?}, got {other:?}")),
        }
    }
}

async fn an_observer_starts_with_the_current_state(t: &Trial) {
    reports(t, &mut t.lock().observe(), None).await;
    let leader = t.lock().label("leader").acquires().await;
    reports(t, &mut t.lock().observe(), Some((&leader, "leader"))).await;
}

async fn an_observer_follows_the_leader_and_ignores_waiters(t: &Trial) {
    let leader = t.lock().label("first").acquires().await;
    let waiting = tokio::spawn(t.lock().label("second").acquire());
    sleep(t.ttl() / 2).await;
    let mut observer = t.lock().observe();
    reports(t, &mut observer, Some((&leader, "first"))).await;
    leader.releases().await;
    let successor = t.join_all([waiting]).await.remove(0).succeeds();
    reports(t, &mut observer, Some((&successor, "second"))).await;
    successor.releases().await;
    reports(t, &mut observer, None).await;
}

async fn an_observer_blocks_no_client(t: &Trial) {
    let lock = t.lock();
    let mut guard = lock.acquires().await;
    let mut observer = t.lock().observe();
    next(t, &mut observer).await;
    tokio::spawn(async move { while observer.next().await.is_some() {} });
    for _ in 0..3 {
        sleep(t.ttl() / 10).await;
        t.lock().is_refused().await;
        guard.releases().await;
        sleep(t.ttl() / 10).await;
        let tried = lock.try_acquire().await.succeeds();
        guard = tried.unwrap_or_else(|| bail!("a free lock was refused while it was observed"));
    }
}

async fn an_outage_is_unknown_and_not_a_vacancy(t: &Trial) {
    let leader = t.lock().label("leader").acquires().await;
    let (client, link) = t.client_over_link();
    let mut observer = t.lock_of(&client).observe();
    reports(t, &mut observer, Some((&leader, "leader"))).await;
    link.set(Network::Refused);
    let seen = next(t, &mut observer).await;
    ensure!(matches!(seen, Leader::Unknown(_)), "an observer reported {seen:?} during an outage");
    link.set(Network::Healthy);
    reports(t, &mut observer, Some((&leader, "leader"))).await;
}

async fn a_leader_that_resigns_is_replaced(t: &Trial) {
    let mut leader = Candidate::start(t, t.long_ttl());
    let term = leader.is_elected(t).await.token();
    let mut successor = Candidate::start(t, t.long_ttl());
    sleep(t.ttl() / 2).await;
    ensure!(!successor.election.is_leader(), "two candidates lead");
    leader.election.resign();
    let result = t.wait_for(t.join_all([leader.campaign]), "a campaign to end").await.remove(0).succeeds();
    ensure!(result.is_none() && !leader.election.is_leader(), "a candidate leads after it has resigned");
    let next_term = successor.is_elected(t).await.token();
    ensure!(next_term > term, "term {next_term} is not higher than the previous term {term}");
}

async fn a_leader_campaigns_again_after_a_loss(t: &Trial) {
    let mut leader = Candidate::start(t, t.double_ttl());
    leader.is_elected(t).await;
    t.evict_holder().await;
    let term = leader.is_elected(t).await;
    let tried = t.lock().try_acquire().await.succeeds();
    ensure_held(&term);
    ensure!(leader.election.is_leader() || !term.is_held(), "a candidate that holds the lock does not lead");
    ensure!(tried.is_none(), "a lock was granted while a candidate leads: {tried:?}");
}
