//! The backend mishandles a call that is retried or delayed.
use std::collections::HashSet;
use std::time::Duration;

use lock_core::{Attempt, Backend, Claim, Contention, Extension, OwnerId, Release, Result, async_trait};
use tokio::time::sleep;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    ContendsWithItsOwnGrant: "4_idempotence::asking_again_finds_the_own_grant",
    ChangesOwnerWhenInDoubt: "4_idempotence::a_lost_answer_is_found_by_asking_again",
    KnowsOnlyAcknowledgedGrants: "4_idempotence::an_ask_given_up_at_any_point_can_be_repeated",
    ShortensOnARetry: "4_idempotence::an_ask_for_less_shortens_nothing",
    ShortensOnAnExtension: "4_idempotence::an_extension_by_less_shortens_nothing",
    ReturnsTheRequestedTtlOnAnExtension: "4_idempotence::an_extension_by_less_shortens_nothing",
    ReportsAConcurrentExtensionAsLost: "4_idempotence::extensions_at_once_lose_nothing",
    ReleaseAlwaysReturnsReleased: "4_idempotence::a_second_release_does_nothing",
    AddsAQueueEntryOnEachRetry: "4_idempotence::asking_again_keeps_one_place_in_the_queue",
    RecreatesByExtending: "5_no_resurrection::an_extension_after_the_end_is_lost",
    TakesOverByExtending: "5_no_resurrection::an_extension_after_a_successor_came_is_lost_and_leaves_it_alone",
    IgnoresTheOwnerOnAnExtension: "5_no_resurrection::an_extension_of_a_claim_that_was_never_granted_is_lost",
    AcquiresAfterTheRelease: "5_no_resurrection::an_ask_given_up_at_any_point_does_not_land_after_the_release",
    LeavesNoTombstone: "5_no_resurrection::an_ask_over_an_old_connection_does_not_land_after_the_release",
}

/// Returns whether the claim already holds the lock.
async fn holds(remote: &Remote, claim: &Claim) -> Result<bool> {
    let holder = remote.inspect(&claim.name).await?;
    Ok(holder.is_some_and(|holder| holder.owner == claim.owner.to_string()))
}

/// Returns the claim as if all of its calls had received a response.
fn without_doubt(claim: &Claim) -> Claim {
    let mut claim = claim.clone();
    claim.unsure = false;
    claim
}

/// It creates the record if there is none, and does not check the owner of an existing one.
#[derive(Clone, Default)]
struct ContendsWithItsOwnGrant;

#[async_trait]
impl Flaw for ContendsWithItsOwnGrant {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if holds(remote, claim).await? {
            return Ok(Attempt::Contended(Contention::new()));
        }
        remote.try_acquire(claim).await
    }
}

/// After a call without a response, it retries as a new owner.
#[derive(Clone, Default)]
struct ChangesOwnerWhenInDoubt;

#[async_trait]
impl Flaw for ChangesOwnerWhenInDoubt {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if claim.unsure && holds(remote, claim).await? {
            return Ok(Attempt::Contended(Contention::new()));
        }
        remote.try_acquire(claim).await
    }
}

/// Each instance keeps a list of its grants, and adds to it only when the response arrives.
#[derive(Clone, Default)]
struct KnowsOnlyAcknowledgedGrants {
    acknowledged: SharedState<HashSet<OwnerId>>,
}

#[async_trait]
impl Flaw for KnowsOnlyAcknowledgedGrants {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let is_known = self.acknowledged.lock().contains(&claim.owner);
        if !is_known && holds(remote, claim).await? {
            return Ok(Attempt::Contended(Contention::new()));
        }
        let attempt = remote.try_acquire(claim).await?;
        self.acknowledged.lock().insert(claim.owner);
        Ok(attempt)
    }
}

/// An acquire that finds the claim's own grant overwrites the expiry, even with an earlier one.
#[derive(Clone, Default)]
struct ShortensOnARetry;

#[async_trait]
impl Flaw for ShortensOnARetry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if holds(remote, claim).await? {
            remote.release(&without_doubt(claim)).await?;
        }
        remote.try_acquire(claim).await
    }
}

/// An extension overwrites the expiry, even with an earlier one.
#[derive(Clone, Default)]
struct ShortensOnAnExtension;

#[async_trait]
impl Flaw for ShortensOnAnExtension {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        if remote.release(&without_doubt(claim)).await? == Release::NotHeld {
            return Ok(Extension::Lost);
        }
        remote.try_acquire(claim).await?;
        Ok(Extension::extended(claim.ttl))
    }
}

/// The service keeps the later expiry, but the backend returns the requested TTL.
#[derive(Clone, Default)]
struct ReturnsTheRequestedTtlOnAnExtension;

#[async_trait]
impl Flaw for ReturnsTheRequestedTtlOnAnExtension {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        Ok(match remote.extend(claim).await? {
            Extension::Extended { .. } => Extension::extended(claim.ttl),
            Extension::Lost => Extension::Lost,
        })
    }
}

/// It does not check how many records it has deleted.
#[derive(Clone, Default)]
struct ReleaseAlwaysReturnsReleased;

#[async_trait]
impl Flaw for ReleaseAlwaysReturnsReleased {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.release(claim).await?;
        Ok(Release::Released)
    }
}

/// Each retry of a waiter creates another queue entry.
#[derive(Clone, Default)]
struct AddsAQueueEntryOnEachRetry;

#[async_trait]
impl Flaw for AddsAQueueEntryOnEachRetry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) && claim.may_queue {
            let mut duplicate = claim.clone();
            duplicate.owner = OwnerId::random();
            remote.try_acquire(&duplicate).await?;
        }
        Ok(attempt)
    }
}

/// An extension writes the record, even if it no longer exists.
#[derive(Clone, Default)]
struct RecreatesByExtending;

#[async_trait]
impl Flaw for RecreatesByExtending {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        Ok(match remote.try_acquire(claim).await? {
            Attempt::Granted(grant) => Extension::extended(grant.ttl),
            Attempt::Contended(_) => Extension::Lost,
        })
    }
}

/// An extension overwrites the record without checking the owner.
#[derive(Clone, Default)]
struct TakesOverByExtending;

#[async_trait]
impl Flaw for TakesOverByExtending {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let extension = remote.extend(claim).await?;
        if extension != Extension::Lost || remote.inspect(&claim.name).await?.is_none() {
            return Ok(extension);
        }
        remote.force_release(&claim.name, None).await?;
        RecreatesByExtending.extend(remote, claim).await
    }
}

/// An extension updates the expiry without checking the owner.
#[derive(Clone, Default)]
struct IgnoresTheOwnerOnAnExtension;

#[async_trait]
impl Flaw for IgnoresTheOwnerOnAnExtension {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let is_held = remote.inspect(&claim.name).await?.is_some();
        let extension = remote.extend(claim).await?;
        Ok(if is_held && extension == Extension::Lost { Extension::extended(claim.ttl) } else { extension })
    }
}

/// Requests wait in a send queue, and the release of an in-doubt claim leaves no tombstone to reject them.
#[derive(Clone, Default)]
struct AcquiresAfterTheRelease;

#[async_trait]
impl Flaw for AcquiresAfterTheRelease {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let remote = remote.clone();
        let claim = claim.clone();
        let delayed = tokio::spawn(async move {
            sleep(Duration::from_millis(20)).await;
            remote.try_acquire(&claim).await
        });
        delayed.await.expect("the memory backend does not panic")
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.release(&without_doubt(claim)).await
    }
}

/// It relies on the order of requests within a connection, since there is usually only one connection.
#[derive(Clone, Default)]
struct LeavesNoTombstone;

#[async_trait]
impl Flaw for LeavesNoTombstone {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.release(&without_doubt(claim)).await
    }
}

/// It extends with a compare-and-swap, and assumes that any conflict means that another client has the lock.
#[derive(Clone, Default)]
struct ReportsAConcurrentExtensionAsLost {
    version: SharedState<u64>,
}

#[async_trait]
impl Flaw for ReportsAConcurrentExtensionAsLost {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let version = *self.version.lock();
        remote.inspect(&claim.name).await?;
        if *self.version.lock() != version {
            return Ok(Extension::Lost);
        }
        *self.version.lock() += 1;
        remote.extend(claim).await
    }
}
