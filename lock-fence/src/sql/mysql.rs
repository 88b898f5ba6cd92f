//! MySQL's part of [`Driver`](super::database::Driver).
use sqlx::mysql::MySqlArguments;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Executor, MySql, MySqlConnection, Row, query_with};

use super::dialect::Dialect;
use crate::error::{Error, Result};

/// Tests whether the server is read-only. In MariaDB 12, `read_only` is a word instead of a number.
const IS_READ_ONLY: &str = "(CAST(@@global.read_only AS BINARY) NOT IN ('0', 'OFF') OR @@innodb_read_only)";

pub(super) const DIALECT: Dialect = Dialect {
    // If autocommit is off, a transaction may already be open. `START TRANSACTION` would commit it implicitly, but the
    // `SET` before it fails inside a transaction. So the first statement is an explicit `COMMIT`.
    begin_snapshot: "COMMIT AND NO CHAIN NO RELEASE; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
                     START TRANSACTION READ ONLY",
    integer: "SIGNED",
    // Compare the bytes too: most collations treat some different names as equal, so two locks would share a row.
    has_name: "name = $1 AND CAST(name AS BINARY) = CAST($1 AS BINARY)",
    on_conflict: "ON DUPLICATE KEY UPDATE name = name",
    after_update: " FOR UPDATE",
    has_numbered_parameters: false,
    ignores_unchanged_rows: true,
    clamps_integers: true,
};

pub(super) fn on_primary(query: String) -> String {
    query.replacen("SELECT", &format!("SELECT {IS_READ_ONLY} AS is_standby,"), 1)
}

pub(super) async fn prepare(connection: &mut PoolConnection<MySql>, table: &str) -> Result<()> {
    let Description { has_autocommit, is_read_only, definition } =
        describe(connection, table).await.map_err(Error::store)?;
    if is_read_only {
        return Err(Error::store("the server is read-only; connect to the primary"));
    }
    if ["MyISAM", "Aria", "MEMORY"].iter().any(|engine| definition.contains(&format!("\n) ENGINE={engine}"))) {
        return Err(Error::Unsupported(format!("the table {table} has no transactions; use ENGINE=InnoDB")));
    }
    if !has_autocommit {
        // Close the connection afterwards, so that it does not return to the application's pool with autocommit
        // changed.
        connection.close_on_drop();
        connection.execute("SET autocommit = 1").await.map_err(Error::store)?;
    }
    Ok(())
}

struct Description {
    has_autocommit: bool,
    is_read_only: bool,
    /// The table's `CREATE TABLE` statement.
    definition: String,
}

async fn describe(connection: &mut MySqlConnection, table: &str) -> sqlx::Result<Description> {
    let text = format!("SELECT @@autocommit = 1, {IS_READ_ONLY}; SHOW CREATE TABLE {table}");
    let [flags, create_table] = &connection.fetch_all(AssertSqlSafe(text)).await?[..] else {
        return Err(sqlx::Error::RowNotFound);
    };
    let has_autocommit = flags.try_get(0)?;
    let is_read_only = flags.try_get(1)?;
    // `SHOW CREATE TABLE` returns the table's name, and then its definition.
    let definition = String::from_utf8_lossy(create_table.try_get_unchecked(1)?).into();
    Ok(Description { has_autocommit, is_read_only, definition })
}

/// Runs a plain `UPDATE`, because a MySQL session cannot change the durability of its commits. The result is the number
/// of matched rows: sqlx counts a row even if it is unchanged.
pub(super) async fn update_durably(
    connection: &mut MySqlConnection,
    text: String,
    arguments: MySqlArguments,
) -> sqlx::Result<u64> {
    Ok(query_with(AssertSqlSafe(text), arguments).execute(connection).await?.rows_affected())
}
