//! The stored state of a lock or a watermark, and its JSON format.
use std::time::Duration;

use lock_core::{FencingToken, Holder, LockName, Mode};
use serde::{Deserialize, Serialize};

use crate::capacity::Load;
use crate::key::Kind;
use crate::queue::Queue;
use crate::time::ServerTime;
use crate::traffic::{Pause, Traffic};

const FORMAT: u64 = 1;

/// How long a record must be unused before any client may delete it. Clock-based tokens keep increasing after the
/// deletion, unless the clock is set back by more than this.
pub(crate) const RETENTION: Duration = Duration::from_secs(15 * 60);

/// The size above which the stores of this project treat a record as damaged, without reading it. The largest record
/// with the default number of holders has little more than half of this size.
pub const MAX_RECORD_BYTES: usize = 512 << 10;

/// All that is stored for one lock or watermark.
// Safety must not depend on an optional field: a client that does not know the field drops it with its next write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    format: u64,
    /// The full name, since a store may have to shorten or hash its keys.
    pub name: LockName,
    /// A random value that differs in each write. It forces a new version on stores that keep the version if the
    /// content is unchanged.
    pub nonce: String,
    /// The time of the read on which the last write was based.
    pub written: ServerTime,
    /// The highest fencing token of a lock, or the value of a watermark.
    pub highest: u64,
    /// One writer or any number of readers, sorted by token.
    pub holders: Vec<Entry>,
    /// A writer that waits for the current readers to leave. While it is set, new readers are refused.
    pub waiter: Option<WaitingWriter>,
    #[serde(default, skip_serializing_if = "Queue::is_empty")]
    pub(crate) queue: Queue,
    #[serde(default, skip_serializing_if = "Traffic::is_idle")]
    pub(crate) traffic: Traffic,
    /// Set only in the record that stores a lock's pause requests: the pause that a client has requested for that lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<Pause>,
    /// A holder that uses another lock library. The store derives this value from the service's native fields. A write
    /// preserves those fields if this is `Some`, and may overwrite them if it is `None`.
    #[doc(hidden)]
    #[serde(skip)]
    pub foreign: Option<ForeignHolder>,
    /// Whether another library has changed the service's native fields, so that they no longer show the holders.
    #[doc(hidden)]
    #[serde(skip)]
    pub is_overwritten: bool,
    /// Set if a write both creates the record and grants the lock. From this time on, the store must refuse that write
    /// as a conflict. It could otherwise follow a later grant whose record was deleted, and issue a lower token.
    #[doc(hidden)]
    #[serde(skip)]
    pub create_before: Option<ServerTime>,
}

/// The grant of one holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// The claim's owner ID.
    pub owner: String,
    /// Whether it is a reader.
    pub shared: bool,
    /// The fencing token.
    pub token: FencingToken,
    /// The grant has expired once a read returns this server time or a later one.
    pub deadline: ServerTime,
    /// The claim's [`About`](lock_core::About), as text.
    pub about: String,
    /// The time at which half of the grant's TTL has passed. From then on, its extension is overdue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) due: Option<ServerTime>,
    /// How many milliseconds the holder's client needs for a read and a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) latency: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) load: Option<Load>,
}

impl Entry {
    /// Derives the TTL from `due`, using the fact that `deadline = due + ttl / 2 + margin`.
    pub(crate) fn ttl(&self, margin: Duration) -> Option<Duration> {
        let due = self.due?;
        let half_ttl = self.deadline.since(due + margin);
        Some(half_ttl * 2)
    }

    fn is_overdue(&self, now: ServerTime) -> bool {
        self.deadline > now && self.due.is_none_or(|due| due <= now)
    }
}

/// A writer that was refused because of readers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WaitingWriter {
    /// The claim's owner ID.
    pub owner: String,
    /// The entry has expired once a read returns this server time or a later one.
    pub deadline: ServerTime,
}

/// A client of another library that holds the lock exclusively.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignHolder {
    /// The name by which it identifies itself.
    pub identity: String,
    /// When its grant expires, or `None` if the time of its last renewal is unknown.
    pub deadline: Option<ServerTime>,
    /// From this time on, a refused claim writes the record, so that the store can note that the holder's last renewal
    /// has been observed. That note gives the holder a deadline if it has none, and can otherwise make its deadline
    /// earlier. `None` if the renewal has already been observed.
    pub observe_at: Option<ServerTime>,
}

/// Why stored data cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRecord {
    /// It is not a record, or belongs to another name.
    #[error("is damaged")]
    Damaged,
    /// A newer version of this library has written it.
    #[error("has the unknown format {0}; upgrade this client")]
    UnknownFormat(u64),
}

impl Record {
    /// Returns the record of a lock or watermark that was never used.
    pub fn new(name: LockName) -> Self {
        Self {
            format: FORMAT,
            name,
            nonce: String::new(),
            written: ServerTime(0),
            highest: 0,
            holders: Vec::new(),
            waiter: None,
            queue: Queue::default(),
            traffic: Traffic::default(),
            request: None,
            foreign: None,
            is_overwritten: false,
            create_before: None,
        }
    }

    /// Parses the result of [`encode`](Self::encode).
    ///
    /// # Errors
    ///
    /// Returns an error if `text` is not a valid record in a known format.
    pub fn decode(text: &str) -> Result<Self, InvalidRecord> {
        #[derive(Deserialize)]
        struct Header {
            format: u64,
        }

        if let Ok(record) = serde_json::from_str::<Self>(text)
            && record.format == FORMAT
            && record.highest <= FencingToken::MAX.as_u64()
        {
            return Ok(record);
        }
        match serde_json::from_str(text) {
            Ok(Header { format }) if format > FORMAT => Err(InvalidRecord::UnknownFormat(format)),
            _ => Err(InvalidRecord::Damaged),
        }
    }

    /// Returns the text to store.
    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("a record has only string keys")
    }

    /// Returns the time after which this state may be deleted, for a store that expires records by itself. The time is
    /// at least 15 minutes after the last use. Returns `None` for a watermark that is set, which must never expire.
    pub fn retain_until(&self, kind: Kind) -> Option<ServerTime> {
        if kind == Kind::Watermark && self.highest != 0 {
            return None;
        }
        // A clock-based token is also a time. The record has to be kept until the clock is well past it.
        let mut last_use = self.written.max(ServerTime(self.highest));
        for holder in &self.holders {
            last_use = last_use.max(holder.deadline);
        }
        for (_, deadline) in self.waiters() {
            last_use = last_use.max(deadline);
        }
        Some(last_use + RETENTION)
    }

    /// Returns the owner and the deadline of each entry for a waiter.
    #[doc(hidden)]
    pub fn waiters(&self) -> impl Iterator<Item = (&String, ServerTime)> {
        let queued = self.queue.waiters.iter().map(|waiter| (&waiter.owner, waiter.deadline.min(self.queue.turn_ends)));
        queued.chain(self.waiter.iter().map(|waiter| (&waiter.owner, waiter.deadline)))
    }

    /// Removes what has expired by `now`.
    pub(crate) fn at(mut self, now: ServerTime) -> Self {
        self.holders.retain(|entry| entry.deadline > now);
        self.waiter.take_if(|waiter| waiter.deadline <= now);
        self.queue.remove_expired(now);
        self.foreign.take_if(|foreign| foreign.deadline.is_some_and(|deadline| deadline <= now));
        self
    }

    pub(crate) fn is_held(&self) -> bool {
        !self.holders.is_empty() || self.foreign.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.is_held() && self.waiter.is_none() && self.queue.is_empty()
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.foreign.is_none() && self.holders.first().is_some_and(|entry| entry.shared)
    }

    /// Counts the live holders whose extension is overdue, or whose entry does not say when it is due.
    pub(crate) fn overdue_holders(&self, now: ServerTime) -> usize {
        self.holders.iter().filter(|entry| entry.is_overdue(now)).count()
    }

    pub(crate) fn is_held_by(&self, owner: &str) -> bool {
        self.holders.iter().any(|entry| entry.owner == owner)
    }

    pub(crate) fn is_awaited_by(&self, owner: &str) -> bool {
        self.waiters().any(|(waiter, _)| waiter == owner)
    }

    /// Returns the queue at `now`.
    pub(crate) fn into_waiters(self, now: ServerTime) -> Vec<Holder> {
        let Self { name, queue, .. } = self.at(now);
        queue.waiters.into_iter().map(|waiter| describe(&name, waiter.owner, waiter.shared, &waiter.about)).collect()
    }

    /// Returns the holders at `now`, as `inspect` reports them.
    pub(crate) fn into_holders(self, now: ServerTime) -> Vec<Holder> {
        let Self { name, holders, foreign, .. } = self.at(now);
        let foreign = foreign.map(|foreign| {
            let mut holder = Holder::new(name.clone(), foreign.identity);
            holder.remaining = foreign.deadline.map(|deadline| deadline.since(now));
            holder
        });
        let own = holders.into_iter().map(|entry| {
            describe(&name, entry.owner, entry.shared, &entry.about)
                .with_token(entry.token)
                .with_remaining(entry.deadline.since(now))
        });
        foreign.into_iter().chain(own).collect()
    }
}

fn describe(name: &LockName, owner: String, is_shared: bool, about: &str) -> Holder {
    let holder = Holder::new(name.clone(), owner).with_mode(if is_shared { Mode::Shared } else { Mode::Exclusive });
    match about.parse() {
        Ok(about) => holder.with_about(&about),
        Err(_) => holder,
    }
}
