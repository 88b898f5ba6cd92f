//! A call affects another owner's claim, or a release leaves state behind.
use std::collections::HashMap;

use lock_core::{Attempt, Backend, Claim, Extension, FencingToken, LockName, OwnerId, Release, Result, async_trait};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    IgnoresTheOwnerOnRelease: "6_own_only::a_late_release_leaves_the_successor_alone",
    ClosesTheSessionOnARelease: "6_own_only::a_release_leaves_the_clients_other_locks_alone",
    ReleasesNonAtomically: "6_own_only::a_slow_release_leaves_the_successor_alone",
    ExtendsNonAtomically: "6_own_only::a_slow_extension_leaves_the_successor_alone",
    ClosesTheSessionOnALoss: "6_own_only::a_claim_that_ran_out_leaves_the_clients_other_locks_alone",
    KeepsTheQueueEntryOnARelease: "6_own_only::leaving_the_queue_leaves_the_holder_alone",
    DeletesTheQueueOnARelease: "6_own_only::leaving_the_queue_leaves_the_other_waiters_alone",
    ForceReleasesNothing: "6_own_only::a_lock_that_is_taken_away_is_gone_for_its_holder",
    DeletesTheQueueOnAForceRelease: "6_own_only::a_lock_that_is_taken_away_leaves_the_waiters_their_places",
    IgnoresTheTokenOnAForceRelease: "6_own_only::only_the_holder_with_the_given_token_loses_the_lock",
    ForceReleaseAlwaysReturnsReleased: "6_own_only::taking_away_what_nobody_holds_does_nothing",
    TrustsItsCachedGrants: "6_own_only::what_the_service_forgot_can_be_had_and_its_holder_harms_nobody",
}

/// It deletes the record without checking the owner.
#[derive(Clone, Default)]
struct IgnoresTheOwnerOnRelease;

#[async_trait]
impl Flaw for IgnoresTheOwnerOnRelease {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        match remote.release(claim).await? {
            Release::NotHeld => remote.force_release(&claim.name, None).await,
            released => Ok(released),
        }
    }
}

/// The claims that one instance was granted.
#[derive(Clone, Default)]
struct Granted {
    claims: SharedState<HashMap<OwnerId, Claim>>,
}

impl Granted {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            self.claims.lock().insert(claim.owner, claim.clone());
        }
        Ok(attempt)
    }
}

/// All locks of a client share one session, and a release closes it.
#[derive(Clone, Default)]
struct ClosesTheSessionOnARelease {
    granted: Granted,
}

#[async_trait]
impl Flaw for ClosesTheSessionOnARelease {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.granted.try_acquire(remote, claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let released = remote.release(claim).await?;
        let all = std::mem::take(&mut *self.granted.claims.lock());
        for claim in all.values() {
            remote.release(claim).await?;
        }
        Ok(released)
    }
}

/// It checks the record's owner, and deletes the record in a separate request.
#[derive(Clone, Default)]
struct ReleasesNonAtomically;

#[async_trait]
impl Flaw for ReleasesNonAtomically {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let holder = remote.inspect(&claim.name).await?;
        if holder.is_some_and(|holder| holder.owner == claim.owner.to_string()) {
            remote.force_release(&claim.name, None).await?;
            remote.release(claim).await?;
            return Ok(Release::Released);
        }
        remote.release(claim).await
    }
}

/// It checks the record's owner, and updates the expiry in a separate request.
#[derive(Clone, Default)]
struct ExtendsNonAtomically {
    holders: SharedState<HashMap<LockName, Claim>>,
}

#[async_trait]
impl Flaw for ExtendsNonAtomically {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Granted(_)) {
            self.holders.lock().insert(claim.name.clone(), claim.clone());
        }
        Ok(attempt)
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let holder = remote.inspect(&claim.name).await?;
        if holder.is_none_or(|holder| holder.owner != claim.owner.to_string()) {
            return Ok(Extension::Lost);
        }
        let mut current_holder = self.holders.lock().get(&claim.name).unwrap_or(claim).clone();
        current_holder.ttl = claim.ttl;
        remote.extend(&current_holder).await
    }
}

/// All locks of a client share one session, which it closes when it detects the loss of one of them.
#[derive(Clone, Default)]
struct ClosesTheSessionOnALoss {
    granted: Granted,
}

#[async_trait]
impl Flaw for ClosesTheSessionOnALoss {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.granted.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let extension = remote.extend(claim).await?;
        if extension == Extension::Lost {
            let all = std::mem::take(&mut *self.granted.claims.lock());
            for claim in all.values() {
                remote.release(claim).await?;
            }
        }
        Ok(extension)
    }
}

/// A release removes a grant, but not a queue entry.
#[derive(Clone, Default)]
struct KeepsTheQueueEntryOnARelease;

#[async_trait]
impl Flaw for KeepsTheQueueEntryOnARelease {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        match remote.inspect(&claim.name).await? {
            Some(holder) if holder.owner == claim.owner.to_string() => remote.release(claim).await,
            _ => Ok(Release::NotHeld),
        }
    }
}

/// The waiters in the queue.
#[derive(Clone, Default)]
struct Waiting {
    claims: SharedState<Vec<Claim>>,
}

impl Waiting {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        let waits = claim.may_queue && matches!(attempt, Attempt::Contended(_));
        let mut waiting = self.claims.lock();
        waiting.retain(|waiter| waiter.owner != claim.owner);
        if waits {
            waiting.push(claim.clone());
        }
        Ok(attempt)
    }

    /// Deletes the lock's queue.
    async fn delete_queue(&self, remote: &Remote, name: &LockName) -> Result<()> {
        let removed: Vec<_> = self.claims.lock().extract_if(.., |waiter| waiter.name == *name).collect();
        for mut waiter in removed {
            waiter.unsure = false;
            remote.release(&waiter).await?;
        }
        Ok(())
    }
}

/// The queue is one record, which any waiter deletes when it leaves.
#[derive(Clone, Default)]
struct DeletesTheQueueOnARelease {
    waiting: Waiting,
}

#[async_trait]
impl Flaw for DeletesTheQueueOnARelease {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.waiting.try_acquire(remote, claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let waits = self.waiting.claims.lock().iter().any(|waiter| waiter.owner == claim.owner);
        if waits {
            self.waiting.delete_queue(remote, &claim.name).await?;
        }
        remote.release(claim).await
    }
}

/// A force-release deletes everything that the service stores for the name.
#[derive(Clone, Default)]
struct DeletesTheQueueOnAForceRelease {
    waiting: Waiting,
}

#[async_trait]
impl Flaw for DeletesTheQueueOnAForceRelease {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.waiting.try_acquire(remote, claim).await
    }

    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let released = remote.force_release(name, only).await?;
        self.waiting.delete_queue(remote, name).await?;
        Ok(released)
    }
}

/// It does not check how many records it has deleted.
#[derive(Clone, Default)]
struct ForceReleaseAlwaysReturnsReleased;

#[async_trait]
impl Flaw for ForceReleaseAlwaysReturnsReleased {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        remote.force_release(name, only).await?;
        Ok(Release::Released)
    }
}

/// A force-release removes the lock from the listing, but the holder keeps its grant.
#[derive(Clone, Default)]
struct ForceReleasesNothing;

#[async_trait]
impl Flaw for ForceReleasesNothing {
    async fn force_release(&self, remote: &Remote, name: &LockName, _: Option<FencingToken>) -> Result<Release> {
        let is_held = remote.inspect(name).await?.is_some();
        Ok(if is_held { Release::Released } else { Release::NotHeld })
    }
}

/// It force-releases the current holder, whatever its token.
#[derive(Clone, Default)]
struct IgnoresTheTokenOnAForceRelease;

#[async_trait]
impl Flaw for IgnoresTheTokenOnAForceRelease {
    async fn force_release(&self, remote: &Remote, name: &LockName, _: Option<FencingToken>) -> Result<Release> {
        remote.force_release(name, None).await
    }
}

/// Each instance caches its grants, and trusts the cache over the service's response.
#[derive(Clone, Default)]
struct TrustsItsCachedGrants {
    granted: Granted,
}

#[async_trait]
impl Flaw for TrustsItsCachedGrants {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.granted.try_acquire(remote, claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let is_cached = self.granted.claims.lock().contains_key(&claim.owner);
        match remote.extend(claim).await? {
            Extension::Lost if is_cached => Ok(Extension::extended(claim.ttl)),
            extension => Ok(extension),
        }
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.granted.claims.lock().remove(&claim.owner);
        remote.release(claim).await
    }
}
