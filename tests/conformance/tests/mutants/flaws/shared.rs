//! Flaws in the grants of readers.
use std::collections::{HashMap, HashSet};

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Extension, FencingToken, Grant, Holder, LockName, Mode, OwnerId, Page,
    Release, Result, async_trait,
};
use tokio::time::Instant;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    HidesReadersFromWriters: "shared_holding::a_reader_and_a_writer_exclude_each_other",
    TreatsReadersAsWriters: "shared_holding::concurrent_readers_are_all_granted",
    FreesTheLockWithTheFirstReader: "shared_holding::the_lock_is_held_until_the_last_reader_leaves",
    ReleasesWithoutReadingTheLock: "shared_holding::a_late_release_leaves_the_next_holder_alone",
    ExpiresAllWithTheNewestReader: "shared_holding::a_short_ttl_does_not_shorten_other_readers",
    ExtendsAllReaders: "shared_holding::a_reader_expires_while_another_is_extended",
    KeepsTheLongestTtl: "shared_holding::a_released_reader_does_not_prolong_the_lock",
    ExtendsWithoutReadingTheLock: "shared_holding::a_force_released_reader_stays_ended",
    ReusesStaleReaders: "shared_holding::a_force_released_reader_stays_ended",
    LeavesNoTombstoneForAReader: "shared_holding::a_delayed_request_does_not_land_after_the_release",
    DoesNotRecordAReadersToken: "shared_holding::tokens_increase_between_conflicting_grants",
    CountsReadersFromOne: "shared_holding::tokens_increase_between_conflicting_grants",
    ForwardsToTryAcquire: "shared_operations::shared_claims_are_unsupported_unless_declared",
    ShowsOnlyOneReader: "shared_operations::all_holders_are_shown_and_no_waiter",
    ListsEveryReader: "shared_operations::a_shared_lock_is_listed_once",
    ForceReleasesOnlyTheFirstReader: "shared_operations::force_release_ends_all_readers_and_no_waiter",
    ForceReleasesAllReadersForOneToken: "shared_operations::force_release_with_a_token_ends_one_reader",
}

fn changed(claim: &Claim, change: impl FnOnce(&mut Claim)) -> Claim {
    let mut claim = claim.clone();
    change(&mut claim);
    claim
}

async fn is_shared(remote: &Remote, name: &LockName) -> Result<bool> {
    Ok(remote.inspect(name).await?.is_some_and(|holder| holder.mode == Mode::Shared))
}

/// Changes the fencing token of a grant.
fn with_token(attempt: Attempt, change: impl FnOnce(u64) -> u64) -> Result<Attempt> {
    let Attempt::Granted(grant) = attempt else { return Ok(attempt) };
    Ok(Attempt::Granted(Grant::new(FencingToken::new(change(grant.token.as_u64()))?, grant.ttl)))
}

/// It stores readers under another key, with no placeholder in the lock's own.
#[derive(Clone, Default)]
struct HidesReadersFromWriters;

#[async_trait]
impl Flaw for HidesReadersFromWriters {
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let name = LockName::new(format!("{}/readers", claim.name))?;
        remote.try_acquire_shared(&changed(claim, |claim| claim.name = name)).await
    }
}

#[derive(Clone, Default)]
struct TreatsReadersAsWriters;

#[async_trait]
impl Flaw for TreatsReadersAsWriters {
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.try_acquire(&changed(claim, |claim| claim.mode = Mode::Exclusive)).await
    }
}

#[derive(Clone, Default)]
struct FreesTheLockWithTheFirstReader;

#[async_trait]
impl Flaw for FreesTheLockWithTheFirstReader {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let release = remote.release(claim).await?;
        if claim.mode == Mode::Shared && release == Release::Released {
            remote.force_release(&claim.name, None).await?;
        }
        Ok(release)
    }
}

/// A reader that finds no other reader deletes the lock, even a writer's.
#[derive(Clone, Default)]
struct ReleasesWithoutReadingTheLock;

#[async_trait]
impl Flaw for ReleasesWithoutReadingTheLock {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let release = remote.release(claim).await?;
        if claim.mode == Mode::Shared && !is_shared(remote, &claim.name).await? {
            remote.force_release(&claim.name, None).await?;
        }
        Ok(release)
    }
}

/// Each reader overwrites the expiry of the whole lock.
#[derive(Clone, Default)]
struct ExpiresAllWithTheNewestReader {
    expiries: SharedState<HashMap<LockName, Instant>>,
}

#[async_trait]
impl Flaw for ExpiresAllWithTheNewestReader {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let has_expired = self.expiries.lock().get(&claim.name).is_some_and(|expiry| *expiry <= Instant::now());
        if has_expired && is_shared(remote, &claim.name).await? {
            remote.force_release(&claim.name, None).await?;
        }
        if claim.mode == Mode::Shared {
            self.expiries.lock().insert(claim.name.clone(), Instant::now() + claim.ttl);
        }
        remote.try_acquire(claim).await
    }
}

/// An extension renews every reader, including dead ones.
#[derive(Clone, Default)]
struct ExtendsAllReaders {
    readers: SharedState<Vec<Claim>>,
}

#[async_trait]
impl Flaw for ExtendsAllReaders {
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.readers.lock().push(claim.clone());
        remote.try_acquire_shared(claim).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let readers = self.readers.lock().clone();
        for reader in readers.iter().filter(|reader| reader.name == claim.name) {
            remote.extend(reader).await?;
        }
        remote.extend(claim).await
    }
}

/// A release does not recompute the lock's expiry from the remaining readers.
#[derive(Clone, Default)]
struct KeepsTheLongestTtl;

#[async_trait]
impl Flaw for KeepsTheLongestTtl {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let release = remote.release(claim).await?;
        if release == Release::Released && is_shared(remote, &claim.name).await? {
            remote.try_acquire_shared(&changed(claim, |claim| claim.owner = OwnerId::random())).await?;
        }
        Ok(release)
    }
}

/// A force-release leaves the list of readers, and an extension reads only that.
#[derive(Clone, Default)]
struct ExtendsWithoutReadingTheLock {
    stale_readers: SharedState<HashSet<String>>,
}

#[async_trait]
impl Flaw for ExtendsWithoutReadingTheLock {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let readers = remote.holders(name).await?.into_iter().filter(|holder| holder.mode == Mode::Shared);
        self.stale_readers.lock().extend(readers.map(|reader| reader.owner));
        remote.force_release(name, only).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let is_listed = self.stale_readers.lock().contains(&claim.owner.to_string());
        if is_listed { Ok(Extension::extended(claim.ttl)) } else { remote.extend(claim).await }
    }
}

/// A force-release leaves the list of readers, which becomes valid again when the lock is next shared.
#[derive(Clone, Default)]
struct ReusesStaleReaders {
    inner: ExtendsWithoutReadingTheLock,
}

#[async_trait]
impl Flaw for ReusesStaleReaders {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        self.inner.force_release(remote, name, only).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        if is_shared(remote, &claim.name).await? {
            self.inner.extend(remote, claim).await
        } else {
            remote.extend(claim).await
        }
    }
}

#[derive(Clone, Default)]
struct LeavesNoTombstoneForAReader;

#[async_trait]
impl Flaw for LeavesNoTombstoneForAReader {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let mut claim = claim.clone();
        if claim.mode != Mode::Exclusive {
            claim.unsure = false;
        }
        remote.release(&claim).await
    }
}

/// The next writer gets the same token as the last reader.
#[derive(Clone, Default)]
struct DoesNotRecordAReadersToken;

#[async_trait]
impl Flaw for DoesNotRecordAReadersToken {
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        with_token(remote.try_acquire_shared(claim).await?, |token| token + 1)
    }
}

/// The tokens of readers ignore those of earlier writers.
#[derive(Clone, Default)]
struct CountsReadersFromOne;

#[async_trait]
impl Flaw for CountsReadersFromOne {
    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire_shared(claim).await?;
        let count = remote.holders(&claim.name).await?.len();
        with_token(attempt, |_| count as u64)
    }
}

/// It does not support shared locks, and grants an exclusive one instead.
#[derive(Clone, Default)]
struct ForwardsToTryAcquire;

#[async_trait]
impl Flaw for ForwardsToTryAcquire {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.can_share = false;
        capabilities
    }

    async fn try_acquire_shared(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        TreatsReadersAsWriters.try_acquire_shared(remote, claim).await
    }
}

/// It keeps the default implementation of `holders`.
#[derive(Clone, Default)]
struct ShowsOnlyOneReader;

#[async_trait]
impl Flaw for ShowsOnlyOneReader {
    async fn holders(&self, remote: &Remote, name: &LockName) -> Result<Vec<Holder>> {
        remote.inspect(name).await.map(Vec::from_iter)
    }
}

#[derive(Clone, Default)]
struct ListsEveryReader;

#[async_trait]
impl Flaw for ListsEveryReader {
    async fn list(&self, remote: &Remote, prefix: &str, after: Option<&LockName>) -> Result<Page<Holder>> {
        let mut page = remote.list(prefix, after).await?;
        for first in std::mem::take(&mut page.items) {
            page.items.extend(remote.holders(&first.name).await?);
        }
        Ok(page)
    }
}

#[derive(Clone, Default)]
struct ForceReleasesOnlyTheFirstReader;

#[async_trait]
impl Flaw for ForceReleasesOnlyTheFirstReader {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let first = remote.inspect(name).await?.and_then(|holder| holder.token);
        remote.force_release(name, only.or(first)).await
    }
}

#[derive(Clone, Default)]
struct ForceReleasesAllReadersForOneToken;

#[async_trait]
impl Flaw for ForceReleasesAllReadersForOneToken {
    async fn force_release(&self, remote: &Remote, name: &LockName, only: Option<FencingToken>) -> Result<Release> {
        let has_token = remote.holders(name).await?.iter().any(|holder| holder.token == only);
        let only = if has_token { None } else { only };
        remote.force_release(name, only).await
    }
}
