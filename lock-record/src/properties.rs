use std::time::Duration;

use lock_core::{Fencing, Notice, Restart};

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
    /// What an acknowledged write survives. If this is `None`, the store is assumed to write to disk, and to assign any
    /// [revisions](TokenSource::Revision) by consensus.
    pub durability: Option<Durability>,
    /// How many readers fit in a record, by default 256. Each reader needs up to 1 KiB, as does each of up to 16
    /// waiters.
    pub max_holders: usize,
    /// How many extensions and releases a client runs concurrently, by default 16. It runs up to 16 other calls.
    pub holder_concurrency: usize,
    /// `Push` if the server notifies `watch` of each change.
    pub notice: Notice,
    /// Whether the store implements `delete`.
    pub can_delete: bool,
    /// Whether all waiters queue, and can be listed. Each waiter then writes three times per TTL. By default, a waiter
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
            durability: None,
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

    /// Returns the guarantee for fencing tokens.
    pub(crate) fn fencing(&self) -> Fencing {
        match (self.tokens, self.durability) {
            (TokenSource::Clock, Some(Durability::Memory)) => Fencing::ClockAssisted,
            (TokenSource::Clock, _) => Fencing::DurableClockAssisted,
            (TokenSource::Revision, Some(Durability::Memory)) => Fencing::BestEffort,
            (TokenSource::Revision, Some(Durability::Disk)) => Fencing::Durable,
            (TokenSource::Revision, Some(Durability::Consensus) | None) => Fencing::Consensus,
        }
    }

    /// Returns what survives a restart of the server.
    pub(crate) fn restart(&self) -> Restart {
        if self.durability != Some(Durability::Memory) {
            return Restart::Everything;
        }
        match self.tokens {
            TokenSource::Clock => Restart::Tokens,
            TokenSource::Revision => Restart::Nothing,
        }
    }
}

/// Where a write is when the store acknowledges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// It may be only in memory, so a crash can lose it.
    Memory,
    /// It is on the disk of one server. A restart keeps it, but a failover may not.
    Disk,
    /// It is on the disks of a majority, which also elects the leader. A restart and a failover keep it.
    Consensus,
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
