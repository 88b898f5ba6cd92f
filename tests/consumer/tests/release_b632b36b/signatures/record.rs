//! lock-record. `store.rs` has the optional methods of `Store`.
use std::error::Error;
use std::fmt::Debug;
use std::future::pending;
use std::hash::Hash;
use std::ops::Add;
use std::time::{Duration, SystemTime};

use lock_core::{Backend, FencingToken, LockName, Notice, Result, async_trait};
use lock_record::{
    Entry, InvalidRecord, Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored,
    TokenSource, WaitingWriter,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use static_assertions::assert_impl_all;

use super::is;

fn record_backend_new<S: Store>(config: impl Into<S>) -> impl Backend {
    RecordBackend::<S>::new(config)
}

/// A store's version needs no other trait.
#[derive(Clone)]
struct Version;

#[derive(Debug)]
struct Unresponsive;

#[async_trait]
impl Store for Unresponsive {
    type Version = Version;

    fn properties(&self) -> Properties {
        Properties::new("", Duration::ZERO)
    }

    async fn read(&self, _: &Key) -> Result<Snapshot<Version>> {
        pending().await
    }

    async fn write(&self, _: &Key, _: Option<&Version>, _: &Record) -> Result<Option<Stored<Version>>> {
        pending().await
    }

    async fn list(&self, _: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<Version>>)> {
        pending().await
    }
}

fn version_bounds<S: Store>(version: S::Version) -> impl Clone + Send + Sync {
    version
}

assert_impl_all!(Kind: Copy, Debug, Eq, Hash, Send, Sync, Unpin);
const _: [Kind; 2] = [Kind::Lock, Kind::Watermark];
const _: fn(Kind) -> &'static str = Kind::as_str;
const _: fn(Kind, &LockName) -> Key = Kind::key;

assert_impl_all!(Key: Clone, Debug, Eq, Hash, Send, Sync, Unpin);
const _: fn(Key) = |key| {
    is::<Kind>(key.kind);
    is::<LockName>(key.name);
};

assert_impl_all!(Properties: Copy, Debug, Send, Sync, Unpin);
const _: fn(&'static str, Duration) -> Properties = Properties::new;
const _: fn(&Properties) -> Duration = Properties::margin;
const _: fn(Properties) = |properties| {
    is::<&'static str>(properties.assumption);
    is::<Duration>(properties.clock_step);
    is::<Duration>(properties.clock_skew);
    is::<TokenSource>(properties.tokens);
    is::<usize>(properties.max_holders);
    is::<usize>(properties.holder_concurrency);
    is::<Notice>(properties.notice);
    is::<bool>(properties.can_delete);
};

assert_impl_all!(TokenSource: Copy, Debug, Eq, Send, Sync, Unpin);
const _: [TokenSource; 2] = [TokenSource::Revision, TokenSource::Clock];

assert_impl_all!(Record: Clone, Debug, DeserializeOwned, Eq, Send, Serialize, Sync, Unpin);
const _: fn(LockName) -> Record = Record::new;
const _: fn(&str) -> Result<Record, InvalidRecord> = Record::decode;
const _: fn(&Record) -> String = Record::encode;
const _: fn(&Record, Kind) -> Option<ServerTime> = Record::retain_until;
const _: fn(Record) = |record| {
    is::<LockName>(record.name);
    is::<String>(record.nonce);
    is::<ServerTime>(record.written);
    is::<u64>(record.highest);
    is::<Vec<Entry>>(record.holders);
    is::<Option<WaitingWriter>>(record.waiter);
};

assert_impl_all!(Entry: Clone, Debug, DeserializeOwned, Eq, Send, Serialize, Sync, Unpin);
const _: fn(Entry) = |entry| {
    is::<String>(entry.owner);
    is::<bool>(entry.shared);
    is::<FencingToken>(entry.token);
    is::<ServerTime>(entry.deadline);
    is::<String>(entry.about);
};

assert_impl_all!(WaitingWriter: Clone, Debug, DeserializeOwned, Eq, Send, Serialize, Sync, Unpin);
const _: fn(WaitingWriter) = |writer| {
    is::<String>(writer.owner);
    is::<ServerTime>(writer.deadline);
};

assert_impl_all!(InvalidRecord: Copy, Eq, Error, Send, Sync, Unpin);
const _: InvalidRecord = InvalidRecord::Damaged;
const _: fn(u64) -> InvalidRecord = InvalidRecord::UnknownFormat;

assert_impl_all!(Stored<String>: Clone, Debug, Send, Sync, Unpin);
const _: fn(Version, Result<Record, InvalidRecord>) -> Stored<Version> = Stored::new;
const _: fn(Stored<Version>) = |stored| {
    is::<Version>(stored.version);
    is::<Option<u64>>(stored.revision);
    is::<Result<Record, InvalidRecord>>(stored.record);
};

fn stored_with_revision<V>(this: Stored<V>, revision: impl Into<Option<u64>>) -> Stored<V> {
    Stored::with_revision(this, revision)
}

assert_impl_all!(Snapshot<String>: Clone, Debug, Send, Sync, Unpin);
const _: fn(ServerTime, Option<Stored<Version>>) -> Snapshot<Version> = Snapshot::new;
const _: fn(Snapshot<Version>) = |snapshot| {
    is::<ServerTime>(snapshot.now);
    is::<Option<Stored<Version>>>(snapshot.stored);
};

assert_impl_all!(ServerTime: Copy, Debug, Default, DeserializeOwned, Ord, Send, Serialize, Sync, Unpin);
assert_impl_all!(ServerTime: Add<Duration, Output = ServerTime>, From<SystemTime>);
assert_impl_all!(SystemTime: From<ServerTime>);
const _: fn(u64) -> ServerTime = ServerTime::from_micros;
const _: fn(ServerTime) -> u64 = ServerTime::as_micros;
const _: fn(ServerTime, ServerTime) -> Duration = ServerTime::since;
