//! A grant or a queue entry expires too early, too late or never.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{
    Attempt, Backend, Capabilities, Claim, Contention, Extension, Grant, LockName, OwnerId, Release, Result,
    async_trait,
};
use tokio::time::Instant;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    OverstatesTheTtl: "2_floor::a_grant_lives_as_long_as_promised",
    ExpiresEarly: "2_floor::a_grant_lives_as_long_as_promised",
    RoundsTheTtlDown: "2_floor::a_ttl_between_two_seconds_is_kept_as_promised",
    ExtendsNothing: "2_floor::an_extension_lives_as_long_as_promised",
    ReturnsTheFullTtlOnARetry: "2_floor::a_repeated_ask_promises_only_what_it_keeps",
    OverwritesTheHolder: "2_floor::a_grant_outlives_the_refusals_of_others",
    UsesOneTtlPerClient: "2_floor::a_grant_outlives_a_shorter_one_of_its_client",
    StartsTheLeaseWhileQueued: "2_floor::a_grant_to_a_waiter_lives_as_long_as_promised",
    RoundsTheTtlUp: "3_ceiling::a_ttl_between_two_seconds_ends_in_time",
    ExtendsTheHolderOnARefusal: "3_ceiling::a_grant_ends_of_itself_while_others_ask",
    NeverExpires: "3_ceiling::a_grant_ends_of_itself",
    NeverExpiresOnceExtended: "3_ceiling::an_extended_grant_ends_of_itself",
    AccumulatesExtensions: "3_ceiling::extensions_do_not_add_up",
    UsesAMutexWithoutExpiry: "3_ceiling::an_ask_given_up_at_any_point_leaves_nothing_that_stays",
    NeverExpiresQueueEntries: "3_ceiling::a_place_in_the_queue_ends_of_itself",
    NeverRenewsAQueueEntry: "3_ceiling::a_place_that_is_asked_for_again_lives_on",
}

const HOUR: Duration = Duration::from_secs(3600);

/// Returns the claim with another TTL.
fn with_ttl(claim: &Claim, ttl: Duration) -> Claim {
    let mut claim = claim.clone();
    claim.ttl = ttl;
    claim
}

/// Requests `ttl` from the service, but reports the claim's TTL to the caller.
async fn acquire_with_ttl(remote: &Remote, claim: &Claim, ttl: Duration) -> Result<Attempt> {
    Ok(match remote.try_acquire(&with_ttl(claim, ttl)).await? {
        Attempt::Granted(grant) => Attempt::Granted(Grant::new(grant.token, claim.ttl)),
        contended => contended,
    })
}

/// Extends by `ttl`, but reports the claim's TTL to the caller.
async fn extend_with_ttl(remote: &Remote, claim: &Claim, ttl: Duration) -> Result<Extension> {
    Ok(match remote.extend(&with_ttl(claim, ttl)).await? {
        Extension::Extended { .. } => Extension::extended(claim.ttl),
        Extension::Lost => Extension::Lost,
    })
}

/// It returns the maximum session timeout instead of the negotiated one.
#[derive(Clone, Default)]
struct OverstatesTheTtl;

#[async_trait]
impl Flaw for OverstatesTheTtl {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        Ok(match remote.try_acquire(claim).await? {
            Attempt::Granted(grant) => Attempt::Granted(Grant::new(grant.token, grant.ttl * 2)),
            contended => contended,
        })
    }
}

/// It subtracts a margin for clock drift, but returns the full TTL.
#[derive(Clone, Default)]
struct ExpiresEarly;

#[async_trait]
impl Flaw for ExpiresEarly {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        acquire_with_ttl(remote, claim, claim.ttl * 9 / 10).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        extend_with_ttl(remote, claim, claim.ttl * 9 / 10).await
    }
}

/// The service accepts only whole seconds, and the backend rounds down.
#[derive(Clone, Default)]
struct RoundsTheTtlDown;

#[async_trait]
impl Flaw for RoundsTheTtlDown {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.ttl_min = Duration::from_secs(1);
        capabilities
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        acquire_with_ttl(remote, claim, Duration::from_secs(claim.ttl.as_secs())).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        extend_with_ttl(remote, claim, Duration::from_secs(claim.ttl.as_secs())).await
    }
}

/// An extension only checks that the claim's record still exists.
#[derive(Clone, Default)]
struct ExtendsNothing;

#[async_trait]
impl Flaw for ExtendsNothing {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let holder = remote.inspect(&claim.name).await?;
        let is_own = holder.is_some_and(|holder| holder.owner == claim.owner.to_string());
        Ok(if is_own { Extension::extended(claim.ttl) } else { Extension::Lost })
    }
}

/// A retry finds the claim's grant and does not renew it, but returns the requested TTL.
#[derive(Clone, Default)]
struct ReturnsTheFullTtlOnARetry;

#[async_trait]
impl Flaw for ReturnsTheFullTtlOnARetry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let holder = remote.inspect(&claim.name).await?;
        let own_grant = holder.filter(|holder| holder.owner == claim.owner.to_string());
        match own_grant.and_then(|holder| holder.token) {
            Some(token) => Ok(Attempt::Granted(Grant::new(token, claim.ttl))),
            None => remote.try_acquire(claim).await,
        }
    }
}

/// It swaps in its own record, and reports contention if that replaced another one.
#[derive(Clone, Default)]
struct OverwritesTheHolder;

#[async_trait]
impl Flaw for OverwritesTheHolder {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) {
            remote.force_release(&claim.name, None).await?;
            remote.try_acquire(&Claim::new(claim.name.clone(), claim.ttl)).await?;
        }
        Ok(attempt)
    }
}

/// It stores the record without an expiry.
#[derive(Clone, Default)]
struct NeverExpires;

#[async_trait]
impl Flaw for NeverExpires {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        acquire_with_ttl(remote, claim, HOUR).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        extend_with_ttl(remote, claim, HOUR).await
    }
}

/// An extension rewrites the record without an expiry.
#[derive(Clone, Default)]
struct NeverExpiresOnceExtended;

#[async_trait]
impl Flaw for NeverExpiresOnceExtended {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        extend_with_ttl(remote, claim, HOUR).await
    }
}

/// It measures an extension from the previous expiry instead of from now.
#[derive(Clone, Default)]
struct AccumulatesExtensions;

#[async_trait]
impl Flaw for AccumulatesExtensions {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let remaining = remote.inspect(&claim.name).await?.and_then(|holder| holder.remaining).unwrap_or_default();
        remote.extend(&with_ttl(claim, claim.ttl + remaining)).await
    }
}

/// A second record, which has no expiry, excludes other clients while the backend reads and writes the first. A client
/// that crashes in between leaves it behind.
#[derive(Clone, Default)]
struct UsesAMutexWithoutExpiry;

#[async_trait]
impl Flaw for UsesAMutexWithoutExpiry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let guard = Claim::new(LockName::new(format!("guard:{}", claim.name))?, HOUR);
        if let Attempt::Contended(_) = remote.try_acquire(&guard).await? {
            return Ok(Attempt::Contended(Contention::new()));
        }
        let attempt = remote.try_acquire(claim).await;
        remote.release(&guard).await?;
        attempt
    }
}

/// Grants expire, but queue entries do not.
#[derive(Clone, Default)]
struct NeverExpiresQueueEntries;

#[async_trait]
impl Flaw for NeverExpiresQueueEntries {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) && claim.may_queue {
            remote.try_acquire(&with_ttl(claim, HOUR)).await?;
        }
        Ok(attempt)
    }
}

/// All claims of a client share one session, which has the TTL of the first claim.
#[derive(Clone, Default)]
struct UsesOneTtlPerClient {
    session_ttl: SharedState<Option<Duration>>,
}

#[async_trait]
impl Flaw for UsesOneTtlPerClient {
    fn new_instance(&self) -> Self {
        Self::default()
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let ttl = *self.session_ttl.lock().get_or_insert(claim.ttl);
        acquire_with_ttl(remote, claim, ttl).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let ttl = *self.session_ttl.lock().get_or_insert(claim.ttl);
        extend_with_ttl(remote, claim, ttl).await
    }
}

/// The lease starts when the queue entry was last renewed, but the grant reports the full TTL.
#[derive(Clone, Default)]
struct StartsTheLeaseWhileQueued {
    last_requests: SharedState<HashMap<OwnerId, Instant>>,
}

#[async_trait]
impl Flaw for StartsTheLeaseWhileQueued {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let last_request = self.last_requests.lock().insert(claim.owner, Instant::now());
        let waited = match last_request {
            Some(last_request) if claim.may_queue => last_request.elapsed(),
            _ => Duration::ZERO,
        };
        match acquire_with_ttl(remote, claim, claim.ttl.saturating_sub(waited)).await? {
            // Renew the queue entry for the full TTL.
            Attempt::Contended(_) => remote.try_acquire(claim).await,
            granted => Ok(granted),
        }
    }
}

/// The service accepts only whole seconds. The backend rounds up, but returns the requested TTL.
#[derive(Clone, Default)]
struct RoundsTheTtlUp;

impl RoundsTheTtlUp {
    fn round_up(ttl: Duration) -> Duration {
        Duration::from_secs(ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0))
    }
}

#[async_trait]
impl Flaw for RoundsTheTtlUp {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.ttl_min = Duration::from_secs(1);
        capabilities
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        acquire_with_ttl(remote, claim, Self::round_up(claim.ttl)).await
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        extend_with_ttl(remote, claim, Self::round_up(claim.ttl)).await
    }
}

/// It creates the record if there is none, and then sets the expiry without checking the owner.
#[derive(Clone, Default)]
struct ExtendsTheHolderOnARefusal {
    holders: SharedState<HashMap<LockName, Claim>>,
}

#[async_trait]
impl Flaw for ExtendsTheHolderOnARefusal {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        let holder = match attempt {
            Attempt::Granted(_) => {
                self.holders.lock().insert(claim.name.clone(), claim.clone());
                None
            }
            Attempt::Contended(_) => self.holders.lock().get(&claim.name).cloned(),
        };
        if let Some(holder) = holder {
            remote.extend(&with_ttl(&holder, claim.ttl)).await?;
        }
        Ok(attempt)
    }
}

/// A queue entry expires one TTL after its creation, even if the waiter retries.
#[derive(Clone, Default)]
struct NeverRenewsAQueueEntry {
    queued_at: SharedState<HashMap<OwnerId, Instant>>,
}

#[async_trait]
impl Flaw for NeverRenewsAQueueEntry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let queued_at = *self.queued_at.lock().entry(claim.owner).or_insert_with(Instant::now);
        let holder = remote.inspect(&claim.name).await?;
        let holds = holder.is_some_and(|holder| holder.owner == claim.owner.to_string());
        if claim.may_queue && !holds && queued_at.elapsed() > claim.ttl {
            self.release(remote, claim).await?;
        }
        remote.try_acquire(claim).await
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.queued_at.lock().remove(&claim.owner);
        let mut leaving = claim.clone();
        leaving.unsure = false;
        remote.release(&leaving).await
    }
}
