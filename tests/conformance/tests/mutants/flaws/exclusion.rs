//! A lock has two concurrent holders, or two names map to the same lock.
use std::collections::HashMap;

use lock_core::{
    Attempt, Backend, BootTime, Claim, Clock, Contention, Extension, FencingToken, Grant, LockName, OwnerId, Release,
    Result, async_trait,
};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    GrantsAlways: "1_exclusion::a_second_owner_is_refused_while_the_first_holds",
    UsesOneOwnerPerClient: "1_exclusion::two_owners_of_one_client_exclude_each_other",
    AcquiresNonAtomically: "1_exclusion::of_many_claims_at_once_no_two_are_granted",
    GrantsAlways: "stress::the_history_of_a_crowd_is_sound",
    ReleasesNothing: "1_exclusion::a_released_lock_can_be_had_at_once",
    BlocksTheLockAfterARelease: "1_exclusion::a_released_lock_can_be_had_at_once",
    FoldsCase: "1_exclusion::names_that_are_almost_the_same_are_independent",
    TruncatesNames: "1_exclusion::names_that_are_almost_the_same_are_independent",
    ComposesNames: "1_exclusion::names_that_are_almost_the_same_are_independent",
    DecodesNames: "1_exclusion::names_that_are_almost_the_same_are_independent",
    NormalizesNamesAsPaths: "1_exclusion::names_that_are_almost_the_same_are_independent",
    FoldsAccents: "1_exclusion::names_that_are_almost_the_same_are_independent",
    DecodesPlus: "1_exclusion::names_that_are_almost_the_same_are_independent",
    DropsTheUrlFragment: "1_exclusion::names_that_are_almost_the_same_are_independent",
    UsesAHashAsTheName: "1_exclusion::names_that_are_almost_the_same_are_independent",
    RefusesByPrefix: "1_exclusion::names_that_are_almost_the_same_are_independent",
    ReleasesByPrefix: "1_exclusion::names_that_are_almost_the_same_are_independent",
    ExpiresLocksByTheClientsClock: "2_floor::no_clients_clock_ends_a_grant",
}

/// Returns a token that the memory backend has not issued.
fn invented_token(claim: &Claim) -> Result<FencingToken> {
    FencingToken::new(claim.above.map_or(1 << 40, FencingToken::as_u64) + 1)
}

/// It never refuses a claim.
#[derive(Clone, Default)]
struct GrantsAlways;

#[async_trait]
impl Flaw for GrantsAlways {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match remote.try_acquire(claim).await? {
            Attempt::Contended(_) => Ok(Attempt::Granted(Grant::new(invented_token(claim)?, claim.ttl))),
            granted => Ok(granted),
        }
    }
}

/// It uses one owner ID per connection, so a client's tasks have no mutual exclusion.
#[derive(Clone, Default)]
struct UsesOneOwnerPerClient {
    owner: Option<OwnerId>,
}

impl UsesOneOwnerPerClient {
    fn with_client_owner(&self, claim: &Claim) -> Claim {
        let mut claim = claim.clone();
        claim.owner = self.owner.unwrap_or(claim.owner);
        claim
    }
}

#[async_trait]
impl Flaw for UsesOneOwnerPerClient {
    fn new_instance(&self) -> Self {
        Self { owner: Some(OwnerId::random()) }
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.try_acquire(&self.with_client_owner(claim)).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        remote.extend(&self.with_client_owner(claim)).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        remote.release(&self.with_client_owner(claim)).await
    }
}

/// It checks that the lock is free, and records the holder in a separate request.
#[derive(Clone, Default)]
struct AcquiresNonAtomically;

#[async_trait]
impl Flaw for AcquiresNonAtomically {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if remote.inspect(&claim.name).await?.is_some() {
            return remote.try_acquire(claim).await;
        }
        GrantsAlways.try_acquire(remote, claim).await
    }
}

/// Its deletions fail, and it ignores the response.
#[derive(Clone, Default)]
struct ReleasesNothing;

#[async_trait]
impl Flaw for ReleasesNothing {
    async fn release(&self, _: &Remote, _: &Claim) -> Result<Release> {
        Ok(Release::Released)
    }
}

/// It blocks the lock for a while after each release. Some services do that by default, to protect holders that have
/// not yet detected their loss.
#[derive(Clone, Default)]
struct BlocksTheLockAfterARelease;

#[async_trait]
impl Flaw for BlocksTheLockAfterARelease {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        let released = remote.release(claim).await?;
        if released == Release::Released {
            remote.try_acquire(&Claim::new(claim.name.clone(), claim.ttl / 10)).await?;
        }
        Ok(released)
    }
}

/// The file system or collation is case-insensitive.
#[derive(Clone, Default)]
struct FoldsCase;

impl Flaw for FoldsCase {
    fn map_name(&self, name: &str) -> String {
        name.to_lowercase()
    }
}

/// It stores names in a column of 64 bytes.
#[derive(Clone, Default)]
struct TruncatesNames;

impl Flaw for TruncatesNames {
    fn map_name(&self, name: &str) -> String {
        (0..=64).rev().find_map(|end| name.get(..end)).unwrap_or_default().to_owned()
    }
}

/// The file system normalizes a letter and a combining accent to one character.
#[derive(Clone, Default)]
struct ComposesNames;

impl Flaw for ComposesNames {
    fn map_name(&self, name: &str) -> String {
        name.replace("e\u{301}", "\u{e9}")
    }
}

/// It percent-encodes names in URLs, but not the percent sign itself.
#[derive(Clone, Default)]
struct DecodesNames;

impl Flaw for DecodesNames {
    fn map_name(&self, name: &str) -> String {
        name.replace("%2F", "/")
    }
}

/// It uses the name as a path of nodes or directories, so two slashes are the same as one.
#[derive(Clone, Default)]
struct NormalizesNamesAsPaths;

impl Flaw for NormalizesNamesAsPaths {
    fn map_name(&self, name: &str) -> String {
        name.replace("//", "/")
    }
}

/// The collation is accent-insensitive.
#[derive(Clone, Default)]
struct FoldsAccents;

impl Flaw for FoldsAccents {
    fn map_name(&self, name: &str) -> String {
        name.replace('\u{e9}', "e").replace('\u{df}', "s")
    }
}

/// It decodes names like form fields, in which a plus sign is a space.
#[derive(Clone, Default)]
struct DecodesPlus;

impl Flaw for DecodesPlus {
    fn map_name(&self, name: &str) -> String {
        name.replace('+', " ")
    }
}

/// It puts the name in a URL, whose fragment is not sent.
#[derive(Clone, Default)]
struct DropsTheUrlFragment;

impl Flaw for DropsTheUrlFragment {
    fn map_name(&self, name: &str) -> String {
        name.split('#').next().filter(|cut| !cut.is_empty()).unwrap_or(name).to_owned()
    }
}

/// The service identifies locks by number, and the backend uses the name's CRC-32.
#[derive(Clone, Default)]
struct UsesAHashAsTheName;

impl Flaw for UsesAHashAsTheName {
    fn map_name(&self, name: &str) -> String {
        let mut crc = u32::MAX;
        for byte in name.bytes() {
            crc ^= u32::from(byte);
            for _ in 0..8 {
                crc = (crc >> 1) ^ (0xedb8_8320 * (crc & 1));
            }
        }
        format!("{crc:08x}")
    }
}

/// It reads all keys that start with the name, and treats the first one as the holder.
#[derive(Clone, Default)]
struct RefusesByPrefix;

#[async_trait]
impl Flaw for RefusesByPrefix {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let held = remote.list(claim.name.as_str(), Some(&claim.name)).await?.items;
        match held.first() {
            Some(_) => Ok(Attempt::Contended(Contention::new())),
            None => remote.try_acquire(claim).await,
        }
    }
}

/// It deletes all keys that start with the name.
#[derive(Clone, Default)]
struct ReleasesByPrefix;

#[async_trait]
impl Flaw for ReleasesByPrefix {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        for holder in remote.list(claim.name.as_str(), Some(&claim.name)).await?.items {
            remote.force_release(&holder.name, None).await?;
        }
        remote.release(claim).await
    }
}

/// The record stores its expiry by the writer's clock. A client deletes the record if its own clock is past that time.
#[derive(Clone, Default)]
struct ExpiresLocksByTheClientsClock {
    expiries: SharedState<HashMap<LockName, BootTime>>,
    clock: Option<Clock>,
}

impl ExpiresLocksByTheClientsClock {
    fn now(&self) -> BootTime {
        self.clock.as_ref().expect("new_instance sets the clock").now()
    }
}

#[async_trait]
impl Flaw for ExpiresLocksByTheClientsClock {
    fn new_instance(&self) -> Self {
        Self { expiries: self.expiries.clone(), clock: Some(Clock::tokio()) }
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let has_expired = self.expiries.lock().get(&claim.name).is_some_and(|expiry| *expiry <= self.now());
        if has_expired {
            remote.force_release(&claim.name, None).await?;
        }
        let attempt = remote.try_acquire(claim).await?;
        if let Attempt::Granted(grant) = &attempt {
            self.expiries.lock().insert(claim.name.clone(), self.now() + grant.ttl);
        }
        Ok(attempt)
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let extension = remote.extend(claim).await?;
        if let Extension::Extended { ttl, .. } = &extension {
            self.expiries.lock().insert(claim.name.clone(), self.now() + *ttl);
        }
        Ok(extension)
    }
}
