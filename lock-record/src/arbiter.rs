//! Decides when a client writes a contended record. It affects only the timing, so safety does not depend on it.
//!
//! A client whose attempts take longer than the time between the writes of others would conflict forever. It cannot
//! announce that in the lock's record, so it stores a request for a [`Pause`] in a second record. Every few writes, the
//! client that writes the lock's record copies a new request into it. The others then delay their writes.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::{Backoff, jitter, lock};
use lock_core::{LockName, Result};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::capacity::Client;
use crate::expiring_map::Recent;
use crate::key::{Key, Kind};
use crate::record::Record;
use crate::store::{Snapshot, Store};
use crate::store_access::Records;
use crate::time::ServerTime;
use crate::traffic::{Pause, Traffic};

const MIN_BACKOFF: Duration = Duration::from_millis(5);
const BACKOFF: Backoff = Backoff::after_immediate_retry(MIN_BACKOFF, Duration::from_millis(200));

/// A client is starving after this many conflicts in a row, if they have lasted for a quarter of its longest pause.
const CONFLICTS_PER_REQUEST: u32 = 3;

/// A pause covers an attempt that has just begun, the backoff, and the next attempt.
const ATTEMPTS_PER_PAUSE: u32 = 3;

/// Clients that have seen a pause late must resume with the others. Otherwise their writes would spoil the next one.
const READS_PER_PAUSE: u32 = 6;

const WRITES_PER_CHECK: u32 = 8;

/// Without a second holder or waiter, no grant is at risk, and the checks would slow an uncontended lock.
const UNCONTENDED_WRITES_PER_CHECK: u32 = 32;

/// After this time, a write, a conflict or a request is irrelevant.
const MAX_AGE: Duration = Duration::from_secs(4);

const REQUEST_SUFFIX: &str = "/.pause";

/// A client that is about to write a record.
#[derive(Clone, Copy)]
pub(crate) struct Contender {
    pub(crate) client: Client,
    pub(crate) is_extension: bool,
    /// The longest that it can wait for one pause.
    pub(crate) max_pause: Duration,
}

impl Contender {
    fn attempt_time(self) -> Duration {
        self.client.attempt_time.max(MIN_BACKOFF)
    }

    fn needed_pause(self) -> Duration {
        self.attempt_time() * ATTEMPTS_PER_PAUSE
    }

    /// Returns whether it may replace `stored` with `record` during `pause`.
    fn is_exempt(self, is_starving: bool, pause: Pause, stored: &Record, record: &Record, now: ServerTime) -> bool {
        match stored.overdue_holders(now) {
            _ if pause.client == self.client.id => true,
            // In a large crowd all clients are starving, so only those of about the requester's speed share its pause.
            0 => is_starving && self.client.attempt_time * ATTEMPTS_PER_PAUSE * 3 / 2 >= pause.duration(),
            overdue => record.overdue_holders(now) < overdue,
        }
    }
}

/// A client's attempts at one record since the last that has succeeded.
struct Attempts {
    first_conflict: Option<Instant>,
    conflicts: u32,
    backoff: Backoff,
    /// The ID and the start of the last pause for which it has waited.
    pause: Option<(u32, Instant)>,
    /// Set once the client is starving.
    request: Option<AbortOnDropHandle<()>>,
}

pub(crate) struct Arbiter<S: Store> {
    records: Arc<Records<S>>,
    attempts: Mutex<Recent<Attempts>>,
}

impl<S: Store> Arbiter<S> {
    pub(crate) fn new(records: Arc<Records<S>>) -> Self {
        Self { records, attempts: Mutex::new(Recent::new(MAX_AGE)) }
    }

    /// Updates the traffic of a record that is about to be written. Returns a delay if the write has to wait.
    pub(crate) async fn before_write(
        &self,
        key: &Key,
        snapshot: &Snapshot<S::Version>,
        record: &mut Record,
        contender: Contender,
    ) -> Option<Duration> {
        let stored = snapshot.stored.as_ref()?.record.as_ref().ok()?;
        if key.kind != Kind::Lock || !is_recent(&self.records, stored, snapshot.now) {
            record.traffic = Traffic::default();
            return None;
        }
        if let Some(pause) = record.traffic.pause
            && let is_starving = self.with_attempts(key, |attempts| attempts.request.is_some())
            && !contender.is_exempt(is_starving, pause, stored, record, snapshot.now)
            && let Some(waited) = self.with_attempts(key, |attempts| attempts.wait_for(pause, contender))
        {
            // An extension may request a much longer TTL than its lease has.
            let margin = self.records.store.properties().margin();
            let changed = stored.holders.iter().filter(|entry| !record.holders.contains(entry));
            let limits = changed.filter_map(|entry| entry.ttl(margin)).map(max_pause);
            let duration = limits.fold(pause.duration().min(contender.max_pause), Ord::min);
            if waited < duration {
                return Some((duration - waited).min(duration / READS_PER_PAUSE).max(MIN_BACKOFF));
            }
            record.traffic.pause = None;
        }
        let is_contended = stored.holders.len() + stored.queue.waiters.len() > 1;
        let interval = if is_contended { WRITES_PER_CHECK } else { UNCONTENDED_WRITES_PER_CHECK };
        record.traffic.writes = record.traffic.writes.saturating_add(1);
        if record.traffic.writes >= interval && contender.attempt_time() < contender.max_pause {
            let limit = contender.max_pause.min(contender.needed_pause());
            let request = timeout(limit, read_request(&self.records, key)).await;
            record.traffic.serve(request.ok().flatten());
        }
        None
    }

    /// Returns the backoff, and requests a pause if the client is starving. `served` is the record's last pause.
    pub(crate) fn on_conflict(&self, key: &Key, served: Option<u32>, contender: Contender) -> Duration {
        let attempt_time = contender.attempt_time();
        self.with_attempts(key, |attempts| {
            attempts.conflicts += 1;
            let elapsed = attempts.first_conflict.get_or_insert_with(Instant::now).elapsed();
            let is_due = attempts.conflicts >= CONFLICTS_PER_REQUEST && elapsed >= contender.max_pause / 4;
            if is_due && key.kind == Kind::Lock {
                let millis = contender.needed_pause().as_millis() as u64;
                let pause = Pause { id: fastrand::u32(..), client: contender.client.id, millis };
                let request = write_request(Arc::clone(&self.records), request_key(key), pause, served);
                // It is repeated if the conflicts continue.
                let task = tokio::spawn(async { _ = timeout(MAX_AGE, request).await });
                attempts.request = Some(AbortOnDropHandle::new(task));
                attempts.conflicts = 0;
            }
            let backoff = attempts.backoff.advance();
            jitter(if attempts.request.is_some() { backoff.min(attempt_time) } else { backoff }, fastrand::f32())
        })
    }

    pub(crate) fn on_success(&self, key: &Key) {
        lock(&self.attempts).take(key);
    }

    pub(crate) fn close(&self) {
        lock(&self.attempts).clear();
    }

    fn with_attempts<T>(&self, key: &Key, change: impl FnOnce(&mut Attempts) -> T) -> T {
        let mut all = lock(&self.attempts);
        let mut attempts = all.take(key).unwrap_or_else(Attempts::new);
        let result = change(&mut attempts);
        all.insert(key, attempts);
        result
    }
}

impl Attempts {
    fn new() -> Self {
        Self { first_conflict: None, conflicts: 0, backoff: BACKOFF, pause: None, request: None }
    }

    /// Returns how long the contender has waited for `pause`, or `None` if it is an extension's second one.
    fn wait_for(&mut self, pause: Pause, contender: Contender) -> Option<Duration> {
        self.pause.take_if(|(id, _)| *id != pause.id && !contender.is_extension);
        let (id, seen_at) = *self.pause.get_or_insert((pause.id, Instant::now()));
        (id == pause.id).then(|| seen_at.elapsed())
    }
}

/// Returns how long a claim can wait for a pause, which uses up a part of its lease.
pub(crate) fn max_pause(ttl: Duration) -> Duration {
    ttl / 8
}

fn is_recent<S: Store>(records: &Records<S>, record: &Record, now: ServerTime) -> bool {
    now.since(record.written) < MAX_AGE + records.store.properties().margin()
}

/// If long names share a key, or a lock has it too, that can only cause a needless pause or conflict.
fn request_key(key: &Key) -> Key {
    let mut name = key.name.to_string();
    while name.len() + REQUEST_SUFFIX.len() > LockName::MAX_BYTES {
        name.pop();
    }
    Kind::Lock.key(&LockName::new(name + REQUEST_SUFFIX).expect("the name is valid"))
}

/// Ignores errors, since the client may have permissions only for the lock's own record.
async fn read_request<S: Store>(records: &Records<S>, key: &Key) -> Option<Pause> {
    let key = request_key(key);
    let snapshot = records.read(&key).await.ok()?;
    let record = snapshot.record(&key).ok()?;
    if is_recent(records, &record, snapshot.now) { record.request } else { None }
}

/// Keeps a pending request for a pause that is at least as long.
async fn write_request<S: Store>(records: Arc<Records<S>>, key: Key, pause: Pause, served: Option<u32>) -> Result<()> {
    let snapshot = records.read(&key).await?;
    let mut record = snapshot.record(&key)?;
    let suffices = |other: Pause| Some(other.id) != served && other.millis >= pause.millis;
    if !(record.request.is_some_and(suffices) && is_recent(&records, &record, snapshot.now)) {
        record.request = Some(pause);
        records.write(&key, &snapshot, &mut record).await?;
    }
    Ok(())
}
