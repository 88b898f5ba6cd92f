//! Workers that process a shared SQLite job queue, one worker at a time. The settings file selects the lock backend.
//!
//! ```sh
//! printf '%s\n' 'queue = "/tmp/jobs.db"' 'locks = "file:"' > worker.toml
//! seq 1000 | cargo run -p lock-config --example worker -- worker.toml
//! ```
//!
//! Each line of standard input is a job. Try starting several workers and killing some, on any backend: every job
//! produces exactly one result, in job order. The lock alone cannot guarantee that, because a paused worker may resume
//! after its lease has expired. The queue therefore rejects any write whose fencing token is lower than the highest
//! that it has seen.

use std::error::Error;
use std::io::BufRead;
use std::path::{Path, PathBuf};
use std::time::Duration;

use lock_config::LockConfig;
use lock_core::{ErrorKind, Lease};
use lock_fence::{SqlFence, TokenRow};
use serde::Deserialize;
use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{Sqlite, SqlitePool};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const TABLES: &str = "
    BEGIN IMMEDIATE;
    CREATE TABLE IF NOT EXISTS jobs (id INTEGER PRIMARY KEY, job TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS results (number INTEGER PRIMARY KEY, result TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS fence (id INTEGER PRIMARY KEY CHECK (id = 1), token INTEGER NOT NULL);
    INSERT OR IGNORE INTO fence VALUES (1, 0);
    COMMIT";

#[derive(Deserialize)]
struct Settings {
    queue: PathBuf,
    /// Selects the lock backend. Switching backends needs no code change.
    locks: LockConfig,
}

#[tokio::main]
pub(crate) async fn main() -> Result<()> {
    let file = std::env::args().nth(1).ok_or("usage: worker SETTINGS.toml")?;
    let settings: Settings = toml::from_str(&std::fs::read_to_string(file)?)?;
    let queue = &open(&settings.queue).await?;
    for job in std::io::stdin().lock().lines() {
        sqlx::query("INSERT INTO jobs (job) VALUES ($1)").bind(job?).execute(queue).await?;
    }
    let locks = settings.locks.connect().await?;
    loop {
        match locks.lock("jobs").run(async |lease| work(queue, &lease).await).await {
            Ok(done) => return done,
            // Another worker may hold the lock now. Unfinished jobs are still in the queue.
            Err(error) if error.kind() == ErrorKind::Lost => eprintln!("retrying: {error}"),
            Err(error) => return Err(error.into()),
        }
    }
}

pub(crate) async fn open(file: &Path) -> Result<SqlitePool> {
    let options = SqliteConnectOptions::new().filename(file).create_if_missing(true);
    let queue = SqlitePool::connect_with(options.busy_timeout(Duration::from_secs(60))).await?;
    sqlx::raw_sql(TABLES).execute(&queue).await?;
    Ok(queue)
}

/// Processes jobs until the queue is empty.
pub(crate) async fn work(queue: &SqlitePool, lease: &Lease) -> Result<()> {
    // From here on, an earlier holder can no longer change the queue.
    let fence = SqlFence::enter(queue, TokenRow::in_data_table("fence", "id", 1), lease).await?;
    while let Some((id, job)) = next(&fence).await? {
        // Stands in for the real work, which is too slow to run inside a transaction.
        tokio::time::sleep(Duration::from_millis(1)).await;
        finish(queue, &fence, id, &format!("{job} is done")).await?;
    }
    Ok(())
}

async fn next(fence: &SqlFence<Sqlite>) -> Result<Option<(i64, String)>> {
    let mut transaction = fence.read().await?;
    let job = sqlx::query_as("SELECT id, job FROM jobs ORDER BY id LIMIT 1").fetch_optional(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(job)
}

/// Checks the fencing token, deletes the job and stores its result, all in one transaction.
async fn finish(queue: &SqlitePool, fence: &SqlFence<Sqlite>, id: i64, result: &str) -> Result<()> {
    let mut transaction = fence.write(queue.begin().await?).await?;
    sqlx::query("DELETE FROM jobs WHERE id = $1").bind(id).execute(&mut *transaction).await?;
    sqlx::query("INSERT INTO results (result) VALUES ($1)").bind(result).execute(&mut *transaction).await?;
    Ok(transaction.commit().await?)
}
