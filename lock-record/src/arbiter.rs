//! Decides when a client writes a contended record. This module affects only timing, so safety does not depend on it.
//!
//! If a client's attempts take longer than the gaps between the writes of other clients, its writes would conflict
//! forever. Such a client is *starving*. It cannot announce that in the lock's record, which it fails to write, so it
//! stores a request for a [`Pause`] in a second record.
//!
//! Every few writes, a client that writes the lock's record first reads the second record, and copies any new request
//! into the lock's record. Clients that see the pause there delay their writes.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::{Backoff, jitter, lock, max_pause};
use lock_core::{LockName, Result};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::capacity::Client;
use crate::expiring_map::ExpiringMap;
use crate::key::{Key, Kind};
use crate::record::Record;
use crate::store::{Snapshot, Store};
use crate::store_access::StoreAccess;
use crate::time::ServerTime;
use crate::traffic::{Pause, Traffic};

const MIN_BACKOFF: Duration = Duration::from_millis(5);
const BACKOFF: Backoff = Backoff::after_immediate_retry(MIN_BACKOFF, Duration::from_millis(200));

/// A client is starving after this many conflicts in a row, if the conflicts have also lasted for a quarter of its
/// `max_pause`. It then requests a pause.
const CONFLICTS_PER_REQUEST: u32 = 3;

/// The length of a pause, in attempts of the requester. It has to cover an attempt that has just begun, the backoff,
/// and the next attempt.
const ATTEMPTS_PER_PAUSE: u32 = 3;

/// How often a client rereads the record during a pause, to check whether the pause has ended. A client that saw the
/// pause late has to resume together with the others, or its writes would disturb the next pause.
const READS_PER_PAUSE: u32 = 6;

/// How many writes of a lock's record pass between two checks for a requested pause.
const WRITES_PER_CHECK: u32 = 8;

/// Replaces `WRITES_PER_CHECK` if the record has at most one holder or waiter. No grant is at risk then, and frequent
/// checks would slow down an uncontended lock.
const UNCONTENDED_WRITES_PER_CHECK: u32 = 32;

/// After this time, a write, a conflict or a request is irrelevant.
const MAX_AGE: Duration = Duration::from_secs(4);

const REQUEST_SUFFIX: &str = "/.pause";

/// A client that is about to write a record.
#[derive(Clone, Copy)]
pub(crate) struct Contender {
    pub(crate) client: Client,
    pub(crate) is_extension: bool,
    /// The longest time that the client can wait for one pause.
    pub(crate) max_pause: Duration,
}

impl Contender {
    fn attempt_time(self) -> Duration {
        self.client.attempt_time.max(MIN_BACKOFF)
    }

    fn needed_pause(self) -> Duration {
        self.attempt_time() * ATTEMPTS_PER_PAUSE
    }

    /// Returns whether this client may replace `stored` with `record` during `pause`.
    fn is_exempt(self, is_starving: bool, pause: Pause, stored: &Record, record: &Record, now: ServerTime) -> bool {
        if pause.client == self.client.id {
            return true;
        }
        // While holders are overdue, only a write that extends or releases one of them is exempt.
        let overdue = stored.overdue_holders(now);
        if overdue > 0 {
            return record.overdue_holders(now) < overdue;
        }
        // Under heavy contention all clients starve, so starving alone does not exempt a client. It also has to be
        // about as slow as the requester.
        let own_pause = self.client.attempt_time * ATTEMPTS_PER_PAUSE;
        let is_similarly_slow = own_pause * 3 / 2 >= pause.duration();
        is_starving && is_similarly_slow
    }
}

/// A client's attempts at one record since its last success.
struct Attempts {
    first_conflict: Option<Instant>,
    conflicts: u32,
    backoff: Backoff,
    /// The last pause for which the client has waited.
    pause: Option<SeenPause>,
    /// The task that writes the request for a pause. It is `Some` once the client is starving.
    request: Option<AbortOnDropHandle<()>>,
}

#[derive(Clone, Copy)]
struct SeenPause {
    id: u32,
    seen_at: Instant,
}

pub(crate) struct Arbiter<S: Store> {
    records: Arc<StoreAccess<S>>,
    attempts: Mutex<ExpiringMap<Attempts>>,
}

impl<S: Store> Arbiter<S> {
    pub(crate) fn new(records: Arc<StoreAccess<S>>) -> Self {
        Self { records, attempts: Mutex::new(ExpiringMap::new(MAX_AGE)) }
    }

    /// Updates `record.traffic` before `record` is written. Returns a delay if a pause holds back the write.
    pub(crate) async fn before_write(
        &self,
        key: &Key,
        snapshot: &Snapshot<S::Version>,
        record: &mut Record,
        contender: Contender,
    ) -> Option<Duration> {
        let stored = snapshot.valid_record()?;
        if key.kind != Kind::Lock || !is_recent(&self.records, stored, snapshot.now) {
            record.traffic = Traffic::default();
            return None;
        }
        if let Some(delay) = self.apply_pause(key, stored, record, snapshot.now, contender) {
            return Some(delay);
        }

        let is_contended = stored.holders.len() + stored.queue.waiters.len() > 1;
        let interval = if is_contended { WRITES_PER_CHECK } else { UNCONTENDED_WRITES_PER_CHECK };
        record.traffic.writes = record.traffic.writes.saturating_add(1);
        if record.traffic.writes >= interval && contender.attempt_time() < contender.max_pause {
            let limit = contender.max_pause.min(contender.needed_pause());
            let request = timeout(limit, read_request(&self.records, key)).await.unwrap_or(None);
            record.traffic.serve(request);
        }
        None
    }

    /// Returns the delay before the next attempt, if the record's pause holds back this write. Once the client has
    /// waited for the whole pause, this method removes the pause from `record`.
    fn apply_pause(
        &self,
        key: &Key,
        stored: &Record,
        record: &mut Record,
        now: ServerTime,
        contender: Contender,
    ) -> Option<Duration> {
        let pause = record.traffic.pause?;
        let is_starving = self.with_attempts(key, |attempts| attempts.request.is_some());
        if contender.is_exempt(is_starving, pause, stored, record, now) {
            return None;
        }
        let waited = self.with_attempts(key, |attempts| attempts.wait_for(pause, contender))?;

        // The stored TTL of each entry that this write changes also limits the wait, since it can be much shorter than
        // the TTL that its call requests.
        let margin = self.records.store.properties().margin();
        let mut duration = pause.duration().min(contender.max_pause);
        for entry in &stored.holders {
            let is_changed = !record.holders.contains(entry);
            if is_changed && let Some(ttl) = entry.ttl(margin) {
                duration = duration.min(max_pause(ttl));
            }
        }

        if waited < duration {
            let remaining = duration - waited;
            let read_interval = duration / READS_PER_PAUSE;
            return Some(remaining.min(read_interval).max(MIN_BACKOFF));
        }
        record.traffic.pause = None;
        None
    }

    /// Returns the backoff after a failure to replace `snapshot`, and requests a pause if the client is starving.
    pub(crate) fn on_conflict(&self, key: &Key, snapshot: &Snapshot<S::Version>, contender: Contender) -> Duration {
        let attempt_time = contender.attempt_time();
        self.with_attempts(key, |attempts| {
            attempts.conflicts += 1;
            let elapsed = attempts.first_conflict.get_or_insert_with(Instant::now).elapsed();
            let is_due = attempts.conflicts >= CONFLICTS_PER_REQUEST && elapsed >= contender.max_pause / 4;
            if is_due && key.kind == Kind::Lock {
                attempts.request = Some(self.request_pause(key, snapshot, contender));
                attempts.conflicts = 0;
            }

            let mut backoff = attempts.backoff.advance();
            if attempts.request.is_some() {
                // A longer backoff could miss the requested pause.
                backoff = backoff.min(attempt_time);
            }
            jitter(backoff, fastrand::f32())
        })
    }

    /// Writes a request for a pause in the background. Errors are ignored, since further conflicts repeat the request.
    fn request_pause(&self, key: &Key, snapshot: &Snapshot<S::Version>, contender: Contender) -> AbortOnDropHandle<()> {
        let millis = contender.needed_pause().as_millis() as u64;
        let pause = Pause { id: fastrand::u32(..), client: contender.client.id, millis };
        let served = snapshot.valid_record().and_then(|record| record.traffic.served);
        let request = write_request(Arc::clone(&self.records), request_key(key), pause, served, snapshot.now);
        AbortOnDropHandle::new(tokio::spawn(async { _ = timeout(MAX_AGE, request).await }))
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

    /// Returns how long the contender has waited for `pause`, or `None` if it need not wait.
    fn wait_for(&mut self, pause: Pause, contender: Contender) -> Option<Duration> {
        let seen = match self.pause {
            Some(seen) if seen.id == pause.id => seen,
            // An extension waits for at most one pause.
            Some(_) if contender.is_extension => return None,
            _ => SeenPause { id: pause.id, seen_at: Instant::now() },
        };
        self.pause = Some(seen);
        Some(seen.seen_at.elapsed())
    }
}

fn is_recent<S: Store>(records: &StoreAccess<S>, record: &Record, now: ServerTime) -> bool {
    now.since(record.written) < MAX_AGE + records.store.properties().margin()
}

/// Returns the key of the record that stores a lock's pause requests.
///
/// A long name is truncated to make room for the suffix. The key may thus collide with the request key of another lock,
/// or with the key of a real lock. That can only cause a needless pause or conflict.
fn request_key(key: &Key) -> Key {
    let mut name = key.name.to_string();
    while name.len() + REQUEST_SUFFIX.len() > LockName::MAX_BYTES {
        name.pop();
    }
    Kind::Lock.key(&LockName::new(name + REQUEST_SUFFIX).expect("the name is valid"))
}

/// Returns the pause that was recently requested for a lock, if any. Errors are ignored, since the client may have
/// permissions only for the lock's own record.
async fn read_request<S: Store>(records: &StoreAccess<S>, key: &Key) -> Option<Pause> {
    let key = request_key(key);
    let snapshot = records.read(&key).await.ok()?;
    let record = snapshot.record(&key).ok()?;
    if is_recent(records, &record, snapshot.now) { record.request } else { None }
}

/// Stores a request for `pause`, unless a recent request for a pause that is at least as long has not been served yet.
/// `served` is the ID of the last pause in the lock's record, which was read at `read_at`.
async fn write_request<S: Store>(
    records: Arc<StoreAccess<S>>,
    key: Key,
    pause: Pause,
    served: Option<u32>,
    read_at: ServerTime,
) -> Result<()> {
    let mut snapshot = records.read(&key).await?;
    // The time that comes with a missing record may lag. With that time, the first request could look outdated.
    snapshot.now = snapshot.now.max(read_at);
    let mut record = snapshot.record(&key)?;
    if let Some(other) = record.request
        && Some(other.id) != served
        && other.millis >= pause.millis
        && is_recent(&records, &record, snapshot.now)
    {
        return Ok(());
    }
    record.request = Some(pause);
    records.write(&key, &snapshot, &mut record).await?;
    Ok(())
}

#[cfg(test)]
mod tests;
