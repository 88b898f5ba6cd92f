//! Caches a client's last write, so that a release can skip its read. The cached state may be outdated, so it is used
//! only for a conditional write, whose success confirms it.
//!
//! An acquire or an extension must always read: a deadline that is computed from an old time would precede the end of
//! the client's lease.
use std::time::Duration;

use lock_core::OwnerId;
use tokio::time::Instant;

use crate::expiring_map::ExpiringMap;
use crate::key::Key;
use crate::store::{Snapshot, Stored};
use crate::time::ServerTime;

/// A connection that was idle for longer may be dead, and only a read can be resent.
const MAX_AGE: Duration = Duration::from_secs(1);

struct LastWrite<V> {
    snapshot: Snapshot<V>,
    holder: String,
    /// The grant has not expired before this time.
    held_until: Instant,
}

/// The records that this client has just written, if they have one holder and no waiter. Any other record is likely to
/// change before the release.
pub(crate) struct LastWrites<V> {
    margin: Duration,
    writes: ExpiringMap<LastWrite<V>>,
}

impl<V> LastWrites<V> {
    pub(crate) fn new(margin: Duration) -> Self {
        Self { margin, writes: ExpiringMap::new(MAX_AGE) }
    }

    /// `now` is from the read that was sent at `read_at`.
    pub(crate) fn insert(&mut self, key: &Key, stored: Stored<V>, now: ServerTime, read_at: Instant) {
        if let Ok(record) = &stored.record
            && let [entry] = &record.holders[..]
            && record.queue.is_empty()
        {
            let holder = entry.owner.clone();
            let held_until = read_at + entry.deadline.since(now + self.margin);
            self.writes.insert(key, LastWrite { snapshot: Snapshot::new(now, Some(stored)), holder, held_until });
        }
    }

    /// Forgets the last write of `key`. Returns it if `owner` still holds the lock in that state.
    pub(crate) fn take(&mut self, key: &Key, owner: Option<OwnerId>) -> Option<Snapshot<V>> {
        let write = self.writes.take(key)?;
        let owner = owner?;
        let is_still_held = write.holder == owner.to_string() && Instant::now() < write.held_until;
        if is_still_held { Some(write.snapshot) } else { None }
    }
}
