//! During an outage, no call hangs, a missing response is never treated as a result, and a lease expires on time.
use std::pin::pin;
use std::time::Duration;

use lock_core::{ErrorKind, LeaseState, Lock, LockGuard, LossReason};
use tokio::time::{Instant, sleep, timeout};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::{bail, ensure, too_slow};
use crate::suite::network::Network;
use crate::trial::cancellation::cancel_after_polls;
use crate::trial::client_checks::{GuardChecks, LockChecks, loss_reason};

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

/// Every network fault under which no response arrives.
const OUTAGES: [Network; 3] = [Network::RepliesLost, Network::Silent, Network::Refused];

/// Field case A19: during an outage, each call fails with `Unavailable` within its timeout. That includes an attempt on
/// a held lock, because the client cannot know that the lock is held.
async fn no_call_hangs_or_takes_silence_for_an_answer(t: &Trial) {
    let lock_of = |client: &lock_core::LockClient, suffix: &str| {
        client.lock(t.name_with(suffix).as_str()).ttl(t.long_ttl()).wait(t.wait_limit())
    };
    let other_client = t.client();
    for network in OUTAGES {
        let (client, link) = t.client_over_link();
        let lock = |suffix: &str| lock_of(&client, &format!("/{network:?}/{suffix}"));
        let held = lock_of(&other_client, &format!("/{network:?}/held")).acquires().await;
        let extended = lock("extended").acquires().await;
        let released = lock("released").acquires().await;
        let dropped = lock("dropped").acquires().await;
        link.set(network);
        let try_free = lock("tried");
        let wait = lock("waited").wait(t.ttl());
        let wait_for_held = lock("held").wait(t.ttl());
        let try_held = lock("held");
        let inspected = lock("inspected");
        tokio::join!(
            is_unavailable(t, t.op_timeout(), "try_acquire", try_free.try_acquire()),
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
        for suffix in ["tried", "waited", "released", "dropped"] {
            lock(suffix).acquires_and_releases().await;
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
    let result = t.returns_within(within, what, call).await;
    match result {
        Err(error) if error.kind() == ErrorKind::Unavailable => {}
        Err(error) => {
            bail!("expected Unavailable from {what} during an outage, got error {:?}: {error}", error.kind())
        }
        Ok(value) => bail!("expected Unavailable from {what} during an outage, got {value:?}"),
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

/// Field case A19: `close` returns the names of the locks that it could not release. The client releases those locks
/// once the service recovers.
async fn closing_in_an_outage_takes_no_longer_than_allowed(t: &Trial) {
    for network in OUTAGES {
        let (client, link) = t.client_over_link();
        let guard = t.lock_of(&client).acquires().await;
        link.set(network);
        let unreleased = t.returns_within(t.ttl(), "close", client.close(t.ttl())).await;
        ensure!(
            unreleased == [guard.name().clone()],
            "expected close to report {guard:?} as unreleased, got {unreleased:?}"
        );
        ensure!(guard.state() == LeaseState::Lost, "after close the state is {:?}", guard.state());
        link.set(Network::Healthy);
        let unreleased = client.close(t.wait_limit()).await;
        ensure!(unreleased.is_empty(), "the service recovered, but close failed to release {unreleased:?}");
        t.lock().acquires_and_releases().await;
    }
}

/// Field case A4: a failed extension does not lose the lock. The client extends after each third of the TTL, but it
/// retries a failed extension sooner than that.
async fn an_outage_shorter_than_the_lease_loses_nothing(t: &Trial) {
    let ttl = ttl_that_fits_a_reconnect(t).await;
    tokio::join!(
        survives_outage(t, ttl, Network::RepliesLost, 0.4),
        survives_outage(t, ttl, Network::Silent, 0.4),
        // When 30 % of the TTL remains, the extensions at one third and two thirds of the TTL have failed. A client
        // that waited for another third would be too late.
        survives_outage(t, ttl, Network::Refused, 0.3),
    );
}

/// Returns a TTL of which a tenth is enough to connect. After the outage, a holder has a fifth for its backoff, its
/// reconnect and its extension, and a distant service can need more than that of the usual TTL.
async fn ttl_that_fits_a_reconnect(t: &Trial) -> Duration {
    let start = Instant::now();
    t.connect(&t.client(), t.double_ttl()).await;
    let needed = Duration::from_secs((start.elapsed() * 10).as_secs());
    needed.min(t.wait_limit()).min(t.capabilities().ttl_max).max(t.double_ttl())
}

/// Holds a lock during and after an outage, which ends when only `fraction` of the TTL remains.
async fn survives_outage(t: &Trial, ttl: Duration, network: Network, fraction: f64) {
    let (client, link) = t.client_over_link();
    let (guard, rival) = guard_and_rival(t, &client, network, ttl).await;
    let ttl = guard.ttl();
    let threshold = ttl.mul_f64(fraction);
    link.set(network);
    while guard.state() != LeaseState::AtRisk || guard.remaining() > threshold {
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

/// Acquires a lock with `client`, whose network will fail. Returns the guard, and a rival: a handle to the same lock on
/// another client.
async fn guard_and_rival(
    t: &Trial,
    client: &lock_core::LockClient,
    network: Network,
    ttl: Duration,
) -> (LockGuard, Lock) {
    let name = t.name_with(format_args!("/{network:?}"));
    let guard = client.lock(name.as_str()).ttl(ttl).wait(t.wait_limit()).acquires().await;
    (guard, t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit()))
}

/// Field cases A4 and A6: the holder's lease expires before another client can acquire the lock, and stays lost.
async fn an_outage_longer_than_the_lease_is_a_loss_in_time(t: &Trial) {
    tokio::join!(
        is_lost_in_time(t, Network::RepliesLost),
        is_lost_in_time(t, Network::Silent),
        is_lost_in_time(t, Network::Refused),
    );
}

async fn is_lost_in_time(t: &Trial, network: Network) {
    let (client, link) = t.client_over_link();
    let (guard, rival) = guard_and_rival(t, &client, network, t.steady_ttl()).await;
    let notification = tokio::spawn({
        let lost = guard.lost();
        let clock = t.clock().clone();
        async move { (lost.await, clock.now()) }
    });
    link.set(network);
    let successor = rival.acquires().await;
    ensure!(!guard.is_held(), "{network:?}: two concurrent holders: {guard:?} and {successor:?}");
    let reason = cancel_after_polls(1, guard.lost()).await;
    ensure!(reason == Some(LossReason::Expired), "{network:?}: the lease expired, but the loss reason is {reason:?}");
    let (_, notified_at) = t.wait_for(t.join_all([notification]), "the loss notification").await.remove(0);
    let early = guard.lease().deadline().since(notified_at);
    ensure!(early.is_zero(), "{network:?}: the loss was reported {early:?} before the deadline");
    t.returns_within(t.op_timeout(), "extend", guard.extend_reports_lost()).await;
    t.returns_within(t.op_timeout(), "release", guard.release_reports_not_held()).await;
    link.set(Network::Healthy);
    // Wait for the requests in flight to arrive, and for the client to reconnect.
    sleep(t.steady_ttl()).await;
    ensure!(guard.state() == LeaseState::Lost, "{network:?}: a lost lock changed state to {:?}", guard.state());
    ensure!(successor.is_held(), "{network:?}: the successor also lost the lock: {successor:?}");
    successor.releases().await;
    client.lock(guard.name().as_str()).ttl(t.long_ttl()).wait(t.wait_limit()).acquires_and_releases().await;
}

/// Field case A6: a router drops the packets of the existing connection, while new connections work.
async fn a_connection_that_fell_silent_is_replaced(t: &Trial) {
    if t.version() >= 2 {
        t.check_link_implements_forgotten().await;
    }
    let (client, link) = t.client_over_link();
    let ttl = (t.double_ttl() * 2).min(t.capabilities().ttl_max);
    let (guard, rival) = guard_and_rival(t, &client, Network::Forgotten, ttl).await;
    let control = t.lock().acquires().await;
    link.set(Network::Forgotten);
    let lease = guard.lease();
    let extended = async {
        // Wait for two extensions, since the response to the first may already have been in flight.
        for _ in 0..2 {
            lease.deadline_moved(lease.deadline()).await;
        }
    };
    let slowest = slowest_extension_during(t, &control, extended).await;
    if loss_reason(&lease) == Some(LossReason::Expired) && slowest > t.op_timeout() / 2 {
        too_slow(format_args!("a lease expired, but even an extension over a healthy network took {slowest:?}"));
    }
    ensure!(guard.is_held(), "the client lost its lock (TTL {ttl:?}) although new connections work: {guard:?}");
    guard.excludes(&rival).await;
    let another = client.lock(t.name_with("/another").as_str()).ttl(t.long_ttl()).wait(t.wait_limit());
    another.acquires_and_releases().await;
    guard.releases().await;
    rival.acquires_and_releases().await;
    link.set(Network::Healthy);
}

/// Keeps extending `guard` until `event` completes, and returns the duration of the slowest extension.
async fn slowest_extension_during(t: &Trial, guard: &LockGuard, event: impl Future<Output = ()>) -> Duration {
    let mut event = pin!(event);
    let mut slowest = Duration::ZERO;
    loop {
        let sent = t.clock().now();
        t.retry_while_unavailable(|| guard.extend(guard.ttl())).await;
        slowest = slowest.max(t.clock().now().since(sent));
        if timeout(t.op_timeout() / 2, &mut event).await.is_ok() {
            return slowest;
        }
    }
}

/// Field case A22: the TTL is measured from before the request was sent, so a slow response consumes part of it.
async fn a_slow_answer_shortens_the_lease(t: &Trial) {
    let (client, link) = t.client_over_link();
    let lock = t.lock_of(&client).ttl(t.double_ttl()).auto_extend(false);
    lock.acquires_and_releases().await;
    // Cap the delay, so that it does not grow when the suite scales up its times for a slow machine. A longer delay
    // could exceed a backend's own timeouts.
    let delay = (t.op_timeout() / 6).min(Duration::from_millis(250));
    link.set(Network::Slow(delay));
    let guard = lock.acquires().await;
    let left = guard.remaining();
    let granted = guard.ttl();
    // The client also subtracts 0.2 % of the TTL for clock drift.
    let max_left = granted - granted / 500 - delay;
    ensure!(left <= max_left, "a grant of {granted:?} was delayed by {delay:?}, but still has {left:?} left");
    guard.extends_to(granted).await;
    let left = guard.remaining();
    let granted = guard.ttl();
    let max_left = granted - granted / 500 - delay;
    ensure!(left <= max_left, "an extension to {granted:?} was delayed by {delay:?}, but still has {left:?} left");
    link.set(Network::Healthy);
}

/// Field case A22: a grant that has expired when its response arrives is discarded, and leaves no state behind.
async fn an_answer_slower_than_the_lease_is_no_grant(t: &Trial) {
    let (client, link) = t.client_over_link();
    t.connect(&client, t.ttl()).await;
    let lock = t.lock_of(&client).ttl(t.ttl()).auto_extend(false);
    lock.acquires_and_releases().await;
    let delay = t.ttl() * 2;
    link.set(Network::Slow(delay));
    match lock.try_acquire().await {
        Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Lost) => {}
        // The service may grant a longer TTL than requested.
        Ok(Some(guard)) if guard.ttl() > delay => {}
        other => {
            bail!("expected Unavailable or Lost for a TTL of {:?} and a delay of {delay:?}, got {other:?}", t.ttl())
        }
    }
    link.set(Network::Healthy);
    t.lock().acquires_and_releases().await;
}
