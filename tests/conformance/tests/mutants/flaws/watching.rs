//! A watch misses the event that it waits for.
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use lock_core::{Backend, Claim, FencingToken, Holder, LockName, Release, Result, Watching, async_trait};
use tokio::time::{sleep, timeout};

use crate::mutant::{Flaw, mutants};
use crate::remote::Remote;

mutants! {
    SubscribesWithoutReading: "watching::a_free_lock_calls_at_once",
    ReadsWithoutSubscribing: "watching::a_release_calls_a_waiter",
    MissesAForceRelease: "watching::taking_a_lock_away_calls_a_waiter",
    ReadsBeforeSubscribing: "watching::no_release_is_missed",
    ClosesTheSharedStream: "watching::one_watch_given_up_leaves_the_others",
    WatchesOnlyTheLock: "watching::a_place_that_is_gone_calls_at_once",
    SubscribesToOneRelease: "watching::the_next_in_the_queue_is_called",
    LosesTheSubscriptionOnAReconnect: "watching::a_watch_whose_connection_broke_does_not_sleep_on",
    SubscribesWithoutReading: "watching::a_holder_without_a_grant_is_called_at_once",
    NeverNotifiesAHolder: "watching::a_holder_is_called_when_its_lock_is_taken_away",
    EndsAfterASecond: "watching::an_idle_watch_still_notifies_a_waiter",
    StallsAfterASecond: "watching::an_idle_watch_still_notifies_a_waiter",
    EndsAfterASecond: "watching::an_idle_watch_still_notifies_a_holder",
    StallsAfterASecond: "watching::an_idle_watch_still_notifies_a_holder",
    NeverWaits: "watching::an_idle_watch_still_notifies_a_waiter",
}

/// Returns whether a watch would return immediately.
async fn returns_immediately(remote: &Remote, claim: &Claim, what: Watching) -> bool {
    timeout(Duration::ZERO, remote.watch(claim, what)).await.is_ok()
}

/// It waits for an event without reading the current state, and so misses earlier changes.
#[derive(Clone, Default)]
struct SubscribesWithoutReading;

#[async_trait]
impl Flaw for SubscribesWithoutReading {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if returns_immediately(remote, claim, what).await {
            pending().await
        }
        remote.watch(claim, what).await;
    }
}

/// Its client library reconnects automatically, without restoring the subscription.
#[derive(Clone, Default)]
struct LosesTheSubscriptionOnAReconnect;

#[async_trait]
impl Flaw for LosesTheSubscriptionOnAReconnect {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        remote.watch(claim, what).await;
        if !returns_immediately(remote, claim, what).await {
            pending().await
        }
    }
}

/// It reads the state once, and does not subscribe.
#[derive(Clone, Default)]
struct ReadsWithoutSubscribing;

#[async_trait]
impl Flaw for ReadsWithoutSubscribing {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if !returns_immediately(remote, claim, what).await {
            pending().await
        }
    }
}

/// It subscribes only after the response to its read, and misses any change in between.
#[derive(Clone, Default)]
struct ReadsBeforeSubscribing;

#[async_trait]
impl Flaw for ReadsBeforeSubscribing {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if !returns_immediately(remote, claim, what).await {
            sleep(Duration::from_millis(3)).await;
            SubscribesWithoutReading.watch(remote, claim, what).await;
        }
    }
}

/// All watches of an instance share one stream, and the first one that is cancelled closes it.
#[derive(Clone, Default)]
struct ClosesTheSharedStream {
    is_closed: Arc<AtomicBool>,
}

/// A pending watch. Dropping it before it has returned closes the stream.
struct Subscription<'a> {
    close_on_drop: Option<&'a AtomicBool>,
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        if let Some(closed) = self.close_on_drop {
            closed.store(true, Ordering::Relaxed);
        }
    }
}

#[async_trait]
impl Flaw for ClosesTheSharedStream {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        let mut subscription = Subscription { close_on_drop: Some(&self.is_closed) };
        remote.watch(claim, what).await;
        if self.is_closed.load(Ordering::Relaxed) {
            pending().await
        }
        subscription.close_on_drop = None;
    }
}

/// It waits for the lock to be free, and ignores the claim's queue entry.
#[derive(Clone, Default)]
struct WatchesOnlyTheLock;

#[async_trait]
impl Flaw for WatchesOnlyTheLock {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        let mut claim = claim.clone();
        claim.may_queue = false;
        remote.watch(&claim, what).await;
    }
}

/// The service's watch fires once. The backend does not subscribe again if that release was another waiter's turn.
#[derive(Clone, Default)]
struct SubscribesToOneRelease {
    releases: Arc<AtomicU64>,
}

#[async_trait]
impl Flaw for SubscribesToOneRelease {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.releases.fetch_add(1, Ordering::Relaxed);
        remote.release(claim).await
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        let before = self.releases.load(Ordering::Relaxed);
        remote.watch(claim, what).await;
        if what == Watching::Turn && self.releases.load(Ordering::Relaxed) > before + 1 {
            pending().await
        }
    }
}

/// It declares loss notifications, but only notifies waiters.
#[derive(Clone, Default)]
struct NeverNotifiesAHolder;

#[async_trait]
impl Flaw for NeverNotifiesAHolder {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if what == Watching::Grant {
            pending().await
        }
        remote.watch(claim, what).await;
    }
}

/// A release publishes an event, but a force-release does not.
#[derive(Clone, Default)]
struct MissesAForceRelease {
    force_releases: Arc<AtomicU64>,
}

#[async_trait]
impl Flaw for MissesAForceRelease {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.force_releases.fetch_add(1, Ordering::Relaxed);
        remote.force_release(name, only).await
    }

    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        let before = self.force_releases.load(Ordering::Relaxed);
        remote.watch(claim, what).await;
        if what == Watching::Turn && self.force_releases.load(Ordering::Relaxed) != before {
            pending().await
        }
    }
}

/// The server ends each subscription with an error, so the backend only polls.
#[derive(Clone, Default)]
pub(crate) struct EndsAfterASecond;

#[async_trait]
impl Flaw for EndsAfterASecond {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        let _ = timeout(Duration::from_secs(1), remote.watch(claim, what)).await;
    }
}

/// A proxy drops each subscription that is idle.
#[derive(Clone, Default)]
struct StallsAfterASecond;

#[async_trait]
impl Flaw for StallsAfterASecond {
    async fn watch(&self, remote: &Remote, claim: &Claim, what: Watching) {
        if timeout(Duration::from_secs(1), remote.watch(claim, what)).await.is_err() {
            pending().await
        }
    }
}

/// It declares notifications, but each watch returns immediately.
#[derive(Clone, Default)]
pub(crate) struct NeverWaits;

#[async_trait]
impl Flaw for NeverWaits {
    async fn watch(&self, _: &Remote, _: &Claim, _: Watching) {}

    async fn watch_holder(&self, _: &Remote, _: &LockName, _: Option<&Holder>) {}
}
