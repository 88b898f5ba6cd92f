//! If the outcome of a call is unknown, the client resolves that doubt and leaves no orphaned claim.
use lock_core::ErrorKind;
use tokio::time::{sleep, timeout};

use crate::Trial;
use crate::suite::case::cases;
use crate::suite::failure::ensure;
use crate::suite::network::Network;
use crate::trial::client_checks::{GuardChecks, LockChecks, ResultChecks};

cases! { "client_in_doubt":
    an_acquire_whose_answer_was_lost_finds_its_own_lock needs Link,
    an_acquire_that_ends_without_an_answer_leaves_nothing needs Link,
    a_release_whose_answer_was_lost_can_be_repeated needs Link,
    a_release_in_an_outage_happens_after_it needs Link,
    a_release_ends_even_what_an_extension_under_way_would_keep needs Link,
    a_wait_that_ends_in_an_outage_leaves_no_place needs Link,
    a_waiter_that_was_cut_off_gets_the_lock needs Link,
}

/// Field case A2: the response to a grant was lost, and the retry must not mistake that grant for another client's.
async fn an_acquire_whose_answer_was_lost_finds_its_own_lock(t: &Trial) {
    let (client, link) = t.client_over_link();
    let lock = t.lock_of(&client);
    lock.acquires_and_releases().await;
    link.set(Network::RepliesLost);
    let acquiring = tokio::spawn(async move { lock.acquires().await });
    // This wait may time out: if the client had no open connection, the request was not sent and the lock stays free.
    let _ = timeout(t.op_timeout() / 2, t.wait_until_held()).await;
    link.set(Network::Healthy);
    let guard = t.join_all([acquiring]).await.remove(0);
    t.lock().is_refused().await;
    ensure!(guard.is_held(), "a lock that was just granted is not held: {guard:?}");
    guard.releases().await;
    t.lock().acquires_and_releases().await;
}

/// Field cases A1 and A2: after an acquire fails, the client releases its claim, even if the request reaches the
/// service late. That release does not affect other clients.
async fn an_acquire_that_ends_without_an_answer_leaves_nothing(t: &Trial) {
    tokio::join!(
        ensure_failed_acquire_is_released(t, Network::RepliesLost, Ending::Timeout),
        ensure_failed_acquire_is_released(t, Network::RepliesLost, Ending::Dropped),
        ensure_failed_acquire_is_released(t, Network::Silent, Ending::Timeout),
        ensure_failed_acquire_is_released(t, Network::Silent, Ending::Dropped),
    );
}

/// How an acquire without a response ends.
#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Timeout,
    Dropped,
}

async fn ensure_failed_acquire_is_released(t: &Trial, network: Network, ending: Ending) {
    let is_dropped = ending == Ending::Dropped;
    let (client, link) = t.client_over_link();
    let name = t.name_with(format_args!("/{network:?}/{is_dropped}"));
    let lock = client.lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit());
    let next = t.client().lock(name.as_str()).ttl(t.long_ttl()).wait(t.wait_limit());
    lock.acquires_and_releases().await;
    link.set(network);
    if is_dropped {
        let result = timeout(t.op_timeout() / 2, lock.acquire()).await;
        ensure!(result.is_err(), "{network:?}: acquire should still be pending, but returned {result:?}");
    } else {
        lock.wait(t.op_timeout() / 2).acquire().await.fails_with(ErrorKind::Unavailable);
    }
    link.set(Network::Healthy);
    let successor = next.acquires().await;
    // Wait for the requests in flight to arrive.
    sleep(t.ttl()).await;
    successor.releases().await;
    next.acquires_and_releases().await;
}

/// Field case A9: the release succeeded but its response was lost. A retry confirms that the lock is released.
async fn a_release_whose_answer_was_lost_can_be_repeated(t: &Trial) {
    let (client, link) = t.client_over_link();
    let guard = t.lock_of(&client).acquires().await;
    link.set(Network::RepliesLost);
    guard.release().await.fails_with(ErrorKind::Unavailable);
    ensure!(!guard.is_held(), "{guard:?} is still held after a release whose response was lost");
    link.set(Network::Healthy);
    t.retry_while_unavailable(|| guard.release()).await;
    let next = t.lock();
    let successor = t.returns_within(t.ttl(), "acquire of a released lock", next.acquires()).await;
    guard.release_reports_not_held().await;
    successor.releases().await;
}

/// Field case A9: the client retries a failed release by itself. The TTL is too long to expire during the case, so only
/// such a retry can free the lock.
async fn a_release_in_an_outage_happens_after_it(t: &Trial) {
    for network in [Network::Silent, Network::Refused] {
        for is_dropped in [false, true] {
            let (client, link) = t.client_over_link();
            let guard = t.lock_of(&client).acquires().await;
            link.set(network);
            if is_dropped {
                drop(guard);
                sleep(t.ttl()).await;
            } else {
                guard.release().await.fails_with(ErrorKind::Unavailable);
            }
            link.set(Network::Healthy);
            t.lock().acquires_and_releases().await;
        }
    }
}

/// Field case A3: an extension in flight may arrive before the release, after it, or when the lock has a new holder.
async fn a_release_ends_even_what_an_extension_under_way_would_keep(t: &Trial) {
    for network in [Network::Slow(t.op_timeout() / 6), Network::RepliesLost, Network::Silent] {
        let (client, link) = t.client_over_link();
        let guard = t.lock_of(&client).acquires().await;
        link.set(network);
        let releasing = async {
            sleep(t.op_timeout() / 20).await;
            guard.release().await
        };
        // Whether these calls get a response depends on the network fault.
        let _ = tokio::join!(guard.extend(guard.ttl()), releasing);
        ensure!(!guard.is_held(), "{network:?}: {guard:?} is held after its release");
        link.set(Network::Healthy);
        let successor = t.lock().acquires().await;
        sleep(t.ttl()).await;
        successor.releases().await;
        t.lock().acquires_and_releases().await;
    }
}

/// Field case A29: a wait and a single attempt both end during an outage. Their queue entries are removed afterwards.
async fn a_wait_that_ends_in_an_outage_leaves_no_place(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.client_over_link();
        let holder = t.lock().acquires().await;
        let lock = t.lock_of(&client);
        let waiter = lock.clone().wait(t.ttl());
        let waiting = tokio::spawn(async move { waiter.acquire().await });
        lock.is_refused().await;
        link.set(network);
        lock.try_acquire().await.fails_with(ErrorKind::Unavailable);
        let result = t.wait_for(t.join_all([waiting]), "the pending acquire to return").await.remove(0);
        let kind = result.as_ref().err().map(lock_core::Error::kind);
        let is_expected = matches!(kind, Some(ErrorKind::Timeout | ErrorKind::Unavailable));
        ensure!(is_expected, "{network:?}: expected Timeout or Unavailable from acquire, got {result:?}");
        link.set(Network::Healthy);
        holder.releases().await;
        t.lock().acquires_and_releases().await;
        lock.acquires_and_releases().await;
    }
}

/// Field cases A16 and A32: the lock is released while the waiter is partitioned, so the waiter is never notified of
/// the release. It must still acquire the lock.
async fn a_waiter_that_was_cut_off_gets_the_lock(t: &Trial) {
    for network in [Network::RepliesLost, Network::Silent, Network::Refused] {
        let (client, link) = t.client_over_link();
        let holder = t.lock().acquires().await;
        let lock = t.lock_of(&client);
        let waiter = lock.clone();
        let waiting = tokio::spawn(async move { waiter.acquires().await });
        lock.is_refused().await;
        link.set(network);
        holder.releases().await;
        sleep(t.ttl()).await;
        link.set(Network::Healthy);
        for guard in t.join_all([waiting]).await {
            t.retry_while_unavailable(|| guard.release()).await;
        }
        // Both this client and another one can acquire the lock afterwards.
        lock.acquires_and_releases().await;
        t.lock().acquires_and_releases().await;
    }
}
