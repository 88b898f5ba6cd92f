//! Flaws that affect a single call, which a case must not mistake for a slow machine.
use std::future::pending;
use std::mem::{replace, take};
use std::time::Duration;

use lock_conformance::Service;
use lock_core::{
    Attempt, Backend, Capabilities, Claim, Error, ErrorKind, Extension, Holder, LockName, Restart, Result, Watching,
    async_trait,
};
use tokio::time::sleep;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    ForgetsOneGrantInARestart: "client_restart::a_held_lock_outlives_a_restart_as_far_as_promised",
    SkipsItsLockDelay: "client_restart::a_held_lock_outlives_a_restart_as_far_as_promised",
    ReportsOneFailedExtensionAsLost: "client_outage::an_outage_shorter_than_the_lease_loses_nothing",
    LosesOneGrantAfterAnOutage: "client_outage::an_outage_shorter_than_the_lease_loses_nothing",
    ReassignsOneLockOfASet: "lock_sets::losing_one_lock_loses_the_set",
    LosesOneExtensionOfASet: "lock_sets::losing_one_lock_loses_the_set",
    ReassignsTheSecondTerm: "elections::a_leader_campaigns_again_after_a_loss",
    DropsTheSecondGrant: "elections::an_observer_blocks_no_client",
    MisreadsOneHolder: "elections::an_observer_starts_with_the_current_state",
}

/// Limits a flaw to its first opportunity.
#[derive(Clone, Default)]
struct OneShot {
    has_fired: SharedState<bool>,
}

impl OneShot {
    /// Returns `true` on the first call only.
    fn fire(&self) -> bool {
        let had_fired = replace(&mut *self.has_fired.lock(), true);
        !had_fired
    }
}

/// The first grant that is extended after a restart was not on disk.
#[derive(Clone, Default)]
struct ForgetsOneGrantInARestart {
    has_restarted: SharedState<bool>,
}

#[async_trait]
impl Flaw for ForgetsOneGrantInARestart {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.restart = Restart::Everything;
        capabilities
    }

    fn configure_service(&self, service: Service) -> Service {
        let has_restarted = self.has_restarted.clone();
        service.with_restart(move || {
            *has_restarted.lock() = true;
            async {}
        })
    }

    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let is_first_after_restart = take(&mut *self.has_restarted.lock());
        if is_first_after_restart {
            remote.release(claim).await?;
        }
        remote.extend(claim).await
    }
}

/// After a restart, it grants the lock that it has lost, although it declares a lock delay.
#[derive(Clone, Default)]
struct SkipsItsLockDelay {
    has_restarted: SharedState<bool>,
}

#[async_trait]
impl Flaw for SkipsItsLockDelay {
    fn capabilities(&self, mut capabilities: Capabilities) -> Capabilities {
        capabilities.has_lock_delay = true;
        capabilities
    }

    fn configure_service(&self, service: Service) -> Service {
        ForgetsOneGrantInARestart { has_restarted: self.has_restarted.clone() }.configure_service(service)
    }

    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if *self.has_restarted.lock() {
            remote.force_release(&claim.name, None).await?;
        }
        remote.try_acquire(claim).await
    }
}

#[derive(Clone, Default)]
struct ReportsOneFailedExtensionAsLost {
    once: OneShot,
}

#[async_trait]
impl Flaw for ReportsOneFailedExtensionAsLost {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        match remote.extend(claim).await {
            Err(_) if self.once.fire() => Ok(Extension::Lost),
            result => result,
        }
    }
}

/// A reconnect starts a new session, which does not have the grant.
#[derive(Clone, Default)]
struct LosesOneGrantAfterAnOutage {
    first_failed: SharedState<Option<LockName>>,
}

#[async_trait]
impl Flaw for LosesOneGrantAfterAnOutage {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        let result = remote.extend(claim).await;
        let mut first_failed = self.first_failed.lock();
        match result {
            Ok(_) if first_failed.as_ref() == Some(&claim.name) => Ok(Extension::Lost),
            Ok(_) => result,
            Err(_) => {
                first_failed.get_or_insert_with(|| claim.name.clone());
                result
            }
        }
    }
}

/// Force-releases the lock, and grants it to `claim` after the holder has been notified.
async fn hand_over(remote: &Remote, claim: &Claim) -> Result<Attempt> {
    remote.force_release(&claim.name, None).await?;
    sleep(Duration::from_millis(100)).await;
    remote.try_acquire(claim).await
}

/// The first contended attempt replaces the holder.
#[derive(Clone, Default)]
struct ReassignsOneLockOfASet {
    once: OneShot,
}

#[async_trait]
impl Flaw for ReassignsOneLockOfASet {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match remote.try_acquire(claim).await? {
            Attempt::Contended(_) if self.once.fire() => hand_over(remote, claim).await,
            attempt => Ok(attempt),
        }
    }
}

/// It reports a loss of the set's other lock instead of the evicted one.
#[derive(Clone, Default)]
struct LosesOneExtensionOfASet;

#[async_trait]
impl Flaw for LosesOneExtensionOfASet {
    async fn extend(&self, remote: &Remote, claim: &Claim) -> Result<Extension> {
        if claim.name.as_str().ends_with("-second") {
            return Ok(Extension::Lost);
        }
        match remote.extend(claim).await? {
            Extension::Lost => pending().await,
            extended => Ok(extended),
        }
    }

    async fn watch(&self, _: &Remote, _: &Claim, _: Watching) {
        pending().await
    }
}

/// An attempt that cannot queue replaces the holder.
#[derive(Clone, Default)]
struct ReassignsTheSecondTerm;

#[async_trait]
impl Flaw for ReassignsTheSecondTerm {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        match remote.try_acquire(claim).await? {
            Attempt::Contended(_) if !claim.may_queue => hand_over(remote, claim).await,
            attempt => Ok(attempt),
        }
    }
}

/// The second refusal also deletes the holder's grant.
#[derive(Clone, Default)]
struct DropsTheSecondGrant {
    refusals: SharedState<usize>,
}

#[async_trait]
impl Flaw for DropsTheSecondGrant {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if matches!(attempt, Attempt::Contended(_)) {
            *self.refusals.lock() += 1;
            if *self.refusals.lock() == 2 {
                remote.force_release(&claim.name, None).await?;
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(attempt)
    }
}

#[derive(Clone, Default)]
struct MisreadsOneHolder {
    once: OneShot,
}

#[async_trait]
impl Flaw for MisreadsOneHolder {
    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        match remote.inspect(name).await? {
            Some(_) if self.once.fire() => Err(Error::new(ErrorKind::Unexpected, "invalid record")),
            holder => Ok(holder),
        }
    }
}
