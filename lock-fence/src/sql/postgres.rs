//! PostgreSQL's part of [`Driver`](super::database::Driver).
use sqlx::postgres::PgArguments;
use sqlx::{AssertSqlSafe, PgConnection, Result, query_with};

use super::dialect::{COMMON, Dialect};

/// The snapshot transaction begins as `READ WRITE` and only then becomes read-only, because a pooler may send a
/// transaction that begins as read-only to a standby.
pub(super) const DIALECT: Dialect =
    Dialect { begin_snapshot: "BEGIN ISOLATION LEVEL REPEATABLE READ READ WRITE; SET TRANSACTION READ ONLY", ..COMMON };

/// Adds `FOR SHARE`, because poolers send a query with a locking clause to the primary. The clause locks nothing, since
/// it does not apply to the rows of a `WITH` query.
pub(super) fn on_primary(query: String) -> String {
    format!("WITH found AS ({query}) SELECT *, pg_is_in_recovery()::int AS is_standby FROM found FOR SHARE")
}

/// Runs the statement with `synchronous_commit` turned on until its commit. If the setting is `remote_apply`, which is
/// stronger, it is left unchanged.
pub(super) async fn update_durably(connection: &mut PgConnection, text: String, arguments: PgArguments) -> Result<u64> {
    let text = format!(
        "{text} RETURNING CASE WHEN current_setting('synchronous_commit') <> 'remote_apply' \
         THEN set_config('synchronous_commit', 'on', true) END"
    );
    Ok(query_with(AssertSqlSafe(text), arguments).execute(connection).await?.rows_affected())
}
