//! A client whose service gives no answer: no call hangs, silence is not taken for an answer, and a lease ends in time.
use std::time::Duration;

use lock_core::{ErrorKind, LeaseState, Lock, LockGuard, LossReason};
use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::suite::service::Network;
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::{GuardChecks, LockChecks};

cases! { "client_outage":
    no_call_hangs_or_takes_silence_for_an_answer needs Link,
    a_client_made_in_an_outage_works_after_it needs Link,
    closing_in_an_outage_takes_no_longer_than_allowed needs Link,
    an_outage_shorter_than_the_lease_loses_nothing needs Link,
    an_outage_longer_than_the_lease_is_a_loss_in_time needs Link,
    a_connection_that_fell_silent_is_replaced needs Link,
    a_slow_answer_shortens_the_lease needs Link,
    an_answer_slower_than_the_lease_is_no_grant needs Link,
}

/// Every way in which a network can bring no answer.
const OUTAGES: [Network; 3] = [Network::RepliesLost, Network::Silent, Network::Refused];

/// Field case A19. A lock that somebody else holds makes no difference: nobody can know that now.
async fn no_call_hangs_or_takes_silence_for_an_answer(t: &Trial) {
    let lock_of = |client: &lock_core::LockClient, end: &str| {
        client.lock(t.name_with(end).as_str()).ttl(t.long_ttl()).wait(t.wait_limit())
    };
    let elsewhere = t.client();
    for network in OUTAGES {
        let (client, link) = t.client_over_link();
        let lock = |end: &str| lock_of(&client, &format!("/{network:?}/{end}"));
        let held = lock_of(&elsewhere, &format!("/{network:?}/held")).acquires().await;
        let [extended, released, dropped] =
            [lock("extended").acquires().await, lock("released").acquires().await, lock("dropped").acquires().await];
        link.set(network);
        let (try_it, wait, wait_for_held) = (lock("tried"), lock("waited").wait(t.ttl()), lock("held").wait(t.ttl()));
        let (try_held, inspected) = (lock("held"), lock("inspected"));
        tokio::join!(
            is_unavailable(t, t.op_timeout(), "try_acquire", try_it.try_acquire()),
            is_unavailable(t, t.op_timeout(), "try_acquire of a held lock", try_held.try_acquire()),
            is_unavailable(t, t.ttl(), "acquire", wait.acquire()),
            is_unavailable(t, t.ttl(), "acquire of a held lock", wait_for_held.acquire()),
            is_unavailable(t, t.op_timeout(), "inspect", inspected.inspect()),
            is_unavailable(t, t.op_timeout(), "extend", extended.extend(extended.ttl())),
            is_unavailable(t, t.op_timeout(), "release", released.release()),
            async { drop(dropped) },
        );
        ensure!(extended.is_held(), "a failed extension made the holder lose the lock: {extended:?}");
        ensure!(!released.is_held(), "{released:?} is still held after a failed release");
        link.set(Network::Healthy);
        t.retry_while_unavailable(|| extended.extend(extended.ttl())).await;
        for end in ["tried", "waited", "released", "dropped"] {
            lock(end).acquires_and_releases().await;
        }
        lock("held").is_refused().await;
        held.releases().await;
        lock("held").acquires_and_releases().await;
    }
}

async fn is_unavailable<T: std::fmt::Debug>(
    t: &Trial,
    within: Duration,
    what: &str,
    call: impl Future<Output = lock_core::Result<T>>,
) {
    let ended = t.returns_within(within, what, call).await;
    match ended {
        Err(error) if error.kind() == ErrorKind::Unavailable => {}
        Err(error) => {
            bail!("expected Unavailable from {what} during an outage, got error {:?}: {error}", error.kind())
        }
        Ok(answer) => bail!("expected Unavailable from {what} during an outage, got {answer:?}"),
    }
}

/// Field case A19: the service is down when the application starts.
async fn a_client_made_in_an_outage_works_after_it(t: &Trial) {
    for network in OUTAGES {
        let (client, link) = t.client_over_link();
        link.set(network);
        let lock = t.lock_of(&client);
        is_unavailable(t, t.op_timeout(), "the first call", lock.try_acquire()).await;
        link.set(Network::Healthy);
        lock.acquires_and_releases().await;
    }
}

/// Field case A19. What could not be given back is named, and is given back when the service is there again.
async fn closing_in_an_outage_takes_no_longer_than_allowed(t: &Trial) {
    for network in OUTAGES {
        let (client, link) = t.client_over_link();
        let guard = t.lock_of(&client).acquires().await;
        link.set(network);
        let left = t.returns_within(t.ttl(), "close", client.close(t.ttl())).await;
        ensure!(left == [guard.name().clone()], "expected close to report {guard:?} as unreleased, got {left:?}");
        ensure!(guard.state() == LeaseState::Lost, "after close the state is {:?}", guard.state());
        link.set(Network::Healthy);
        let left = client.close(t.wait_limit()).await;
        ensure!(left.is_empty(), "the service recovered, but close failed to release {left:?}");
        t.lock().acquires_and_releases().await;
    }
}

/// Field case A4: one failed extension is no loss, and the next tries come sooner than the next third of the ttl.
async fn an_outage_shorter_than_the_lease_loses_nothing(t: &Trial) {
    tokio::join!(
        outlasts(t, Network::RepliesLost, 0.4),
        outlasts(t, Network::Silent, 0.4),
        // By then two tries at thirds of the ttl have failed, and a third one would come too late.
        outlasts(t, Network::Refused, 0.3),
    );
}

/// Holds a lock through an outage that ends when only this share of its ttl is left, and goes on holding it.
async fn outlasts(t: &Trial, network: Network, share: f64) {
    let (client, link) = t.client_over_link();
    let (guard, rival) = rivals(t, &client, network, t.double_ttl()).await;
    let ttl = guard.ttl();
    let least = ttl.mul_f64(share);
    link.set(network);
    while guard.state() != LeaseState::AtRisk || guard.remaining() > least {
        guard.still_holds();
        sleep(ttl / 100).await;
    }
    link.set(Network::Healthy);
    let left = guard.remaining();
    while guard.state() != LeaseState::Held {
        if guard.remaining() < ttl / 10 {
            guard.still_holds();
            too_slow(format_args!(
                "the outage ended with {left:?} of {ttl:?} left, but the lease has not been extended"
            ));
        }
        sleep(ttl / 100).await;
    }
    let token = guard.token();
    for _ in 0..6 {
        sleep(ttl / 5).await;
        guard.excludes(&rival).await;
    }
    ensure!(guard.token() == token, "an outage changed token {token} to {}", guard.token());
    t.retry_while_unavailable(|| guard.release()).await;
    rival.acquires_and_releases().await;
}

/// A guard of the client whose network will be hurt, and the same lock for somebody else.
async fn rivals(t: &Trial, client: &lock_core::LockClient, network: Network, ttl: Duration) -> (LockGuard, Lock) {
    let name = t.name_with(format_args!("/{network:?}"));
    let guard = client.lock(name.as_str()).ttl(ttl).wait(t.wait_limit()).acquires().await;
    (guard, t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit()))
}

/// Field cases A4 and A6: the holder gives up no later than somebody else can get in, and never comes back.
async fn an_outage_longer_than_the_lease_is_a_loss_in_time(t: &Trial) {
    tokio::join!(
        is_lost_in_time(t, Network::RepliesLost),
        is_lost_in_time(t, Network::Silent),
        is_lost_in_time(t, Network::Refused),
    );
}

async fn is_lost_in_time(t: &Trial, network: Network) {
    let (client, link) = t.client_over_link();
    let (guard, rival) = rivals(t, &client, network, t.steady_ttl()).await;
    let loser = tokio::spawn({
        let (lost, clock) = (guard.lost(), t.clock().clone());
        async move { (lost.await, clock.now()) }
    });
    link.set(network);
    let successor = rival.acquires().await;
    ensure!(!guard.is_held(), "{network:?}: two concurrent holders: {guard:?} and {successor:?}");
    let told = cancel_after_polls(1, guard.lost()).await;
    ensure!(told == Some(LossReason::Expired), "{network:?}: the lease expired, but the loss reason is {told:?}");
    for (_, told) in t.wait_for(t.join_all([loser]), "the loss notification").await {
        let early = guard.lease().deadline().since(told);
        ensure!(early.is_zero(), "{network:?}: the loss was reported {early:?} before the deadline");
    }
    t.returns_within(t.op_timeout(), "extend", guard.extend_reports_lost()).await;
    t.returns_within(t.op_timeout(), "release", guard.release_reports_not_held()).await;
    link.set(Network::Healthy);
    // What was on its way arrives now, and the client is connected again.
    sleep(t.steady_ttl()).await;
    ensure!(guard.state() == LeaseState::Lost, "{network:?}: a lost lock changed state to {:?}", guard.state());
    ensure!(successor.is_held(), "{network:?}: the successor also lost the lock: {successor:?}");
    successor.releases().await;
    client.lock(guard.name().as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
}

/// Field case A6: a router forgot the connection, and the service answers over new ones.
async fn a_connection_that_fell_silent_is_replaced(t: &Trial) {
    if t.version() >= 2 {
        t.check_link_implements_forgotten().await;
    }
    let (client, link) = t.client_over_link();
    let ttl = (t.double_ttl() * 2).min(t.capabilities().ttl_max);
    let (guard, rival) = rivals(t, &client, Network::Forgotten, ttl).await;
    link.set(Network::Forgotten);
    let lease = guard.lease();
    // The first one may have been on its way back.
    for _ in 0..2 {
        lease.deadline_moved(lease.deadline()).await;
    }
    ensure!(guard.is_held(), "the client lost its lock (TTL {ttl:?}) although new connections work: {guard:?}");
    guard.excludes(&rival).await;
    let another = client.lock(t.name_with("/another").as_str()).ttl(t.long_ttl()).wait(t.wait_limit());
    another.acquires_and_releases().await;
    guard.releases().await;
    rival.acquires_and_releases().await;
    link.set(Network::Healthy);
}

/// Field case A22. The ttl counts from before the request was sent, so a slow answer has used some of it up.
async fn a_slow_answer_shortens_the_lease(t: &Trial) {
    let (client, link) = t.client_over_link();
    let lock = t.lock_of(&client).ttl(t.double_ttl()).auto_extend(false);
    lock.acquires_and_releases().await;
    // When the waits are longer for a slow machine, the network stays as it is: a backend may have limits of its own.
    let late = (t.op_timeout() / 6).min(Duration::from_millis(250));
    link.set(Network::Slow(late));
    let guard = lock.acquires().await;
    let (left, granted) = (guard.remaining(), guard.ttl());
    let most = granted - granted / 500 - late;
    ensure!(left <= most, "a grant of {granted:?} was delayed by {late:?}, but still has {left:?} left");
    guard.extends_to(granted).await;
    let (left, granted) = (guard.remaining(), guard.ttl());
    let most = granted - granted / 500 - late;
    ensure!(left <= most, "an extension to {granted:?} was delayed by {late:?}, but still has {left:?} left");
    link.set(Network::Healthy);
}

/// Field case A22: a grant that is over when its answer comes does not count, and nothing is left of it.
async fn an_answer_slower_than_the_lease_is_no_grant(t: &Trial) {
    let (client, link) = t.client_over_link();
    let lock = t.lock_of(&client).ttl(t.ttl()).auto_extend(false);
    lock.acquires_and_releases().await;
    let late = t.ttl() * 2;
    link.set(Network::Slow(late));
    match lock.try_acquire().await {
        Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Lost) => {}
        // The service may grant more than it was asked for.
        Ok(Some(guard)) if guard.ttl() > late => {}
        other => {
            bail!("expected Unavailable or Lost for a TTL of {:?} and a delay of {late:?}, got {other:?}", t.ttl())
        }
    }
    link.set(Network::Healthy);
    t.lock().acquires_and_releases().await;
}
