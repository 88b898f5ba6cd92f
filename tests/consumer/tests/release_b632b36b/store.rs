//! A third party's stores: one with only the required methods of `Store`, and one with every method of this release.
use std::collections::HashMap;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencelock::backend::record::{
    Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored, TokenSource,
};
use fencelock::backend::{Timeouts, async_trait};
use fencelock::{Clock, Finding, Result, Watching};
use futures_util::stream::BoxStream;
use lock_conformance::{Case, Need, Service, Suite, cases};

#[derive(Debug, Default)]
struct Table {
    revision: u64,
    rows: HashMap<Key, Stored<u64>>,
}

impl Table {
    fn version(&self, key: &Key) -> Option<&u64> {
        self.rows.get(key).map(|row| &row.version)
    }
}

#[derive(Clone, Debug)]
struct Minimal {
    clock: Clock,
    table: Arc<Mutex<Table>>,
}

impl Minimal {
    fn new() -> Self {
        Self { clock: Clock::tokio(), table: Arc::default() }
    }

    fn now(&self) -> ServerTime {
        ServerTime::from_micros(1_700_000_000_000_000) + self.clock.now().since_boot()
    }
}

#[async_trait]
impl Store for Minimal {
    type Version = u64;

    fn properties(&self) -> Properties {
        Properties::new("the process keeps running", Duration::from_micros(1))
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<u64>> {
        let table = self.table.lock().unwrap();
        Ok(Snapshot::new(self.now(), table.rows.get(key).cloned()))
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        let mut table = self.table.lock().unwrap();
        if table.version(key) != previous {
            return Ok(None);
        }
        table.revision += 1;
        let row = Stored::new(table.revision, Record::decode(&record.encode())).with_revision(table.revision);
        table.rows.insert(key.clone(), row.clone());
        Ok(Some(row))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<u64>>)> {
        let table = self.table.lock().unwrap();
        let rows = table.rows.iter().filter(|(key, _)| key.kind == kind && key.name.as_str().starts_with(prefix));
        Ok((self.now(), rows.map(|(_, row)| row.clone()).collect()))
    }
}

#[derive(Clone, Debug)]
struct Complete(Minimal);

#[async_trait]
impl Store for Complete {
    type Version = u64;

    fn properties(&self) -> Properties {
        let mut properties = self.0.properties();
        properties.tokens = TokenSource::Revision;
        properties.can_delete = true;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<u64>> {
        self.0.read(key).await
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        self.0.write(key, previous, record).await
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<u64>>)> {
        self.0.list(kind, prefix).await
    }

    async fn delete(&self, key: &Key, version: &u64) -> Result<()> {
        let mut table = self.0.table.lock().unwrap();
        if table.version(key) == Some(version) {
            table.rows.remove(key);
        }
        Ok(())
    }

    async fn watch(&self, key: &Key, what: Watching) -> Option<BoxStream<'static, Stored<u64>>> {
        self.0.watch(key, what).await
    }

    async fn preflight(&self) -> Vec<Finding> {
        self.0.preflight().await
    }

    async fn diagnose(&self) -> Vec<Finding> {
        self.0.diagnose().await
    }

    fn close(&self) {
        self.0.close();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.0.set_timeouts(timeouts);
    }

    fn needs_connection(&self) -> bool {
        self.0.needs_connection()
    }
}

/// The skips follow from the needs of the cases, which are pinned for each suite version.
fn assert_conforms<S: Store + Clone>(new: fn() -> S) {
    let missing = [Need::Fifo, Need::PushedLoss, Need::PushedWakeup];
    let skips = cases().filter(|case| case.since() <= 7 && case.needs().iter().any(|need| missing.contains(need)));
    let suite = Suite::starting("store", move || -> Result<Service, String> {
        let store = new();
        Ok(Service::from(move || RecordBackend::<S>::new(store.clone())))
    });
    let suite = suite.with_paused_time().with_parallelism(1).with_version(7).with_strict_mode();
    let suite = suite.with_expected_skips(skips.map(Case::name));
    assert_eq!(suite.run_with(["conformance".into(), "--quiet".into()]), ExitCode::SUCCESS);
}

#[test]
fn a_minimal_store_passes_version_7_of_the_suite() {
    assert_conforms(Minimal::new);
}

#[test]
fn a_complete_store_passes_version_7_of_the_suite() {
    assert_conforms(|| Complete(Minimal::new()));
}
