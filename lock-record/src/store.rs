//! What a service has to provide.
use std::fmt;
use std::time::Duration;

use futures_util::stream::BoxStream;
use lock_core::{Error, ErrorKind, Finding, LockName, Notice, Result, Timeouts, async_trait};

use crate::record::{InvalidRecord, Record};
use crate::time::ServerTime;

/// Durable records that can be replaced atomically if their version is unchanged.
///
/// Every request needs a timeout. A store must not resend a write whose outcome is unknown. A missing namespace, bucket
/// or table is an error, never a missing record.
#[async_trait]
pub trait Store: fmt::Debug + Send + Sync + 'static {
    /// Identifies one state of a record. It must not match a later state, even after a deletion.
    type Version: Clone + Send + Sync;

    /// Describes the store. The result depends only on its configuration.
    fn properties(&self) -> Properties;

    /// Returns the current record, and a reading of the server's clock from during this call.
    async fn read(&self, key: &Key) -> Result<Snapshot<Self::Version>>;

    /// Stores `record` if the current version is `previous`, or without one, if there is no record. Returns the new
    /// state, or `None` after a conflict.
    async fn write(
        &self,
        key: &Key,
        previous: Option<&Self::Version>,
        record: &Record,
    ) -> Result<Option<Stored<Self::Version>>>;

    /// Returns the server's time at the start of the listing, and the records of one kind in any order. It may omit
    /// names that do not start with `prefix`, and unless it can delete, locks without holders.
    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<Self::Version>>)>;

    /// Deletes the record if it still has this version. It may also keep it, as the default implementation does.
    async fn delete(&self, _key: &Key, _version: &Self::Version) -> Result<()> {
        Ok(())
    }

    /// Subscribes to the states of a record, or returns `None` if that is not possible. A deleted record appears as a
    /// new one. The stream may skip all but the latest state, and must end if it could miss that.
    async fn watch(&self, _key: &Key) -> Option<BoxStream<'static, Stored<Self::Version>>> {
        None
    }

    /// Checks permissions and settings when a client connects.
    async fn preflight(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Runs the checks that are too expensive for each client, after `preflight` has passed.
    async fn diagnose(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Closes the connections.
    fn close(&self) {}

    /// See [`Backend::set_timeouts`](lock_core::Backend::set_timeouts).
    fn set_timeouts(&self, _timeouts: Timeouts) {}

    /// See [`Backend::needs_connection`](lock_core::Backend::needs_connection).
    fn needs_connection(&self) -> bool {
        false
    }
}

/// The facts about a store from which deadlines and capabilities follow.
#[derive(Clone, Copy, Debug)]
pub struct Properties {
    /// See [`Capabilities::assumption`](lock_core::Capabilities::assumption).
    pub assumption: &'static str,
    /// The unit to which the server's time is rounded down.
    pub clock_step: Duration,
    /// The largest difference between the clocks of two servers.
    pub clock_skew: Duration,
    /// Where fencing tokens come from.
    pub tokens: TokenSource,
    /// How many readers fit in a record.
    pub max_holders: usize,
    /// How many extensions and releases a client runs concurrently.
    pub holder_concurrency: usize,
    /// `Push` if the store implements `watch`.
    pub notice: Notice,
    /// Whether the store implements `delete`.
    pub can_delete: bool,
}

impl Properties {
    /// Returns how far a reading of the time can be behind any server's clock. Each deadline includes it.
    pub fn margin(&self) -> Duration {
        self.clock_step + self.clock_skew
    }
}

/// Where fencing tokens come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenSource {
    /// The [revision](Stored::revision) that the granting write replaces.
    Revision,
    /// The server's time in microseconds, or the last token plus 1 if that is higher.
    Clock,
}

/// What a record is for. The two kinds have separate keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A lock.
    Lock,
    /// A watermark.
    Watermark,
}

impl Kind {
    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Watermark => "watermark",
        }
    }

    /// Returns the key of the record of this kind for `name`.
    pub fn key(self, name: &LockName) -> Key {
        Key { kind: self, name: name.clone() }
    }
}

/// Identifies a record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    /// What the record is for.
    pub kind: Kind,
    /// The name of the lock or watermark.
    pub name: LockName,
}

/// One state of a record.
#[derive(Clone, Debug)]
pub struct Stored<V> {
    /// The condition for replacing this state.
    pub version: V,
    /// A number that increases with each write, even across a deletion, if the store has one.
    pub revision: Option<u64>,
    /// The content.
    pub record: Result<Record, InvalidRecord>,
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Snapshot<V> {
    /// The server's time.
    pub now: ServerTime,
    /// `None` if there is no record.
    pub stored: Option<Stored<V>>,
}

impl<V> Snapshot<V> {
    /// Returns the record with its expired entries, or a new one if there is none.
    pub(crate) fn record(&self, key: &Key) -> Result<Record> {
        let Some(stored) = &self.stored else { return Ok(Record::new(key.name.clone())) };
        stored.record.clone().map_err(|invalid| {
            let remedy = match (invalid, key.kind) {
                (InvalidRecord::UnknownFormat(_), _) => "",
                (InvalidRecord::Damaged, Kind::Lock) => "; replace it with `lockctl release --force`",
                (InvalidRecord::Damaged, Kind::Watermark) => "; delete it with `lockctl reset`",
            };
            let message = format!("the record of the {} {:?} {invalid}{remedy}", key.kind.as_str(), key.name);
            Error::new(ErrorKind::Denied, message)
        })
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.record == Err(InvalidRecord::Damaged))
    }

    pub(crate) fn revision(&self) -> Option<u64> {
        self.stored.as_ref()?.revision
    }
}
