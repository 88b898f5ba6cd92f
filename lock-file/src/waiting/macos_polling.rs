//! Polls the watched locks, since macOS reports no event when a life file is closed. `linux_events` documents the
//! interface.
//!
//! Without polling, a holder would notice a force-release only at its next extension.
use std::sync::Arc;
use std::time::Duration;

use lock_core::{Attempt, Claim, Finding, Holder, LockName, Mode, Notice, OwnerId, Result, Watching};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::blocking_calls::Locks;
use crate::executor::Executor;
use crate::waiting::readiness::{self, LifeFile, Readiness, is_in_group};

/// The interval between the checks of one watch.
const INTERVAL: Duration = Duration::from_millis(100);

/// The minimum interval between two checks, across all watches of a backend. It limits the load when there are many
/// watches.
const SPACING: Duration = Duration::from_millis(5);

/// Waiters do not queue, since they cannot watch each other.
#[derive(Debug, Default)]
pub(crate) struct Queues;

impl Queues {
    pub(crate) const KEEPS_ORDER: bool = false;

    pub(crate) fn acquire(&self, locks: &Locks, claim: &Claim) -> Result<Attempt> {
        locks.acquire(claim)
    }

    pub(crate) fn leave(&self, _: OwnerId) {}
}

#[derive(Debug)]
pub(crate) struct Watcher {
    executor: Executor,
    throttle: Mutex<()>,
}

impl Watcher {
    pub(crate) const NOTICE: Notice = Notice::Poll;

    pub(crate) fn new(executor: Executor, _: &Arc<Queues>) -> Self {
        Self { executor, throttle: Mutex::default() }
    }

    pub(crate) fn preflight() -> Finding {
        let impact = "a release or a force-release is noticed after about 100 ms, or later in a client with many locks";
        Finding::note("notification", "waiters and holders poll", impact)
    }

    pub(crate) async fn wait(&self, claim: &Claim, what: Watching) -> Result<()> {
        let claim = claim.clone();
        let has_changed = move |locks: &Locks| {
            // A reader that holds the lock can usually skip the full check.
            if what == Watching::Grant
                && claim.mode == Mode::Shared
                && let Some(token) = claim.token
                && is_in_group(locks, &claim.name, token)?
            {
                return Ok(false);
            }
            let readiness = readiness::check(locks, &claim, what, LifeFile::Skip)?;
            Ok(!matches!(readiness, Readiness::Pending { life_file: None }))
        };
        self.poll(has_changed).await
    }

    pub(crate) async fn wait_for_other_holder(&self, name: &LockName, last_holder: Option<&Holder>) -> Result<()> {
        let name = name.clone();
        let owner = last_holder.map(|last_holder| last_holder.owner.clone());
        self.poll(move |locks| Ok(locks.inspect(&name)?.map(|holder| holder.owner) != owner)).await
    }

    pub(crate) fn close(&self) {}

    async fn poll(&self, has_changed: impl FnOnce(&Locks) -> Result<bool> + Clone + Send + 'static) -> Result<()> {
        loop {
            let throttle = self.throttle.lock().await;
            sleep(SPACING).await;
            drop(throttle);
            if self.executor.run(None, has_changed.clone()).await? {
                return Ok(());
            }
            sleep(INTERVAL - SPACING).await;
        }
    }
}
