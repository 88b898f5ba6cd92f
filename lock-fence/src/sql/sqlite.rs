//! SQLite's part of [`Driver`](super::database::Driver).
use sqlx::sqlite::SqliteArguments;
use sqlx::{AssertSqlSafe, Result, SqliteConnection, query_scalar, query_with, raw_sql};

pub(super) use super::dialect::COMMON as DIALECT;

/// SQLite has no standbys.
pub(super) fn on_primary(query: String) -> String {
    query
}

/// Runs the statement with `synchronous = EXTRA`, and then restores the previous level. With a rollback journal, only
/// `EXTRA` makes a commit survive a power failure. If the future is dropped, the connection may stay at `EXTRA`.
pub(super) async fn update_durably(
    connection: &mut SqliteConnection,
    text: String,
    arguments: SqliteArguments,
) -> Result<u64> {
    let level: i64 = query_scalar("PRAGMA synchronous").persistent(false).fetch_one(&mut *connection).await?;
    raw_sql("PRAGMA synchronous = EXTRA").execute(&mut *connection).await?;
    let result = query_with(AssertSqlSafe(text), arguments).execute(&mut *connection).await;
    raw_sql(AssertSqlSafe(format!("PRAGMA synchronous = {level}"))).execute(connection).await?;
    Ok(result?.rows_affected())
}
