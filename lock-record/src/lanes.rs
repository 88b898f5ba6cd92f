//! Limits how many calls of each kind a client runs concurrently.
use lock_core::internal::wait_for_permit;
use lock_core::{Result, Timeouts};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::Usage;
use crate::properties::Properties;

/// A group of calls that share a concurrency limit. Separate limits keep waiters and watches from delaying extensions.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Holders,
    /// A release needs a permit of this lane first, and then a permit of `Holders`. So even with a backlog of releases,
    /// only a few of them wait for `Holders` ahead of an extension.
    Releases,
    Others,
    Watches,
}

/// The permits of each [`Lane`].
pub(crate) struct Lanes {
    holders: Semaphore,
    releases: Semaphore,
    others: Semaphore,
    watches: Semaphore,
}

const WATCH_CONCURRENCY: usize = 2;

impl Lanes {
    pub(crate) fn new(properties: &Properties) -> Self {
        let holders = properties.holder_concurrency.max(1);
        Self {
            holders: Semaphore::new(holders),
            releases: Semaphore::new(holders),
            others: Semaphore::new(properties.other_concurrency),
            watches: Semaphore::new(WATCH_CONCURRENCY),
        }
    }

    pub(crate) async fn enter(
        &self,
        lane: Lane,
        timeouts: Timeouts,
        needs_connection: bool,
    ) -> Result<SemaphorePermit<'_>> {
        let permits = match lane {
            Lane::Holders => &self.holders,
            Lane::Releases => &self.releases,
            Lane::Others => &self.others,
            Lane::Watches => &self.watches,
        };
        if let Lane::Holders | Lane::Watches = lane {
            // `op_timeout` does not apply to extensions and watches.
            return Ok(permits.acquire().await.expect("the semaphore is never closed"));
        }
        wait_for_permit(permits, timeouts, needs_connection).await
    }

    pub(crate) fn usage(&self, properties: &Properties) -> Usage {
        let Self { holders, releases, others, watches } = self;
        let holder_concurrency = properties.holder_concurrency.max(1);
        vec![
            ("permits of holders", holder_concurrency - holders.available_permits()),
            ("permits of releases", holder_concurrency - releases.available_permits()),
            ("permits of other calls", properties.other_concurrency - others.available_permits()),
            ("permits of watches", WATCH_CONCURRENCY - watches.available_permits()),
        ]
    }
}
