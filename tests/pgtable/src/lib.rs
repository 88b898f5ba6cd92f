//! Locks in a PostgreSQL table.
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use lock_core::{Error, ErrorKind, LockUrl, Result, async_trait};
use lock_record::{Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored};
use sqlx::postgres::{PgArguments, PgConnectOptions, PgRow};
use sqlx::query::Query;
use sqlx::{Connection, PgConnection, Postgres, Row, query};
use tokio::sync::Semaphore;

const MAX_CONNECTIONS: usize = 8;

/// One client of the table. It manages its own connections instead of using sqlx's pool, because after a dropped call
/// that pool waits for the call's connection even if it is dead.
pub struct PgTable {
    options: PgConnectOptions,
    permits: Semaphore,
    idle: Mutex<Vec<PgConnection>>,
}

impl PgTable {
    /// Reads `pgtable://USER:PASSWORD@HOST:PORT/DATABASE`. It does not connect.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the URL lacks the host or the database, or has an option.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let database = settings.path().trim_start_matches('/');
        let host = match settings.hosts() {
            [host] if !database.is_empty() => host,
            _ => return Err(settings.invalid("expected pgtable://HOST/DATABASE")),
        };
        let mut options = PgConnectOptions::new_without_pgpass().host(host.name()).port(host.port().unwrap_or(5432));
        options = options.database(database).username(settings.user().unwrap_or("postgres"));
        if let Some(password) = settings.password() {
            options = options.password(password.expose());
        }
        // `finish` rejects any part of the URL that was not read.
        settings.finish()?;
        Ok(Self { options, permits: Semaphore::new(MAX_CONNECTIONS), idle: Mutex::default() })
    }

    /// Runs `query`, and keeps the connection for reuse only if the query succeeds. If the call fails or is dropped,
    /// its connection is closed.
    async fn fetch(&self, query: Query<'_, Postgres, PgArguments>) -> Result<Vec<PgRow>> {
        let _permit = self.permits.acquire().await.expect("it is never closed");
        let idle = self.idle.lock().expect("no holder panics").pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => PgConnection::connect_with(&self.options).await.map_err(classify)?,
        };
        let rows = query.fetch_all(&mut connection).await.map_err(classify)?;
        self.idle.lock().expect("no holder panics").push(connection);
        Ok(rows)
    }
}

#[async_trait]
impl Store for PgTable {
    type Version = String;

    fn properties(&self) -> Properties {
        let assumption = "one server keeps its committed data, and its wall clock does not jump forward";
        let mut properties = Properties::new(assumption, Duration::from_micros(1));
        properties.can_delete = true;
        properties
    }

    async fn read(&self, key: &Key) -> Result<Snapshot<String>> {
        let select = query("SELECT micros, version, record FROM clock LEFT JOIN records ON kind = $1 AND name = $2");
        let rows = self.fetch(select.bind(key.kind.as_str()).bind(key.name.as_str())).await?;
        Ok(Snapshot::new(time(&rows[0]), decode(&rows[0])))
    }

    async fn write(&self, key: &Key, previous: Option<&String>, record: &Record) -> Result<Option<Stored<String>>> {
        let sql = match previous {
            Some(_) => {
                "UPDATE records SET version = $3, record = $4 WHERE (kind, name, version) = ($1, $2, $5) RETURNING 1"
            }
            None => "INSERT INTO records VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING RETURNING 1",
        };
        let write = query(sql).bind(key.kind.as_str()).bind(key.name.as_str());
        let rows = self.fetch(write.bind(&record.nonce).bind(record.encode()).bind(previous)).await?;
        Ok(rows.first().map(|_| Stored::new(record.nonce.clone(), Ok(record.clone()))))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<String>>)> {
        let sql = "SELECT micros, version, record FROM clock LEFT JOIN records ON kind = $1 AND starts_with(name, $2)";
        let rows = self.fetch(query(sql).bind(kind.as_str()).bind(prefix)).await?;
        Ok((time(&rows[0]), rows.iter().filter_map(decode).collect()))
    }

    async fn delete(&self, key: &Key, version: &String) -> Result<()> {
        let delete = query("DELETE FROM records WHERE (kind, name, version) = ($1, $2, $3)");
        self.fetch(delete.bind(key.kind.as_str()).bind(key.name.as_str()).bind(version)).await.map(drop)
    }
}

// `Debug` is not derived, because `options` contains the password.
impl fmt::Debug for PgTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PgTable").field("host", &self.options.get_host()).finish_non_exhaustive()
    }
}

fn time(row: &PgRow) -> ServerTime {
    ServerTime::from_micros(row.get::<i64, _>("micros") as u64)
}

/// Returns the record in `row`, if any. When no record matches, the join still returns one row, with only the time.
fn decode(row: &PgRow) -> Option<Stored<String>> {
    Some(Stored::new(row.get::<Option<String>, _>("version")?, Record::decode(row.get("record"))))
}

/// Returns `Denied` for the errors that a retry cannot fix: wrong credentials (SQLSTATE class 28), a missing database
/// (3D), or a missing table or permission (42). Any other error is `Unavailable`.
fn classify(error: sqlx::Error) -> Error {
    let code = error.as_database_error().and_then(|error| error.code()).unwrap_or_default();
    let kind =
        if matches!(code.get(..2), Some("28" | "3D" | "42")) { ErrorKind::Denied } else { ErrorKind::Unavailable };
    Error::new(kind, error.to_string()).with_source(error)
}
