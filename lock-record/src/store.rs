//! What a service has to provide.
use std::fmt;
use std::time::Duration;

use futures_util::stream::BoxStream;
use lock_core::{Error, ErrorKind, Finding, LockName, ResolvedOptions, Result, Timeouts, Watching, async_trait};
use tokio::sync::watch::Receiver;

use crate::key::{Key, Kind};
use crate::properties::Properties;
use crate::record::{InvalidRecord, Record};
use crate::time::ServerTime;

/// Durable records that can be replaced atomically if their version is unchanged.
///
/// [`RecordBackend`](crate::RecordBackend) turns a store into a lock backend. It provides mutual exclusion if the store
/// follows these rules:
///
/// - **Keys** are compared byte by byte. A name has up to 512 bytes.
/// - **A read** returns the latest committed write, never the state of a cache or a lagging replica.
/// - **The time** is the server's, never the client's, and is within the [margin](Properties::margin) of all servers.
///   The time that comes with a missing record may lag by more than that, for example if it is the `Date` header of an
///   HTTP error. In that case, use [`Stored::with_time`].
/// - **A write** is atomic, and [durable](Properties::durability) when it returns. The store does not resend it. If its
///   outcome is unknown, the store returns `Unavailable`.
/// - **A failure** is reported as an error, never as a missing record or a conflict.
///
/// Calls run concurrently, and can be dropped at any await point. For example, the client drops a call that has timed
/// out. A dropped write may still take effect later. A connection that does not respond must not block later calls.
/// Calls run on the thread that extends leases, so they must use `spawn_blocking` for blocking work.
///
/// `Suite::for_store` of the crate `lock-conformance` checks these rules. It also checks the rules below for versions,
/// listings, deletions and watches.
#[async_trait]
pub trait Store: fmt::Debug + Send + Sync + 'static {
    /// Identifies one state of a record. It must not match a later state, even after a deletion. The record's
    /// [`nonce`](Record::nonce) is suitable.
    type Version: Clone + Send + Sync;

    /// Describes the store. The result depends only on its configuration.
    fn properties(&self) -> Properties;

    /// Returns the current record, and the server's time at some moment during this call.
    async fn read(&self, key: &Key) -> Result<Snapshot<Self::Version>>;

    /// Stores `record` if the current version is `previous`. If `previous` is `None`, the record must not exist.
    /// Returns the new state, or `None` after a conflict.
    async fn write(
        &self,
        key: &Key,
        previous: Option<&Self::Version>,
        record: &Record,
    ) -> Result<Option<Stored<Self::Version>>>;

    /// Returns the server's time at the start of the listing, and the records of one kind in any order. The store may
    /// omit names that do not start with `prefix`. A store that cannot delete may also omit locks without holders.
    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<Self::Version>>)>;

    /// Deletes the record atomically if it still has this version. If the record has another version or is missing, the
    /// call succeeds without deleting anything.
    ///
    /// This method is called only if [`Properties::can_delete`] is set. Alternatively, a store can delete records by
    /// itself after [`Record::retain_until`].
    async fn delete(&self, _key: &Key, _version: &Self::Version) -> Result<()> {
        Ok(())
    }

    /// Subscribes to the states of a record. `_what` is `Turn` for a waiter, and `Grant` for a holder or an observer.
    /// If this returns `None`, the client only polls.
    ///
    /// The stream may skip any state except the latest. If [`Properties::notice`] is `Push`, two more rules apply: the
    /// stream must end if it could miss the latest state, and it must report a deleted record as a [new](Record::new)
    /// one.
    async fn watch(&self, _key: &Key, _what: Watching) -> Option<BoxStream<'static, Stored<Self::Version>>> {
        None
    }

    /// Joins the lock's *gate*, a queue on the server that lets one client pass at a time. Dropping the receiver leaves
    /// the gate. The store may end a claim's wait or turn at any time, by closing the channel. Returns `None` if it
    /// has no gate available.
    #[doc(hidden)]
    fn join_gate(&self, _name: &LockName) -> Option<Receiver<GateState>> {
        None
    }

    /// Returns whether a release may skip its read, and replace a version that this client has just written. Return
    /// `true` only if `write` does not rely on any safety check that `read` makes.
    fn can_skip_read(&self) -> bool {
        false
    }

    /// Returns whether all preflight checks share one trial lock, even though the store can delete records. That suits
    /// a store whose users often lack the permission to delete. Its `diagnose` should then check the permission to
    /// create records.
    #[doc(hidden)]
    fn reuses_test_lock(&self) -> bool {
        false
    }

    /// Fails if the store would replace a record, but not create one. A health check calls this, since its own record
    /// remains in a store that cannot delete.
    #[doc(hidden)]
    async fn check_creation(&self) -> Result<()> {
        Ok(())
    }

    /// Checks that the server is reachable and safe for locks. It runs whenever a client connects, so its duration adds
    /// to that of every short job.
    async fn preflight(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Runs the checks that only give advice, or that are too expensive to run whenever a client connects. It is called
    /// after `preflight` has passed.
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

    /// See [`Backend::server_addresses`](lock_core::Backend::server_addresses).
    fn server_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    /// See [`Backend::resolved_options`](lock_core::Backend::resolved_options).
    #[doc(hidden)]
    fn resolved_options(&self) -> ResolvedOptions {
        ResolvedOptions::default()
    }
}

/// Where a claim is at a [gate](Store::join_gate).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GateState {
    /// The server has not responded yet.
    Joining,
    /// Another client is ahead.
    Closed,
    /// It is this claim's turn.
    Open,
}

/// One state of a record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Stored<V> {
    /// The condition for replacing this state.
    pub version: V,
    /// A number that increases with each write, even across a deletion, if the store has one.
    pub revision: Option<u64>,
    /// The content.
    pub record: Result<Record, InvalidRecord>,
    pub(crate) time: Option<ServerTime>,
}

impl<V> Stored<V> {
    /// Creates a state without a revision. `record` is usually the result of [`Record::decode`].
    pub fn new(version: V, record: Result<Record, InvalidRecord>) -> Self {
        Self { version, revision: None, record, time: None }
    }

    /// Sets the revision.
    #[must_use]
    pub fn with_revision(self, revision: impl Into<Option<u64>>) -> Self {
        Self { revision: revision.into(), ..self }
    }

    /// Sets the server's time during the [write](Store::write) that created the record. The TTL of the first grant then
    /// counts from this time, unless the preceding read returned a later one.
    #[must_use]
    pub fn with_time(self, time: ServerTime) -> Self {
        Self { time: Some(time), ..self }
    }

    /// Returns the time from [`with_time`](Self::with_time).
    pub fn time(&self) -> Option<ServerTime> {
        self.time
    }
}

/// The result of a read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot<V> {
    /// The server's time.
    pub now: ServerTime,
    /// `None` if there is no record.
    pub stored: Option<Stored<V>>,
    /// Set if the snapshot is only a [guess](crate::new_names): how far past `now` the server's time may be.
    pub(crate) window: Option<Duration>,
}

impl<V> Snapshot<V> {
    /// Creates the result of a read.
    pub fn new(now: ServerTime, stored: Option<Stored<V>>) -> Self {
        Self { now, stored, window: None }
    }

    /// Returns the stored record, including its expired entries. If no record is stored, returns a new one.
    pub(crate) fn record(&self, key: &Key) -> Result<Record> {
        let Some(stored) = &self.stored else { return Ok(Record::new(key.name.clone())) };
        if let Ok(other) = &stored.record
            && other.name != key.name
        {
            let message =
                format!("the store returned {:?} for {:?}; it must compare names exactly", other.name, key.name);
            return Err(Error::new(ErrorKind::Denied, message));
        }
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

    /// Returns the stored record, unless it is missing or invalid.
    pub(crate) fn valid_record(&self) -> Option<&Record> {
        self.stored.as_ref()?.record.as_ref().ok()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.record == Err(InvalidRecord::Damaged))
    }

    pub(crate) fn revision(&self) -> Option<u64> {
        self.stored.as_ref()?.revision
    }
}
