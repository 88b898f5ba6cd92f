//! Caches a client's last write, so that a release can skip its read. The cached state may be outdated, so it is used
//! only for a conditional write. If that write succeeds, the state was still current.
//!
//! An acquire or an extension cannot use the cache, because it needs the server's current time. With a deadline
//! computed from an old time, the grant would expire before the client's lease does.
use std::time::Duration;

use lock_core::OwnerId;
use tokio::time::Instant;

use crate::expiring_map::ExpiringMap;
use crate::key::Key;
use crate::store::{Snapshot, Stored};
use crate::time::ServerTime;

/// How long a write is cached. A connection that was idle for longer may be dead. The first request on it then has to
/// be a read, because a read can be resent and a write cannot.
const MAX_AGE: Duration = Duration::from_secs(1);

struct LastWrite<V> {
    snapshot: Snapshot<V>,
    holder: String,
    /// The grant is certain to last until this time.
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

    /// Caches `stored`, the result of a write. `now` is the server's time from the preceding read, which was sent at
    /// `read_at`.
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

    /// Removes the cached write of `key`. Returns it if `owner` is its holder, and the grant cannot have expired yet.
    pub(crate) fn take(&mut self, key: &Key, owner: Option<OwnerId>) -> Option<Snapshot<V>> {
        let write = self.writes.take(key)?;
        let owner = owner?;
        let is_still_held = write.holder == owner.to_string() && Instant::now() < write.held_until;
        if is_still_held { Some(write.snapshot) } else { None }
    }
}
