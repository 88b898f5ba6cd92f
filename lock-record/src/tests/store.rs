//! A store for one client. It responds immediately, has a stopped clock, and logs its calls.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use futures_util::stream::{self, BoxStream, StreamExt};
use lock_core::internal::lock;
use lock_core::{Finding, Result, Timeouts, Watching, async_trait};

use super::{NOW, ms};
use crate::{Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored};

/// Clones share their records and their log.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoggingStore {
    pub(crate) records: Arc<Mutex<HashMap<Key, Record>>>,
    pub(crate) calls: Arc<Mutex<Vec<&'static str>>>,
    pub(crate) can_delete: bool,
    pub(crate) needs_connection: bool,
    pub(crate) preflight: Vec<Finding>,
    pub(crate) diagnosis: Vec<Finding>,
}

impl LoggingStore {
    pub(crate) fn backend(&self) -> RecordBackend<Self> {
        RecordBackend::new(self.clone())
    }

    /// Returns the calls since the last use of this method.
    pub(crate) fn take_calls(&self) -> Vec<&'static str> {
        std::mem::take(&mut lock(&self.calls))
    }

    fn log(&self, call: &'static str) {
        lock(&self.calls).push(call);
    }
}

fn stored(record: &Record) -> Stored<()> {
    Stored::new((), Ok(record.clone()))
}

#[async_trait]
impl Store for LoggingStore {
    type Version = ();

    fn properties(&self) -> Properties {
        Properties { can_delete: self.can_delete, ..Properties::new("the test runs", ms(1000)) }
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<()>> {
        self.log("read");
        Ok(Snapshot::new(NOW, lock(&self.records).get(key).map(stored)))
    }

    async fn write(&self, key: &Key, _: Option<&()>, record: &Record) -> Result<Option<Stored<()>>> {
        self.log("write");
        lock(&self.records).insert(key.clone(), record.clone());
        Ok(Some(stored(record)))
    }

    async fn list(&self, kind: Kind, _: &str) -> Result<(ServerTime, Vec<Stored<()>>)> {
        let records = lock(&self.records);
        Ok((NOW, records.iter().filter(|(key, _)| key.kind == kind).map(|(_, record)| stored(record)).collect()))
    }

    async fn delete(&self, key: &Key, _: &()) -> Result<()> {
        self.log("delete");
        lock(&self.records).remove(key);
        Ok(())
    }

    async fn watch(&self, _: &Key, _: Watching) -> Option<BoxStream<'static, Stored<()>>> {
        Some(stream::pending().boxed())
    }

    async fn preflight(&self) -> Vec<Finding> {
        self.preflight.clone()
    }

    async fn diagnose(&self) -> Vec<Finding> {
        self.diagnosis.clone()
    }

    fn close(&self) {
        self.log("close");
    }

    fn set_timeouts(&self, _: Timeouts) {
        self.log("set_timeouts");
    }

    fn needs_connection(&self) -> bool {
        self.needs_connection
    }
}
