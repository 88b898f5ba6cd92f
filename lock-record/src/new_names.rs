//! Lets a client that keeps acquiring new names create their records without a read.
//!
//! Such a write needs the server's time, which is estimated from a recent read. Safety does not depend on the estimate.
//! The store reports its actual time, and the grant's TTL is corrected by the difference. The store also refuses the
//! write if its time is more than a *window* past the estimate, which keeps that correction small.
use std::time::Duration;

use tokio::time::Instant;

use crate::store::{Snapshot, Stored};
use crate::time::ServerTime;

/// How long a read is used. As in [`last_write`](crate::last_write), a connection that was idle for longer may be dead.
const MAX_AGE: Duration = Duration::from_secs(1);

/// What the window allows for scheduling, in addition to the time of the requests.
const JITTER: Duration = Duration::from_millis(10);

/// The window may take at most this fraction of a TTL.
const WINDOWS_PER_TTL: u32 = 20;

/// How long after its window the response to a write is overdue.
const RESPONSE_DELAY: Duration = Duration::from_secs(1);

/// Returns how long a write with this window waits for its response, before the call starts again with a read.
///
/// A store resends a read if its connection is dead, but never a write, so skipping the read could otherwise cost the
/// whole request timeout. Giving up is safe: the write can only create the record, so either the next attempt finds its
/// grant, or the write conflicts with the record that the next attempt finds or creates.
pub(crate) fn response_timeout(window: Duration) -> Duration {
    window + RESPONSE_DELAY
}

#[derive(Default)]
pub(crate) struct NewNames {
    /// The last read of a name that was new to the client, if that name had no record.
    last_read: Option<Read>,
}

struct Read {
    sent_at: Instant,
    duration: Duration,
    now: ServerTime,
}

impl NewNames {
    /// Records the read of a name that is new to the client.
    pub(crate) fn record_read<V>(&mut self, snapshot: &Snapshot<V>, sent_at: Instant) {
        let read = Read { sent_at, duration: sent_at.elapsed(), now: snapshot.now };
        self.last_read = if snapshot.stored.is_none() { Some(read) } else { None };
    }

    /// Returns what a read of another new name would probably return, or `None` if the client has to read.
    pub(crate) fn guess<V>(&self, ttl: Duration, attempt_time: Duration) -> Option<Snapshot<V>> {
        let read = self.last_read.as_ref()?;
        let age = read.sent_at.elapsed();
        let window = attempt_time * 2 + JITTER;
        // The estimate can be ahead of the server by the duration of the read.
        if age >= MAX_AGE || read.duration > window || window > ttl / WINDOWS_PER_TTL {
            return None;
        }
        Some(Snapshot { now: read.now + age, stored: None, window: Some(window) })
    }

    pub(crate) fn record_wrong_guess(&mut self) {
        self.last_read = None;
    }
}

/// The estimate on which a write was based, and the server's time during that write.
#[derive(Clone, Copy)]
pub(crate) struct Correction {
    estimated: ServerTime,
    pub(crate) actual: ServerTime,
}

impl Correction {
    /// Returns `None` if `snapshot` is from a read.
    pub(crate) fn after_write<V>(snapshot: &Snapshot<V>, written: &Stored<V>) -> Option<Self> {
        // If the store has not reported its time, assume the latest at which it would have accepted the write.
        let latest = snapshot.now + snapshot.window?;
        Some(Self { estimated: snapshot.now, actual: written.time.unwrap_or(latest) })
    }

    /// Returns what was left of a grant with this TTL during the write.
    pub(crate) fn remaining(self, ttl: Duration) -> Duration {
        (self.estimated + ttl).since(self.actual)
    }
}
