//! Runs decisions on a store: read, decide, write conditionally, and start again after a conflict.
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use lock_core::internal::{Backoff, jitter, lock, wait_for_permit};
use lock_core::{Error, ErrorKind, OwnerId, Result, Timeouts, Watching};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use crate::cleanup::Cleanup;
use crate::key::Key;
use crate::record::Record;
use crate::rules::Transaction;
use crate::store::{Snapshot, Store, Stored};
use crate::time::ServerTime;

const CONFLICT_BACKOFF: Backoff = Backoff::after_immediate_retry(Duration::from_millis(5), Duration::from_millis(200));

/// Calls that share a concurrency limit. Separate limits keep waiters and watches from delaying extensions.
#[derive(Clone, Copy)]
pub(crate) enum Lane {
    Holders,
    /// A release also needs a permit of `Holders`. So only a few are ever ahead of an extension.
    Releases,
    Others,
    Watches,
}

const OTHER_CONCURRENCY: usize = 16;
const WATCH_CONCURRENCY: usize = 2;

pub(crate) enum Decision<T> {
    /// Create an empty record, and decide again. A delayed creation then grants nothing.
    Create,
    /// Write the record, if there is one, and then return the result.
    Commit(Option<Record>, T),
}

pub(crate) struct Driver<S: Store> {
    pub(crate) store: Arc<S>,
    pub(crate) cleanup: Cleanup<S>,
    pub(crate) timeouts: Mutex<Timeouts>,
    lanes: [Semaphore; 4],
}

impl<S: Store> Driver<S> {
    pub(crate) fn new(store: S) -> Self {
        let store = Arc::new(store);
        let cleanup = Cleanup::new(Arc::clone(&store));
        let holders = store.properties().holder_concurrency.max(1);
        let lanes = [holders, holders, OTHER_CONCURRENCY, WATCH_CONCURRENCY].map(Semaphore::new);
        Self { store, cleanup, timeouts: Mutex::default(), lanes }
    }

    pub(crate) async fn read(&self, lane: Lane, key: &Key) -> Result<Snapshot<S::Version>> {
        let _permit = self.enter(lane).await?;
        self.store.read(key).await.map_err(Error::without_effect)
    }

    pub(crate) fn transaction(&self, key: &Key, snapshot: &Snapshot<S::Version>) -> Result<Transaction> {
        Ok(Transaction::new(self.store.properties(), snapshot.now, snapshot.revision(), &snapshot.record(key)?))
    }

    /// Calls `decide` with the current state until its decision is stored.
    pub(crate) async fn update<T>(
        &self,
        lane: Lane,
        key: &Key,
        mut decide: impl FnMut(&Snapshot<S::Version>) -> Result<Decision<T>>,
    ) -> Result<T> {
        let _permit = self.enter(lane).await?;
        let _holder_permit = if let Lane::Releases = lane { Some(self.enter(Lane::Holders).await?) } else { None };
        let mut backoff = CONFLICT_BACKOFF;
        let mut first_conflict = None;
        loop {
            match self.attempt(key, &mut decide).await {
                Ok(Some(result)) => return Ok(result),
                Ok(None) => {}
                // A write that a proxy has resent conflicts with itself.
                Err(error) if first_conflict.is_some() => return Err(error.with_possible_effect()),
                Err(error) => return Err(error),
            }
            let limit = lock(&self.timeouts).request_timeout();
            if first_conflict.get_or_insert_with(Instant::now).elapsed() >= limit {
                let message = format!("every write for {limit:?} conflicted with that of another client");
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            sleep(jitter(backoff.advance(), fastrand::f32())).await;
        }
    }

    async fn enter(&self, lane: Lane) -> Result<SemaphorePermit<'_>> {
        let permits = &self.lanes[lane as usize];
        if let Lane::Holders | Lane::Watches = lane {
            // `op_timeout` does not apply to extensions and watches.
            return Ok(permits.acquire().await.expect("the semaphore is never closed"));
        }
        let timeouts = *lock(&self.timeouts);
        wait_for_permit(permits, timeouts, self.store.needs_connection()).await
    }

    /// Returns `None` after a conflict.
    async fn attempt<T>(
        &self,
        key: &Key,
        decide: &mut impl FnMut(&Snapshot<S::Version>) -> Result<Decision<T>>,
    ) -> Result<Option<T>> {
        let mut snapshot = self.store.read(key).await.map_err(Error::without_effect)?;
        loop {
            let created = match decide(&snapshot)? {
                Decision::Commit(None, result) => return Ok(Some(result)),
                Decision::Commit(Some(record), result) => {
                    return Ok(self.write(key, &snapshot, record).await?.map(|_| result));
                }
                Decision::Create => self.write(key, &snapshot, Record::new(key.name.clone())).await,
            };
            let Some(created) = created.map_err(Error::without_effect)? else { return Ok(None) };
            if let Some(time) = created.time {
                snapshot.now = snapshot.now.max(time);
            }
            snapshot.stored = Some(created);
        }
    }

    async fn write(
        &self,
        key: &Key,
        snapshot: &Snapshot<S::Version>,
        mut record: Record,
    ) -> Result<Option<Stored<S::Version>>> {
        record.nonce = OwnerId::random().to_string();
        record.written = snapshot.now;
        let previous = snapshot.stored.as_ref().map(|stored| &stored.version);
        let written = self.store.write(key, previous, &record).await?;
        Ok(written.inspect(|stored| self.cleanup.after_write(key, &record, &stored.version)))
    }

    /// Waits until the record satisfies `condition`, or the subscription breaks. It does not detect an expiry.
    pub(crate) async fn watch(&self, key: &Key, what: Watching, condition: impl Fn(Record, ServerTime) -> bool) {
        let Some(mut changes) = self.store.watch(key, what).await else { return pending().await };
        // To return after an error would turn each failed request into the hint for another.
        let (now, revision) = match self.read(Lane::Watches, key).await {
            Ok(snapshot) if snapshot.record(key).is_ok_and(|record| condition(record, snapshot.now)) => return,
            Ok(snapshot) => (snapshot.now, snapshot.revision()),
            Err(_) => (ServerTime(0), None),
        };
        while let Some(change) = changes.next().await {
            let is_stale = change.revision.is_some() && change.revision <= revision;
            if !is_stale && change.record.map_or(true, |record| condition(record, now)) {
                return;
            }
        }
    }
}
