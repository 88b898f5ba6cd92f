//! A durable lock in PostgreSQL or MySQL, with the protocol of ShedLock: one row for each name, which stores the time
//! until which the lock is held.
//!
//! A client first tries to insert the row of a name that it has not used before. For any other name, it updates the row
//! if the lease has expired. A release sets the time to now. Each statement commits by itself, and uses the server's
//! clock. ShedLock never waits for a lock, so a waiter here polls.
use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::async_trait;
use sqlx::{Connection as _, MySqlConnection};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::{TTL, connect_to_postgres};
use crate::client::{Client, Held};

/// The same as for fencelock's waiters on MySQL.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The default size of HikariCP, the pool that ShedLock gets from Spring Boot.
const MAX_CONNECTIONS: usize = 10;

const CREATE_TABLE: &str = "CREATE TABLE IF NOT EXISTS leases \
    (name VARCHAR(64) PRIMARY KEY, held_until TIMESTAMP(6) NULL, owner VARCHAR(64) NOT NULL)";

pub(super) enum Database {
    Postgres { address: String },
    MySql { url: String },
}

#[derive(Clone, Copy)]
enum Step {
    Insert,
    Update,
    Release,
}

enum Connection {
    /// With the prepared statement of each [`Step`].
    Postgres(tokio_postgres::Client, [tokio_postgres::Statement; 3]),
    MySql(MySqlConnection),
}

pub(super) struct LeaseRows {
    pool: Arc<Pool>,
    /// The names that are known to have a row.
    known: Mutex<HashSet<String>>,
}

struct Pool {
    database: Database,
    owner: String,
    idle: Mutex<Vec<Connection>>,
    permits: Semaphore,
}

impl LeaseRows {
    pub(super) async fn connect(database: Database) -> Self {
        let first = Connection::open(&database).await;
        let owner = fastrand::u64(..).to_string();
        let pool = Pool { database, owner, idle: Mutex::new(vec![first]), permits: Semaphore::new(MAX_CONNECTIONS) };
        Self { pool: Arc::new(pool), known: Mutex::default() }
    }
}

#[async_trait]
impl Client for LeaseRows {
    async fn acquire(&self, name: &str) -> Held {
        let is_new = self.known.lock().unwrap().insert(name.to_owned());
        let is_inserted = is_new && self.pool.changes_row(Step::Insert, name).await;
        while !is_inserted && !self.pool.changes_row(Step::Update, name).await {
            sleep(POLL_INTERVAL).await;
        }
        let pool = Arc::clone(&self.pool);
        let name = name.to_owned();
        Box::pin(async move { assert!(pool.changes_row(Step::Release, &name).await) })
    }
}

impl Pool {
    async fn changes_row(&self, step: Step, name: &str) -> bool {
        let _permit = self.permits.acquire().await.unwrap();
        let idle = self.idle.lock().unwrap().pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => Connection::open(&self.database).await,
        };
        let changed_rows = connection.execute(step, name, &self.owner).await;
        self.idle.lock().unwrap().push(connection);
        changed_rows > 0
    }
}

impl Connection {
    async fn open(database: &Database) -> Self {
        match database {
            Database::Postgres { address } => {
                let client = connect_to_postgres(address).await;
                client.batch_execute(CREATE_TABLE).await.unwrap();
                let until = format!("now() + interval '{} seconds'", TTL.as_secs());
                let insert = format!("INSERT INTO leases VALUES ($2, {until}, $1) ON CONFLICT DO NOTHING");
                let update = format!(
                    "UPDATE leases SET held_until = {until}, owner = $1 WHERE name = $2 AND held_until <= now()"
                );
                let release = "UPDATE leases SET held_until = now() WHERE owner = $1 AND name = $2";
                let statements =
                    tokio::try_join!(client.prepare(&insert), client.prepare(&update), client.prepare(release));
                Self::Postgres(client, statements.unwrap().into())
            }
            Database::MySql { url } => {
                let mut connection = MySqlConnection::connect(url).await.unwrap();
                sqlx::raw_sql(CREATE_TABLE).execute(&mut connection).await.unwrap();
                Self::MySql(connection)
            }
        }
    }

    /// Returns the number of changed rows.
    async fn execute(&mut self, step: Step, name: &str, owner: &str) -> u64 {
        let connection = match self {
            Self::Postgres(client, statements) => {
                return client.execute(&statements[step as usize], &[&owner, &name]).await.unwrap();
            }
            Self::MySql(connection) => connection,
        };
        let query = match step {
            Step::Insert => {
                let sql =
                    "INSERT IGNORE INTO leases (held_until, owner, name) VALUES (NOW(6) + INTERVAL ? SECOND, ?, ?)";
                sqlx::query(sql).bind(TTL.as_secs())
            }
            Step::Update => {
                let sql = "UPDATE leases SET held_until = NOW(6) + INTERVAL ? SECOND, owner = ? \
                           WHERE name = ? AND held_until <= NOW(6)";
                sqlx::query(sql).bind(TTL.as_secs())
            }
            Step::Release => sqlx::query("UPDATE leases SET held_until = NOW(6) WHERE owner = ? AND name = ?"),
        };
        query.bind(owner).bind(name).execute(connection).await.unwrap().rows_affected()
    }
}
