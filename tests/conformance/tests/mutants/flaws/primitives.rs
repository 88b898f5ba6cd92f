//! Flaws of a backend that break a primitive. Those of the primitives' own code are in `scripts/test-mutants`.
use std::collections::HashMap;
use std::time::Duration;

use lock_core::{About, Attempt, Backend, Claim, Holder, LockName, Release, Result, Watching, async_trait};

use crate::mutant::{Flaw, SharedState, mutants};
use crate::remote::Remote;

mutants! {
    MergesTwoSlots: "semaphores::all_permits_are_granted_and_no_more",
    KeepsTheGate: "semaphores::the_gate_is_released_after_a_grant",
    ShowsAWaiter: "elections::an_observer_follows_the_leader_and_ignores_waiters",
    ReportsAnOutageAsFree: "elections::an_outage_is_unknown_and_not_a_vacancy",
    QueuesAnObserver: "elections::an_observer_blocks_no_client",
}

const LONG_TTL: Duration = Duration::from_secs(60);

/// Two names that differ in their last character have the same key.
#[derive(Clone, Default)]
struct MergesTwoSlots;

impl Flaw for MergesTwoSlots {
    fn map_name(&self, name: &str) -> String {
        name.replace("/permit/4", "/permit/0")
    }
}

/// It renews a semaphore's gate instead of releasing it.
#[derive(Clone, Default)]
struct KeepsTheGate;

#[async_trait]
impl Flaw for KeepsTheGate {
    async fn release(&self, remote: &Remote, claim: &Claim) -> Result<Release> {
        if !claim.name.as_str().ends_with("/gate") {
            return remote.release(claim).await;
        }
        let mut longer = claim.clone();
        longer.ttl = LONG_TTL;
        remote.extend(&longer).await.map(|_| Release::Released)
    }
}

/// It reports the newest entry of the queue as the holder.
#[derive(Clone, Default)]
struct ShowsAWaiter {
    newest_waiters: SharedState<HashMap<LockName, About>>,
}

#[async_trait]
impl Flaw for ShowsAWaiter {
    async fn try_acquire(&self, remote: &Remote, claim: &Claim) -> Result<Attempt> {
        if claim.may_queue {
            self.newest_waiters.lock().insert(claim.name.clone(), claim.about.clone());
        }
        remote.try_acquire(claim).await
    }

    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        let holder = remote.inspect(name).await?;
        Ok(match self.newest_waiters.lock().get(name) {
            Some(newest) => holder.map(|holder| holder.with_about(newest)),
            None => holder,
        })
    }
}

/// It treats a failed read as a missing key.
#[derive(Clone, Default)]
struct ReportsAnOutageAsFree;

#[async_trait]
impl Flaw for ReportsAnOutageAsFree {
    async fn inspect(&self, remote: &Remote, name: &LockName) -> Result<Option<Holder>> {
        Ok(remote.inspect(name).await.unwrap_or_default())
    }
}

/// It watches the holder by joining the queue behind it.
#[derive(Clone, Default)]
struct QueuesAnObserver;

#[async_trait]
impl Flaw for QueuesAnObserver {
    async fn watch_holder(&self, remote: &Remote, name: &LockName, _: Option<&Holder>) {
        let mut claim = Claim::new(name.clone(), LONG_TTL);
        claim.may_queue = true;
        let _ = remote.try_acquire(&claim).await;
        remote.watch(&claim, Watching::Turn).await;
    }
}
