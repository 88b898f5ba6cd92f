//! The database of the service, and what has gone wrong in it.
use lock_lab::{Server, postgres};
use lock_matrix::until;
use sqlx::PgPool;

pub(crate) const ORDERS: i32 = 4;

pub(crate) struct Database {
    pub(crate) url: String,
    pool: PgPool,
    _server: Server,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Tally {
    /// The requests that were applied at least once.
    pub(crate) applied: i64,
    pub(crate) applied_twice: i64,
    pub(crate) lost_updates: i64,
}

impl Database {
    pub(crate) async fn start() -> Self {
        let server = Server::start(postgres).await.unwrap();
        let url = format!("postgres://postgres@{}/postgres?sslmode=disable", server.address());
        let pool = PgPool::connect(&url).await.unwrap();
        sqlx::raw_sql(include_str!("schema.sql")).execute(&pool).await.unwrap();
        sqlx::query("INSERT INTO orders SELECT generate_series(0, $1 - 1)").bind(ORDERS).execute(&pool).await.unwrap();
        Self { url, pool, _server: server }
    }

    /// Waits until the slow commit of `request` is in flight.
    pub(crate) async fn commit_starts(&self, request: i32) {
        let query = "SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid::integer = $1)";
        until(async || sqlx::query_scalar(query).bind(request).fetch_one(&self.pool).await.unwrap()).await;
    }

    pub(crate) async fn tally(&self) -> Tally {
        let query = "SELECT count(DISTINCT request), count(*), (SELECT sum(paid) FROM orders) FROM payments";
        let (applied, commits, paid): (i64, i64, i64) = sqlx::query_as(query).fetch_one(&self.pool).await.unwrap();
        Tally { applied, applied_twice: commits - applied, lost_updates: commits - paid }
    }
}
