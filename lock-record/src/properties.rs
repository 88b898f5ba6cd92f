use std::time::Duration;

use lock_core::Notice;

/// The facts about a store from which deadlines and capabilities follow.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Properties {
    /// See [`Capabilities::assumption`](lock_core::Capabilities::assumption).
    pub assumption: &'static str,
    /// The unit to which the server's time is rounded down.
    pub clock_step: Duration,
    /// The largest difference between the clocks of two servers.
    pub clock_skew: Duration,
    /// Where fencing tokens come from.
    pub tokens: TokenSource,
    /// How many readers fit in a record, by default 256. Each needs up to 1 KiB, and so do up to 16 waiters.
    pub max_holders: usize,
    /// How many extensions and releases a client runs concurrently, by default 16. It runs up to 16 other calls.
    pub holder_concurrency: usize,
    /// `Push` if the server notifies `watch` of each change.
    pub notice: Notice,
    /// Whether the store implements `delete`.
    pub can_delete: bool,
    /// Whether all waiters queue, and can be listed. That costs each a write per third of its TTL. By default, a waiter
    /// queues only after another claim was granted the lock.
    pub has_cheap_writes: bool,
}

impl Properties {
    /// Describes a store with one clock, tokens from that clock, and neither `watch` nor `delete`.
    pub fn new(assumption: &'static str, clock_step: Duration) -> Self {
        Self {
            assumption,
            clock_step,
            clock_skew: Duration::ZERO,
            tokens: TokenSource::Clock,
            max_holders: 256,
            holder_concurrency: 16,
            notice: Notice::Poll,
            can_delete: false,
            has_cheap_writes: false,
        }
    }

    /// Returns how far a reading of the time can be behind any server's clock. Each deadline includes it.
    pub fn margin(&self) -> Duration {
        self.clock_step + self.clock_skew
    }
}

/// Where fencing tokens come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenSource {
    /// The [revision](crate::Stored::revision) that the granting write replaces.
    Revision,
    /// The server's time in microseconds, or the last token plus 1 if that is higher.
    Clock,
}
