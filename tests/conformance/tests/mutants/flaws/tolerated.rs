//! Flaws that hide behind a result that suite version 8 tolerates, or behind one of its retries.
use std::collections::HashMap;
use std::mem::replace;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Claim, Error, ErrorKind, Extension, Holder, LockName, Page, Release, Result, async_trait,
};
use tokio::time::{Instant, sleep, sleep_until};

use crate::mutant::{Flaw, Mutant, SharedState, mutants, with_flaw_and_connect_time};
use crate::remote::Remote;

mutants! {
    ReportsAConflictAsLost: "stress::the_history_of_a_crowd_is_sound",
    ReportsAConflictAsNotHeld: "stress::the_history_of_a_crowd_is_sound",
    ReportsAConflictAsUnavailable: "stress::the_history_of_a_crowd_is_sound",
    RejectsAnExtensionAfterAConflict: "stress::the_history_of_a_crowd_is_sound",
    FailsEverySecondRaise: "watermarks::all_watermarks_are_listed",
    CannotReadABusyLock: "stress::the_history_of_a_crowd_is_sound",
    ReportsAnOutageAsDenied: "10_honest_errors::a_listing_without_an_answer_is_not_empty",
}

/// Unlike the others, it is caught by a response that is missing.
pub(crate) const RECONNECTS_SLOWLY: Mutant = Mutant {
    flaw: "ReconnectsSlowly",
    case: "client_outage::an_outage_shorter_than_the_lease_loses_nothing",
    start: with_flaw_and_connect_time::<ReconnectsSlowly>,
};

/// Only strict mode catches it.
pub(crate) const FAILS_AFTER_A_CANCELLATION: Mutant = Mutant {
    flaw: "FailsAfterACancellation",
    case: "4_idempotence::an_ask_given_up_at_any_point_can_be_repeated",
    start: with_flaw_and_connect_time::<FailsAfterACancellation>,
};

/// The version of each lock's record, which changes when a waiter joins its queue.
#[derive(Clone, Default)]
struct Versions(SharedState<HashMap<LockName, u64>>);

impl Versions {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) && claim.may_queue {
            *self.0.lock().entry(claim.name.clone()).or_default() += 1;
        }
        Ok(attempt)
    }

    /// Returns whether the record changes between a read and the write that follows it.
    async fn has_conflict(&self, name: &LockName) -> bool {
        let version = self.0.lock().get(name).copied();
        sleep(Duration::from_millis(2)).await;
        self.0.lock().get(name).copied() != version
    }
}

#[derive(Clone, Default)]
struct ReportsAConflictAsLost(Versions);

#[async_trait]
impl Flaw for ReportsAConflictAsLost {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let has_conflict = self.0.has_conflict(&claim.name).await;
        let extension = remote.extend(claim).await?;
        Ok(if has_conflict { Extension::Lost } else { extension })
    }
}

#[derive(Clone, Default)]
struct ReportsAConflictAsNotHeld(Versions);

#[async_trait]
impl Flaw for ReportsAConflictAsNotHeld {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(remote, claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let has_conflict = self.0.has_conflict(&claim.name).await;
        let release = remote.release(claim).await?;
        if has_conflict {
            // After this backoff, the result looks like that of a resent request.
            sleep(Duration::from_millis(100)).await;
            return Ok(Release::NotHeld);
        }
        Ok(release)
    }
}

/// It does not retry its write.
#[derive(Clone, Default)]
struct ReportsAConflictAsUnavailable(Versions);

#[async_trait]
impl Flaw for ReportsAConflictAsUnavailable {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if !claim.may_queue && self.0.has_conflict(&claim.name).await {
            return Err(Error::new(ErrorKind::Unavailable, "conflict").without_effect());
        }
        self.0.try_acquire(remote, claim).await
    }
}

#[derive(Clone, Default)]
struct RejectsAnExtensionAfterAConflict(Versions);

#[async_trait]
impl Flaw for RejectsAnExtensionAfterAConflict {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        if self.0.has_conflict(&claim.name).await {
            return Err(Error::new(ErrorKind::InvalidConfig, "conflict"));
        }
        remote.extend(claim).await
    }
}

#[derive(Clone, Default)]
struct FailsEverySecondRaise {
    has_failed: SharedState<bool>,
}

#[async_trait]
impl Flaw for FailsEverySecondRaise {
    async fn raise_watermark(&self, remote: &Remote, name: &LockName, to: u64) -> Result<u64> {
        let has_failed = replace(&mut *self.has_failed.lock(), true);
        if !has_failed {
            return Err(Error::new(ErrorKind::Unavailable, "conflict"));
        }
        *self.has_failed.lock() = false;
        remote.raise_watermark(name, to).await
    }
}

/// Its reads fail under contention, which hides the state of the service from the stress cases.
#[derive(Clone, Default)]
struct CannotReadABusyLock(Versions);

#[async_trait]
impl Flaw for CannotReadABusyLock {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.0.try_acquire(remote, claim).await
    }

    async fn holders(&self, remote: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        if self.0.has_conflict(name).await {
            return Err(Error::new(ErrorKind::Unavailable, "conflict"));
        }
        remote.holders(name).await
    }
}

/// A caller would not retry the error.
#[derive(Clone, Default)]
struct ReportsAnOutageAsDenied;

#[async_trait]
impl Flaw for ReportsAnOutageAsDenied {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        remote.list(prefix, after).await.map_err(|error| Error::new(ErrorKind::Denied, error.to_string()))
    }
}

/// After a failed extension, the next ones wait for a fixed backoff.
#[derive(Clone, Default)]
struct ReconnectsSlowly {
    reconnects_at: SharedState<Option<Instant>>,
}

#[async_trait]
impl Flaw for ReconnectsSlowly {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let reconnects_at = *self.reconnects_at.lock();
        if let Some(time) = reconnects_at {
            sleep_until(time).await;
        }
        let result = remote.extend(claim).await;
        if result.is_err() {
            *self.reconnects_at.lock() = Some(Instant::now() + Duration::from_secs(4));
        }
        result
    }
}

/// A cancelled acquire breaks the connection, and only the next one detects that.
#[derive(Clone, Default)]
struct FailsAfterACancellation {
    is_unfinished: SharedState<bool>,
}

#[async_trait]
impl Flaw for FailsAfterACancellation {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let is_broken = replace(&mut *self.is_unfinished.lock(), true);
        let result = if is_broken {
            Err(Error::new(ErrorKind::Unavailable, "connection reset"))
        } else {
            remote.try_acquire(claim).await
        };
        *self.is_unfinished.lock() = false;
        result
    }
}
