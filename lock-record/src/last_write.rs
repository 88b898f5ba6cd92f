//! Lets a release skip its read. Only the success of its write confirms the state, so no other result comes from here.
//!
//! An acquire or an extension must not skip it: a deadline that follows from an old time expires before the lease.
use std::time::Duration;

use lock_core::OwnerId;
use tokio::time::Instant;

use crate::expiring_map::Recent;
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

/// The records that this client has just written, with one holder and no waiter. Others have probably changed.
pub(crate) struct LastWrites<V> {
    margin: Duration,
    writes: Recent<LastWrite<V>>,
}

impl<V> LastWrites<V> {
    pub(crate) fn new(margin: Duration) -> Self {
        Self { margin, writes: Recent::new(MAX_AGE) }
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
        (write.holder == owner?.to_string() && Instant::now() < write.held_until).then_some(write.snapshot)
    }
}
