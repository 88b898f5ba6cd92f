//! A claim that may not queue leaves state behind, or the queue has the wrong order.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{
    About, Attempt, Backend, Claim, Contention, FencingToken, Grant, Holder, LockName, OwnerId, Release, Result,
    async_trait,
};
use tokio::time::sleep;

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    QueuesEveryClaim: "7_no_trace::refused_tries_leave_nothing_behind",
    OverwritesTheHoldersMetadata: "7_no_trace::a_refused_try_leaves_the_holder_as_it_was",
    QueuesATryBriefly: "7_no_trace::a_refused_try_does_not_stand_before_a_waiter",
    LetsATryOvertake: "7_no_trace::a_try_does_not_overtake_a_waiter",
    ServesTheLastFirst: "7_no_trace::waiters_are_served_in_order",
    RequeuesOnEachRetry: "7_no_trace::waiters_are_served_in_order",
}

/// Returns the claim with `may_queue` set.
fn queueing(claim: &Claim) -> Claim {
    let mut claim = claim.clone();
    claim.may_queue = true;
    claim
}

/// Returns the claim with `may_queue` cleared.
fn not_queueing(claim: &Claim) -> Claim {
    let mut claim = claim.clone();
    claim.may_queue = false;
    claim
}

/// It queues every refused claim, even one that may not queue.
#[derive(Clone, Default)]
struct QueuesEveryClaim;

#[async_trait]
impl Flaw for QueuesEveryClaim {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        remote.try_acquire(&queueing(claim)).await
    }
}

/// It writes the claim's metadata before it knows whether the claim is granted.
#[derive(Clone, Default)]
struct OverwritesTheHoldersMetadata {
    metadata: SharedState<HashMap<LockName, About>>,
}

#[async_trait]
impl Flaw for OverwritesTheHoldersMetadata {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        self.metadata.lock().insert(claim.name.clone(), claim.about.clone());
        remote.try_acquire(claim).await
    }

    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let holder = remote.inspect(name).await?;
        let metadata = self.metadata.lock();
        Ok(match metadata.get(name) {
            Some(about) => holder.map(|holder| holder.with_about(about)),
            None => holder,
        })
    }
}

/// It queues every claim, and removes those that may not queue in the background.
#[derive(Clone, Default)]
struct QueuesATryBriefly;

#[async_trait]
impl Flaw for QueuesATryBriefly {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(&queueing(claim)).await?;
        if matches!(attempt, Attempt::Contended(_)) && !claim.may_queue {
            let remote = remote.clone();
            let claim = claim.clone();
            tokio::spawn(async move {
                sleep(Duration::from_millis(20)).await;
                remote.release(&claim).await
            });
        }
        Ok(attempt)
    }
}

/// It checks whether the lock has a holder, but not whether it has waiters.
#[derive(Clone, Default)]
struct LetsATryOvertake;

#[async_trait]
impl Flaw for LetsATryOvertake {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let attempt = remote.try_acquire(claim).await?;
        if claim.may_queue || remote.inspect(&claim.name).await?.is_some() {
            return Ok(attempt);
        }
        Ok(Attempt::Granted(Grant::new(FencingToken::new(1 << 40)?, claim.ttl)))
    }
}

/// Its queue is a stack.
#[derive(Clone, Default)]
struct ServesTheLastFirst {
    waiters: SharedState<Vec<(LockName, OwnerId)>>,
}

#[async_trait]
impl Flaw for ServesTheLastFirst {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let own = (claim.name.clone(), claim.owner);
        let last = self.waiters.lock().iter().rfind(|(name, _)| *name == claim.name).cloned();
        if last.is_some_and(|last| last != own) && remote.inspect(&claim.name).await?.is_none() {
            return Ok(Attempt::Contended(Contention::new()));
        }
        let attempt = remote.try_acquire(&not_queueing(claim)).await?;
        let mut waiting = self.waiters.lock();
        match attempt {
            Attempt::Granted(_) => waiting.retain(|waiter| *waiter != own),
            Attempt::Contended(_) if claim.may_queue && !waiting.contains(&own) => waiting.push(own),
            Attempt::Contended(_) => {}
        }
        Ok(attempt)
    }

    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        self.waiters.lock().retain(|(_, owner)| *owner != claim.owner);
        remote.release(claim).await
    }
}

/// Each retry replaces the waiter's queue entry with a new one at the back.
#[derive(Clone, Default)]
struct RequeuesOnEachRetry;

#[async_trait]
impl Flaw for RequeuesOnEachRetry {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        let holder = remote.inspect(&claim.name).await?;
        if claim.may_queue && holder.is_some_and(|holder| holder.owner != claim.owner.to_string()) {
            let mut leaving = claim.clone();
            leaving.unsure = false;
            remote.release(&leaving).await?;
        }
        remote.try_acquire(claim).await
    }
}
