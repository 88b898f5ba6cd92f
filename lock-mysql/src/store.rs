use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::stream::BoxStream;
use lock_core::internal::ListingLimits;
use lock_core::{Finding, LockName, Result, Timeouts, Watching, async_trait};
use lock_record::{GateState, Key, Kind, Properties, Record, RecordBackend, ServerTime, Snapshot, Store, Stored};
use tokio::sync::watch::Receiver;

use crate::config::MySqlConfig;
use crate::connection::Response;
use crate::dial::Dialer;
use crate::error::{is_conflict, is_full};
use crate::gate::Gates;
use crate::pool::MAX_STATEMENTS;
use crate::pool::Pool;
use crate::table::{Table, Version};
use crate::watch::Watches;
use crate::{preflight, sql};

/// A client sweeps the table for unused rows once per this many insertions. It also sweeps on its first insertion, so
/// even short-lived clients can delete more rows than they add.
const INSERTIONS_PER_SWEEP: usize = 32;

/// A lock backend that stores locks in MySQL or MariaDB. `MySqlBackend::new` takes a [`MySqlConfig`].
pub type MySqlBackend = RecordBackend<TableStore>;

/// The lock table of one database, as the storage of a [`MySqlBackend`].
#[non_exhaustive]
pub struct TableStore {
    table: Table,
    watches: Watches,
    gates: Gates,
    /// Whether a write has found the table full, and no health check has found space since.
    was_full: AtomicBool,
    insertions: AtomicUsize,
}

impl From<MySqlConfig> for TableStore {
    fn from(config: MySqlConfig) -> Self {
        let table = Table { pool: Pool::new(Dialer::new(config)) };
        Self {
            table,
            watches: Watches::default(),
            gates: Gates::default(),
            was_full: AtomicBool::new(false),
            insertions: AtomicUsize::new(0),
        }
    }
}

#[async_trait]
impl Store for TableStore {
    type Version = Version;

    fn properties(&self) -> Properties {
        let assumption = "one primary keeps its committed data (no promotion of a lagging replica, and no restore), \
                          its wall clock does not jump forward, and no other writer's clock is ahead of it by more \
                          than clock_skew";
        let mut properties = Properties::new(assumption, Duration::from_micros(1));
        properties.clock_skew = self.table.pool.dialer.config.clock_skew;
        // More concurrent statements would only wait in the pool, ahead of later extensions.
        properties.holder_concurrency = MAX_STATEMENTS;
        properties.other_concurrency = MAX_STATEMENTS;
        properties.has_cheap_writes = true;
        properties.creates_with_holders = true;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<Version>> {
        self.table.read(Some(key)).await
    }

    async fn write(&self, key: &Key, previous: Option<&Version>, record: &Record) -> Result<Option<Stored<Version>>> {
        if previous.is_none() {
            let earlier_insertions = self.insertions.fetch_add(1, Ordering::Relaxed);
            if earlier_insertions.is_multiple_of(INSERTIONS_PER_SWEEP) {
                // If this sweep fails, a later one deletes the same rows.
                let _ = self.table.sweep(record.written).await;
            }
        }
        match self.table.change(&sql::write(key, previous, record)).await {
            Ok(Response { affected: 1, last_insert_id, .. }) => {
                let stored = Stored::new(record.nonce.clone().into(), Ok(record.clone()));
                let has_time = record.create_before.is_some() && last_insert_id != 0;
                Ok(Some(if has_time { stored.with_time(ServerTime::from_micros(last_insert_id)) } else { stored }))
            }
            // No row has met the statement's condition.
            Ok(_) => Ok(None),
            Err(error) if is_conflict(&error) => Ok(None),
            Err(error) => {
                self.was_full.fetch_or(is_full(&error), Ordering::Relaxed);
                Err(error)
            }
        }
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<Version>>)> {
        let now = self.table.read(None).await?.now;
        let mut records = Vec::new();
        let mut limits = ListingLimits::default();
        let mut after = Vec::new();
        loop {
            let rows = self.table.select(&sql::list(kind, prefix, &after, now)).await?;
            for row in &rows {
                let Some(stored) = self.table.decode_row(kind, row).await? else { continue };
                limits.count(stored.record.as_ref().map_or(0, |record| record.encode().len()))?;
                records.push(stored);
            }
            if rows.len() < sql::PAGE {
                return Ok((now, records));
            }
            let [last_name, ..] = &rows[sql::PAGE - 1];
            limits.follow(last_name)?;
            after.clone_from(last_name);
        }
    }

    async fn watch(&self, key: &Key, what: Watching) -> Option<BoxStream<'static, Stored<Version>>> {
        if what != Watching::Turn {
            return None;
        }
        Some(self.watches.subscribe(&self.table, &key.name))
    }

    fn join_gate(&self, name: &LockName) -> Option<Receiver<GateState>> {
        self.gates.join(&self.table.pool, name)
    }

    fn can_skip_read(&self) -> bool {
        self.table.pool.dialer.writes_check_read_only()
    }

    async fn check_creation(&self) -> Result<()> {
        // The check for space writes 28 KB, which is too much for every health check.
        if self.was_full.load(Ordering::Relaxed) {
            self.table.check_space().await?;
            self.was_full.store(false, Ordering::Relaxed);
        }
        let [insert, _update, _delete] = sql::permission_checks();
        self.table.change(&insert).await.map(drop)
    }

    async fn preflight(&self) -> Vec<Finding> {
        preflight::check(&self.table).await.unwrap_or_else(|error| vec![Finding::refused("connection", error, "")])
    }

    async fn diagnose(&self) -> Vec<Finding> {
        let mut findings = match preflight::check_permissions(&self.table).await {
            Ok(finding) => vec![finding],
            Err(error) => return vec![Finding::refused("table", error, "")],
        };
        findings.extend(preflight::check_space(&self.table).await);
        findings
    }

    fn close(&self) {
        self.gates.close();
        self.table.pool.disconnect();
    }

    fn set_timeouts(&self, timeouts: Timeouts) {
        self.table.pool.dialer.timeouts.set(timeouts);
    }

    fn needs_connection(&self) -> bool {
        !self.table.pool.is_connected()
    }

    fn server_addresses(&self) -> Vec<String> {
        let config = &self.table.pool.dialer.config;
        match &config.socket {
            Some(path) => vec![path.display().to_string()],
            None => config.hosts.iter().map(ToString::to_string).collect(),
        }
    }
}

impl fmt::Debug for TableStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableStore").field("config", &self.table.pool.dialer.config).finish_non_exhaustive()
    }
}
