//! Deletes unused records in the background. Each deletion is conditional, so it cannot remove a new grant.
//!
//! A client deletes the records that it has emptied, unless it uses them again soon. An occasional sweep finds the
//! records that crashed clients have left behind. Errors are ignored, since the next sweep repeats the work. So are
//! panics of the store, which would otherwise end the cleanup for good.
use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{FutureExt, TryStreamExt, stream};
use lock_core::internal::lock;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::Usage;
use crate::key::{Key, Kind};
use crate::properties::TokenSource;
use crate::record::{RETENTION, Record};
use crate::rules::is_abandoned;
use crate::store::Store;

/// How long an empty record is kept. A grant within this time does not have to create the record, so it needs one write
/// instead of two.
const REUSE_PERIOD: Duration = Duration::from_secs(5);

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The records that this client has left empty.
type Emptied<V> = Mutex<HashMap<Key, EmptyRecord<V>>>;

struct EmptyRecord<V> {
    version: V,
    since: Instant,
}

/// The deletion of a record, on the condition that it still has this version.
struct Deletion<V> {
    key: Key,
    version: V,
}

pub(crate) struct Cleanup<S: Store> {
    store: Arc<S>,
    emptied: Arc<Emptied<S::Version>>,
    /// The background task. It starts with the first write, so that a read-only client deletes nothing.
    task: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl<S: Store> Cleanup<S> {
    pub(crate) fn new(store: Arc<S>) -> Self {
        Self { store, emptied: Arc::default(), task: Mutex::default() }
    }

    pub(crate) fn after_write(&self, key: &Key, record: &Record, version: &S::Version) {
        let properties = self.store.properties();
        if !properties.can_delete {
            return;
        }
        let can_forget_highest = key.kind == Kind::Lock && properties.tokens == TokenSource::Revision;
        // An empty record has to outlast any creation with a holder that is still in flight.
        let blocks_creation = key.kind == Kind::Lock && properties.creates_with_holders;
        if record.is_empty() && !blocks_creation && (record.highest == 0 || can_forget_highest) {
            lock(&self.emptied).insert(key.clone(), EmptyRecord { version: version.clone(), since: Instant::now() });
        } else {
            lock(&self.emptied).remove(key);
        }

        let mut task = lock(&self.task);
        if task.is_none() {
            let cleanup = run(Arc::clone(&self.store), Arc::clone(&self.emptied));
            *task = Some(AbortOnDropHandle::new(tokio::spawn(cleanup)));
        }
    }

    /// Deletes the record now, if it would be deleted after the reuse period.
    pub(crate) async fn delete_if_emptied(&self, key: Key) {
        let Some(EmptyRecord { version, .. }) = lock(&self.emptied).remove(&key) else { return };
        delete(&*self.store, vec![Deletion { key, version }]).await;
    }

    pub(crate) fn usage(&self) -> Usage {
        let Self { emptied, task, store: _ } = self;
        // If `close` runs out of time, it leaves the remaining records to the sweeps of other clients.
        let is_running = lock(task).is_some();
        vec![("records to delete", if is_running { lock(emptied).len() } else { 0 })]
    }

    pub(crate) async fn close(&self) {
        lock(&self.task).take();
        let _ = timeout(CLOSE_TIMEOUT, delete_emptied(&*self.store, &self.emptied, Instant::now())).await;
    }
}

async fn run<S: Store>(store: Arc<S>, emptied: Arc<Emptied<S::Version>>) {
    let deletions = async {
        loop {
            let cutoff = Instant::now();
            sleep(REUSE_PERIOD).await;
            delete_emptied(&*store, &emptied, cutoff).await;
        }
    };
    let sweeps = async {
        // The random start spreads the load, and lets even short-lived clients sweep occasionally.
        sleep(RETENTION.mul_f32(fastrand::f32())).await;
        loop {
            sweep(&*store).await;
            sleep(RETENTION).await;
        }
    };
    tokio::join!(deletions, sweeps);
}

async fn delete_emptied<S: Store>(store: &S, emptied: &Emptied<S::Version>, cutoff: Instant) {
    let due = lock(emptied)
        .iter()
        .filter(|(_, empty)| empty.since <= cutoff)
        .map(|(key, empty)| Deletion { key: key.clone(), version: empty.version.clone() })
        .collect();
    delete(store, due).await;
    lock(emptied).retain(|_, empty| empty.since > cutoff);
}

async fn sweep<S: Store>(store: &S) {
    let list = AssertUnwindSafe(async { store.list(Kind::Lock, "").await });
    let Ok(Ok((now, records))) = list.catch_unwind().await else { return };
    let mut abandoned = Vec::new();
    for stored in records {
        let Ok(record) = stored.record else { continue };
        let key = Kind::Lock.key(&record.name);
        if is_abandoned(record, now, store.properties().tokens) {
            abandoned.push(Deletion { key, version: stored.version });
        }
    }
    delete(store, abandoned).await;
}

/// Runs the deletions. It stops at the first error, to spare a server that is overloaded or denies deletions.
async fn delete<S: Store>(store: &S, mut deletions: Vec<Deletion<S::Version>>) {
    // Sort the deletions, because the simulation has to be deterministic and the order of a hash map is not.
    deletions.sort_by(|one, other| one.key.name.cmp(&other.key.name));
    let delete_one =
        |deletion: Deletion<S::Version>| async move { store.delete(&deletion.key, &deletion.version).await };
    // A deletion is one request and a release is two, so this keeps up with the releases.
    let limit = store.properties().holder_concurrency.div_ceil(2).max(1);
    let delete_all = stream::iter(deletions.into_iter().map(Ok)).try_for_each_concurrent(limit, delete_one);
    let _ = AssertUnwindSafe(delete_all).catch_unwind().await;
}
