//! Locks in a PostgreSQL table.
use std::time::Duration;

use lock_core::{Error, ErrorKind, LockUrl, Result, async_trait};
use lock_record::{Key, Kind, Properties, Record, ServerTime, Snapshot, Store, Stored};
use sqlx::postgres::{PgConnectOptions, PgPoolOptions};
use sqlx::{Connection, PgConnection, PgPool, query, query_as, query_scalar};
use tokio::time::timeout;

/// One client of the table.
#[derive(Debug)]
pub struct PgTable(PgPool);

impl PgTable {
    /// Reads `pgtable://USER:PASSWORD@HOST:PORT/DATABASE`. It does not connect.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the URL lacks the host or the database, or has an option.
    pub fn from_url(url: &LockUrl) -> Result<Self> {
        let mut settings = url.settings();
        let database = settings.path().trim_start_matches('/');
        let ([host], false) = (settings.hosts(), database.is_empty()) else {
            return Err(settings.invalid("expected pgtable://HOST/DATABASE"));
        };
        let mut options = PgConnectOptions::new_without_pgpass().host(host.name()).port(host.port().unwrap_or(5432));
        options = options.database(database).username(settings.user().unwrap_or("postgres"));
        if let Some(password) = settings.password() {
            options = options.password(password.expose());
        }
        // It rejects any part of the URL that was not read.
        settings.finish()?;
        // Without these timers, a pool can be created outside a runtime.
        let pool = PgPoolOptions::new().idle_timeout(None).max_lifetime(None).max_connections(4);
        let pool = pool.after_release(|connection, _| Box::pin(check(connection)));
        Ok(Self(pool.connect_lazy_with(options)))
    }
}

/// After a dropped call, the pool would wait for a dead connection without a timeout. An error makes it close that.
async fn check(connection: &mut PgConnection) -> sqlx::Result<bool> {
    timeout(Duration::from_secs(1), connection.ping()).await.map_err(std::io::Error::from)??;
    Ok(true)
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
        let sql = "SELECT micros, version, record FROM clock LEFT JOIN records ON kind = $1 AND name = $2";
        let select = query_as(sql).bind(key.kind.as_str()).bind(key.name.as_str());
        let (now, version, record): (i64, Option<String>, Option<String>) =
            select.fetch_one(&self.0).await.map_err(classify)?;
        Ok(Snapshot::new(ServerTime::from_micros(now as u64), version.zip(record).map(decode)))
    }

    async fn write(&self, key: &Key, previous: Option<&String>, record: &Record) -> Result<Option<Stored<String>>> {
        let sql = match previous {
            Some(_) => "UPDATE records SET version = $3, record = $4 WHERE kind = $1 AND name = $2 AND version = $5",
            None => "INSERT INTO records VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING",
        };
        let write = query(sql).bind(key.kind.as_str()).bind(key.name.as_str());
        let write = write.bind(&record.nonce).bind(record.encode()).bind(previous);
        let is_written = write.execute(&self.0).await.map_err(classify)?.rows_affected() == 1;
        Ok(is_written.then(|| Stored::new(record.nonce.clone(), Ok(record.clone()))))
    }

    async fn list(&self, kind: Kind, prefix: &str) -> Result<(ServerTime, Vec<Stored<String>>)> {
        let now: i64 = query_scalar("SELECT micros FROM clock").fetch_one(&self.0).await.map_err(classify)?;
        let select = query_as("SELECT version, record FROM records WHERE kind = $1 AND starts_with(name, $2)");
        let rows = select.bind(kind.as_str()).bind(prefix).fetch_all(&self.0).await.map_err(classify)?;
        Ok((ServerTime::from_micros(now as u64), rows.into_iter().map(decode).collect()))
    }

    async fn delete(&self, key: &Key, version: &String) -> Result<()> {
        let delete = query("DELETE FROM records WHERE kind = $1 AND name = $2 AND version = $3");
        let delete = delete.bind(key.kind.as_str()).bind(key.name.as_str()).bind(version);
        delete.execute(&self.0).await.map(drop).map_err(classify)
    }
}

fn decode((version, record): (String, String)) -> Stored<String> {
    Stored::new(version, Record::decode(&record))
}

/// A retry cannot fix wrong credentials, or a missing database, table or permission.
fn classify(error: sqlx::Error) -> Error {
    let code = error.as_database_error().and_then(|error| error.code()).unwrap_or_default();
    let kind =
        if matches!(code.get(..2), Some("28" | "3D" | "42")) { ErrorKind::Denied } else { ErrorKind::Unavailable };
    Error::new(kind, error.to_string()).with_source(error)
}
