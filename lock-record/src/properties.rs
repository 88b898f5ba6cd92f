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
    /// How many readers fit in a record, by default 256. Each reader needs up to 1 KiB. A record also stores up to 16
    /// waiters, which need up to 1 KiB each.
    pub max_holders: usize,
    /// How many extensions and releases a client runs concurrently, by default 16. All other calls have a separate
    /// limit of 16.
    pub holder_concurrency: usize,
    /// Replaces the limit of 16 on all other calls. A store of this workspace derives it from its server's limits.
    #[doc(hidden)]
    pub other_concurrency: usize,
    /// `Push` if the server notifies `watch` of each change.
    pub notice: Notice,
    /// Whether the store implements `delete`.
    pub can_delete: bool,
    /// Whether writes are cheap enough for every waiter to enter the queue. If so, waiters can be listed, and each of
    /// them writes three times per TTL. If not, which is the default, a waiter enters the queue only after another
    /// claim has overtaken it.
    pub has_cheap_writes: bool,
    /// Whether the write that creates a record may also grant the lock, which saves a write. That needs three things.
    /// Tokens come from the clock. The time that comes with a missing record is within the margin. And the store
    /// enforces [`Record::create_before`](crate::Record::create_before).
    #[doc(hidden)]
    pub creates_with_holders: bool,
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
            other_concurrency: 16,
            notice: Notice::Poll,
            can_delete: false,
            has_cheap_writes: false,
            creates_with_holders: false,
        }
    }

    /// Returns how far a reading of the time can be behind any server's clock. This margin is added to each deadline.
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
    /// The token is the [revision](crate::Stored::revision) that the record had before the write that grants the lock.
    Revision,
    /// The server's time in microseconds, or the last token plus 1 if that is higher.
    Clock,
}
