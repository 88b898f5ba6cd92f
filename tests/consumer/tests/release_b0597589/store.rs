//! A third party's store, with the methods and properties that this release added.
use std::collections::{BTreeSet, HashMap};
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencelock::backend::async_trait;
use fencelock::backend::record::{
    Durability, Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored, TokenSource,
};
use fencelock::{Clock, Result};
use lock_conformance::{Case, StoreService, Suite};

#[derive(Debug, Default)]
struct Table {
    revision: u64,
    rows: HashMap<Key, Stored<u64>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Memory {
    clock: Clock,
    table: Arc<Mutex<Table>>,
    /// Each write of this record conflicts.
    pub(crate) contended: Option<Key>,
}

impl Memory {
    pub(crate) fn new() -> Self {
        Self { clock: Clock::tokio(), table: Arc::default(), contended: None }
    }

    fn now(&self) -> ServerTime {
        ServerTime::from_micros(1_700_000_000_000_000) + self.clock.now().since_boot()
    }
}

#[async_trait]
impl Store for Memory {
    type Version = u64;

    fn properties(&self) -> Properties {
        let mut properties = Properties::new("the process keeps running", Duration::from_micros(1));
        properties.tokens = TokenSource::Revision;
        properties.durability = Some(Durability::Memory);
        properties.has_cheap_writes = true;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<u64>> {
        let table = self.table.lock().unwrap();
        Ok(Snapshot::new(self.now(), table.rows.get(key).cloned()))
    }

    async fn write(&self, key: &Key, previous: Option<&u64>, record: &Record) -> Result<Option<Stored<u64>>> {
        let mut table = self.table.lock().unwrap();
        if table.rows.get(key).map(|row| &row.version) != previous || self.contended.as_ref() == Some(key) {
            return Ok(None);
        }
        table.revision += 1;
        let row = Stored::new(table.revision, Record::decode(&record.encode())).with_revision(table.revision);
        table.rows.insert(key.clone(), row.clone());
        Ok(Some(row.with_time(self.now())))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<u64>>)> {
        let table = self.table.lock().unwrap();
        let rows = table.rows.iter().filter(|(key, _)| key.kind == kind && key.name.as_str().starts_with(prefix));
        Ok((self.now(), rows.map(|(_, row)| row.clone()).collect()))
    }

    fn can_skip_read(&self) -> bool {
        true
    }

    fn server_addresses(&self) -> Vec<String> {
        vec!["memory".to_owned()]
    }
}

fn suite() -> Suite {
    Suite::for_store("store", || -> Result<StoreService, String> {
        let store = Memory::new();
        Ok(StoreService::new(move || store.clone()))
    })
}

#[test]
fn a_store_passes_version_8_of_the_suite() {
    let suite = suite().with_paused_time().with_parallelism(1).with_version(8).with_strict_mode();
    assert_eq!(suite.run_with(["conformance", "--quiet", "--fail-if-empty"].map(Into::into)), ExitCode::SUCCESS);
}

/// The needs of a case decide which skips users pin.
#[test]
fn version_8_has_exactly_its_store_cases() {
    let line = |case: &Case| {
        let needs: String = case.needs().iter().map(|need| format!(" {need:?}")).collect();
        if needs.is_empty() { case.name() } else { format!("{} needs{needs}", case.name()) }
    };
    let cases = suite().cases().filter(|case| case.since() <= 8 && case.name().starts_with("store::"));
    let pinned = include_str!("store_cases.txt").lines().map(str::to_owned);
    assert_eq!(BTreeSet::from_iter(cases.map(line)), BTreeSet::from_iter(pinned));
}
