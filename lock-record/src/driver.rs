//! Runs decisions on a store: read, decide, write conditionally, and start again after a conflict.
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use lock_core::internal::lock;
use lock_core::{Error, OwnerId, Result, Timeouts, Watching};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use crate::Usage;
use crate::arbiter::{Arbiter, Contender};
use crate::capacity::Client;
use crate::key::Key;
use crate::lanes::{Lane, Lanes};
use crate::last_write::LastWrites;
use crate::latency::Latency;
use crate::new_names::{self, Correction, NewNames};
use crate::record::Record;
use crate::retries::Retries;
use crate::rules::Transaction;
use crate::store::{Snapshot, Store, Stored};
use crate::store_access::StoreAccess;
use crate::time::ServerTime;

/// The estimated round trips of a request that first has to connect, with TCP, TLS and authentication.
const ROUND_TRIPS_WITH_CONNECT: u32 = 5;

#[expect(clippy::large_enum_variant, reason = "nearly every decision is a commit")]
pub(crate) enum Decision<T> {
    /// Create an empty record, and decide again. The record is created empty so that a write which arrives late cannot
    /// create a grant.
    Create,
    /// Write the record if it is `Some`, and then return the result.
    Commit(Option<Record>, T),
}

/// How an attempt runs.
#[derive(Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) lane: Lane,
    /// The longest time that the attempt may wait for a pause that another client has requested. The wait is also
    /// limited to a quarter of the request timeout.
    pub(crate) max_pause: Duration,
    /// If the attempt does nothing but release one claim, the owner of that claim.
    pub(crate) released_owner: Option<OwnerId>,
    /// If the attempt does nothing but acquire a name that is new to the client, the TTL of that claim.
    pub(crate) new_name_ttl: Option<Duration>,
}

pub(crate) enum Attempted<T> {
    /// The decision is stored. It needs a correction if it was based on an estimate of the time.
    Done(T, Option<Correction>),
    Retry(Retry<T>),
}

/// Why an attempt has not stored its decision.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// Another client has requested a pause in the writes.
    Pause,
    /// The record has changed since the attempt's read. The change can be the attempt's own write, if a proxy has
    /// resent that write.
    Conflict,
    /// The attempt skipped its read, and the record was not in the assumed state, or a creation got no response.
    /// `nonce` is the nonce that the attempt wrote. If the record now has it, the write took effect.
    ConflictWithoutRead { nonce: String },
}

pub(crate) struct Retry<T> {
    pub(crate) delay: Duration,
    pub(crate) obstacle: Obstacle,
    /// What the result would have been.
    pub(crate) unconfirmed: Option<T>,
}

pub(crate) struct Driver<S: Store> {
    pub(crate) store: Arc<S>,
    pub(crate) timeouts: Mutex<Timeouts>,
    id: u32,
    pub(crate) records: Arc<StoreAccess<S>>,
    arbiter: Arbiter<S>,
    latency: Mutex<Latency>,
    last_writes: Mutex<LastWrites<S::Version>>,
    new_names: Mutex<NewNames>,
    lanes: Lanes,
}

impl<S: Store> Driver<S> {
    pub(crate) fn new(store: S) -> Self {
        let store = Arc::new(store);
        let records = Arc::new(StoreAccess::new(Arc::clone(&store)));
        let properties = store.properties();
        Self {
            store,
            timeouts: Mutex::default(),
            id: fastrand::u32(..),
            arbiter: Arbiter::new(Arc::clone(&records)),
            records,
            latency: Mutex::default(),
            last_writes: Mutex::new(LastWrites::new(properties.margin())),
            new_names: Mutex::default(),
            lanes: Lanes::new(&properties),
        }
    }

    pub(crate) fn client(&self) -> Client {
        Client { id: self.id, attempt_time: lock(&self.latency).attempt_time() }
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        lock(&self.timeouts).request_timeout()
    }

    pub(crate) fn usage(&self) -> Usage {
        // `arbiter` and `last_writes` are caches, whose later entries prune the expired ones.
        let Self { store, records, lanes, arbiter: _, last_writes: _, new_names: _, timeouts: _, id: _, latency: _ } =
            self;
        let StoreAccess { cleanup, store: _ } = &**records;
        [lanes.usage(&store.properties()), cleanup.usage()].concat()
    }

    pub(crate) async fn close(&self) {
        self.arbiter.close();
        self.records.cleanup.close().await;
        self.store.close();
    }

    pub(crate) async fn read(&self, lane: Lane, key: &Key) -> Result<Snapshot<S::Version>> {
        let _permit = self.enter(lane).await?;
        self.records.read(key).await
    }

    pub(crate) fn transaction(&self, key: &Key, snapshot: &Snapshot<S::Version>) -> Result<Transaction> {
        let record = snapshot.record(key)?;
        Ok(Transaction::new(self.store.properties(), self.client(), snapshot.now, snapshot.revision(), &record))
    }

    /// Calls `decide` with the current state until its decision is stored.
    pub(crate) async fn update<T>(
        &self,
        key: &Key,
        decide: impl Fn(&Snapshot<S::Version>) -> Result<Decision<T>>,
    ) -> Result<T> {
        let plan = Plan { lane: Lane::Others, max_pause: Duration::MAX, released_owner: None, new_name_ttl: None };
        let mut retries = Retries::default();
        loop {
            match self.attempt(key, plan, &decide).await.map_err(|error| retries.fail(error))? {
                Attempted::Done(result, _) => return Ok(result),
                Attempted::Retry(Retry { delay, .. }) => {
                    retries.allow_another(self.request_timeout(), delay, self.client().attempt_time)?;
                    sleep(delay).await;
                }
            }
        }
    }

    /// Calls `decide` with the current state, and tries once to store its decision.
    pub(crate) async fn attempt<T>(
        &self,
        key: &Key,
        plan: Plan,
        decide: impl Fn(&Snapshot<S::Version>) -> Result<Decision<T>>,
    ) -> Result<Attempted<T>> {
        let permit = self.enter(plan.lane).await?;
        let holder_permit = if let Lane::Releases = plan.lane { Some(self.enter(Lane::Holders).await?) } else { None };
        let mut attempt = pin!(self.read_and_write(key, plan, decide));
        if let Lane::Holders = plan.lane {
            // An extension keeps waiting for its response after the request timeout. But it gives up its permit at that
            // point, so that a dead connection does not block other extensions.
            if let Ok(attempted) = timeout(self.request_timeout(), &mut attempt).await {
                return attempted;
            }
            drop(permit);
            drop(holder_permit);
        }
        attempt.await
    }

    async fn read_and_write<T>(
        &self,
        key: &Key,
        plan: Plan,
        decide: impl Fn(&Snapshot<S::Version>) -> Result<Decision<T>>,
    ) -> Result<Attempted<T>> {
        let started_at = Instant::now();
        let assumed = self.assumed_state(key, plan);
        let skips_read = assumed.is_some();
        let mut snapshot = match assumed {
            Some(snapshot) => snapshot,
            None => self.measure(Latency::add_read, self.records.read(key)).await?,
        };
        if plan.new_name_ttl.is_some() && !skips_read {
            lock(&self.new_names).record_read(&snapshot, started_at);
        }
        let contender = Contender {
            client: self.client(),
            is_extension: matches!(plan.lane, Lane::Holders),
            max_pause: plan.max_pause.min(self.request_timeout() / 4),
        };

        let (change, result) = loop {
            if let Decision::Commit(change, result) = decide(&snapshot)? {
                break (change, result);
            }
            let is_created = self.create(key, &mut snapshot).await?;
            if !is_created {
                let delay = self.arbiter.on_conflict(key, &snapshot, contender);
                return Ok(Attempted::Retry(Retry { delay, obstacle: Obstacle::Conflict, unconfirmed: None }));
            }
        };

        let mut correction = None;
        if let Some(mut record) = change {
            if let Some(delay) = self.arbiter.before_write(key, &snapshot, &mut record, contender).await {
                return Ok(Attempted::Retry(Retry { delay, obstacle: Obstacle::Pause, unconfirmed: Some(result) }));
            }
            let Some(stored) = self.write(key, &snapshot, &mut record).await? else {
                if snapshot.window.is_some() {
                    lock(&self.new_names).record_wrong_guess();
                }
                let delay = self.arbiter.on_conflict(key, &snapshot, contender);
                let obstacle =
                    if skips_read { Obstacle::ConflictWithoutRead { nonce: record.nonce } } else { Obstacle::Conflict };
                return Ok(Attempted::Retry(Retry { delay, obstacle, unconfirmed: Some(result) }));
            };
            correction = Correction::after_write(&snapshot, &stored);
            if self.store.can_skip_read() {
                let now = correction.map_or(snapshot.now, |correction| correction.actual);
                lock(&self.last_writes).insert(key, stored, now, started_at);
            }
        }
        self.arbiter.on_success(key);
        Ok(Attempted::Done(result, correction))
    }

    /// Replaces the state in `snapshot` with `record`. Returns `None` if the call has to start again with a read.
    async fn write(
        &self,
        key: &Key,
        snapshot: &Snapshot<S::Version>,
        record: &mut Record,
    ) -> Result<Option<Stored<S::Version>>> {
        let write = self.measure(Latency::add_write, self.records.write(key, snapshot, record));
        match snapshot.window {
            Some(window) => timeout(new_names::response_timeout(window), write).await.unwrap_or(Ok(None)),
            None => write.await,
        }
    }

    /// Returns the state that the record probably has, if the attempt may replace it without a read.
    fn assumed_state(&self, key: &Key, plan: Plan) -> Option<Snapshot<S::Version>> {
        let last_write = lock(&self.last_writes).take(key, plan.released_owner);
        if !self.store.can_skip_read() {
            return None;
        }
        match plan.new_name_ttl {
            Some(ttl) if self.store.properties().creates_with_holders => {
                lock(&self.new_names).guess(ttl, self.client().attempt_time)
            }
            _ => last_write,
        }
    }

    /// Creates an empty record, and puts it into `snapshot`. Returns `false` after a conflict.
    async fn create(&self, key: &Key, snapshot: &mut Snapshot<S::Version>) -> Result<bool> {
        let created = self.records.write(key, snapshot, &mut Record::new(key.name.clone())).await;
        let Some(created) = created.map_err(Error::without_effect)? else { return Ok(false) };
        if let Some(time) = created.time {
            snapshot.now = snapshot.now.max(time);
        }
        snapshot.stored = Some(created);
        Ok(true)
    }

    /// Runs `request`, and passes the duration of one round trip to `add`, which records it in the client's latency.
    async fn measure<T>(&self, add: fn(&mut Latency, Duration), request: impl Future<Output = Result<T>>) -> Result<T> {
        let round_trips = if self.store.needs_connection() { ROUND_TRIPS_WITH_CONNECT } else { 1 };
        let started_at = Instant::now();
        let response = request.await?;
        add(&mut lock(&self.latency), started_at.elapsed() / round_trips);
        Ok(response)
    }

    async fn enter(&self, lane: Lane) -> Result<SemaphorePermit<'_>> {
        let timeouts = *lock(&self.timeouts);
        self.lanes.enter(lane, timeouts, self.store.needs_connection()).await
    }

    /// Waits until the record satisfies `condition`, or the subscription breaks. An entry that merely expires does not
    /// end the wait.
    pub(crate) async fn watch(&self, key: &Key, what: Watching, condition: impl Fn(Record, ServerTime) -> bool) {
        let Some(mut changes) = self.store.watch(key, what).await else { return pending().await };
        // A failed read is ignored. Returning would make the caller send a request, so that each failed request would
        // trigger another one.
        let mut now = ServerTime(0);
        let mut read_revision = None;
        if let Ok(snapshot) = self.read(Lane::Watches, key).await {
            if snapshot.record(key).is_ok_and(|record| condition(record, snapshot.now)) {
                return;
            }
            now = snapshot.now;
            read_revision = snapshot.revision();
        }

        while let Some(change) = changes.next().await {
            let is_stale = change.revision.is_some() && change.revision <= read_revision;
            if is_stale {
                continue;
            }
            // If the record is invalid, end the watch. The caller's next request reports the error.
            let Ok(record) = change.record else { return };
            if condition(record, now) {
                return;
            }
        }
    }
}
