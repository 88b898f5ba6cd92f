mod database;
mod dialect;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;
mod token_row;

use lock_core::{FencingToken, Lease};
use sqlx::{Pool, Transaction};

use self::database::Integer;
pub use self::database::SqlDatabase;
use self::token_row::Key;
pub use self::token_row::TokenRow;
use crate::error::{Error, Result};
use crate::holder::Holder;
use crate::record::{Record, token_or_zero};

/// The SQLSTATE of a statement that conflicts with a concurrent one, at `repeatable read` or `serializable`.
const SERIALIZATION_FAILURE: &str = "40001";

/// The value that [`SqlFence::select_or_insert`] returns for `written` if the table has no such column.
const NO_COLUMN: i64 = -1;

/// The locking clause of a query that locks no row.
const NO_LOCKING: &str = "";

/// A fence around SQL tables, which checks the token inside your own transactions. A row stores the token.
///
/// A write transaction locks that row. The next holder therefore cannot enter until the transaction has ended, and then
/// sees its changes.
///
/// A holder that is paused in a write transaction blocks the next holder. On PostgreSQL,
/// `idle_in_transaction_session_timeout` limits that wait. On SQLite, the wait fails after the connection's
/// `busy_timeout`, and on MySQL after `innodb_lock_wait_timeout`.
///
/// ```no_run
/// # use lock_fence::SqlFence;
/// # #[cfg(feature = "postgres")]
/// # async fn example(pool: sqlx::PgPool, locks: lock_core::LockClient) -> Result<(), Box<dyn std::error::Error>> {
/// let guard = locks.lock("orders/4711").acquire().await?;
/// let fence = SqlFence::enter_for_lock(&pool, "fences", &guard).await?;
/// let mut transaction = fence.write(pool.begin().await?).await?;
/// sqlx::query("UPDATE orders SET status = 'paid' WHERE id = 4711").execute(&mut *transaction).await?;
/// transaction.commit().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct SqlFence<DB: SqlDatabase> {
    pool: Pool<DB>,
    row: TokenRow<DB>,
    holder: Holder,
}

impl<DB: SqlDatabase> SqlFence<DB> {
    /// Enters the fence of the lease's lock: the row of `table` that has the lock's name. The row is inserted if it is
    /// missing. Create the table with your other migrations:
    ///
    /// ```sql
    /// CREATE TABLE fences (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0, written BIGINT)
    /// ```
    ///
    /// On MySQL, `name` is a `VARBINARY(512)`.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// As for [`enter`](Self::enter).
    pub async fn enter_for_lock(pool: &Pool<DB>, table: &'static str, lease: &Lease) -> Result<Self> {
        let row = TokenRow::in_fence_table(table, lease.name().as_str());
        Self { pool: pool.clone(), row, holder: Holder::for_lock(lease) }.entered().await
    }

    /// Records the lease's token in `row`, so that earlier holders are rejected from now on.
    ///
    /// **All holders must use the same lock.** For a fence per lock, use [`enter_for_lock`](Self::enter_for_lock).
    ///
    /// This method takes a pool and not a transaction, because a rollback would admit the earlier holders again. So
    /// would a commit that is lost in a crash. The commit therefore waits for the disk and for the synchronous
    /// standbys, regardless of PostgreSQL's `synchronous_commit` or SQLite's `synchronous` setting. If an administrator
    /// cancels the wait for a standby, this method still succeeds. On MySQL, the server's settings decide whether the
    /// commit is durable.
    ///
    /// # Errors
    ///
    /// - [`Error::Stale`] if a later holder has entered.
    /// - [`Error::InvalidRecord`] if not exactly one row matches, or its column `token` contains other data.
    /// - [`Error::Unsupported`] for a shared lock without the column `written`, or a permit without a fence table.
    /// - [`Error::Store`] if a statement fails.
    ///
    /// # Cancel safety
    ///
    /// The token may or may not have been recorded. Entering again is safe.
    pub async fn enter(pool: &Pool<DB>, mut row: TokenRow<DB>, lease: &Lease) -> Result<Self> {
        let holder = match &mut row.key {
            Key::Name(name) => {
                let (record_name, holder) = Holder::in_record(lease, name.as_str());
                *name = record_name;
                holder
            }
            Key::Column(..) if lease.slot().is_some() => {
                return Err(Error::Unsupported("a semaphore needs a token for each slot: use a fence table".into()));
            }
            Key::Column(..) => Holder::of(lease),
        };
        Self { pool: pool.clone(), row, holder }.entered().await
    }

    /// Begins a transaction for queries, and checks the token in it.
    ///
    /// All queries of the transaction see the snapshot in which the token was checked, so it needs no row lock. On
    /// PostgreSQL and MySQL, the transaction is read-only and runs on the primary. To read and write in one
    /// transaction, use [`write`](Self::write).
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn read(&self) -> Result<Transaction<'static, DB>> {
        let mut transaction = self.pool.begin_with(DB::DIALECT.begin_snapshot).await.map_err(Error::store)?;
        self.check(&mut transaction, NO_LOCKING).await?;
        Ok(transaction)
    }

    /// Checks the token inside your `transaction`, and returns it for your statements and its commit.
    ///
    /// Begin the transaction after entering the fence. On MySQL, a transaction that began earlier can have a snapshot
    /// that lacks the previous holder's changes.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter), and [`Error::ReadOnly`] if the lock is shared. The transaction is rolled back.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the transaction, which sqlx rolls back when it next uses the connection.
    pub async fn write<'c>(&self, mut transaction: Transaction<'c, DB>) -> Result<Transaction<'c, DB>> {
        if let Err(error) = self.admit_writer(&mut transaction).await {
            // Roll back explicitly. If the transaction is on the caller's own connection and is merely dropped, it
            // keeps its locks, and blocks the next holder.
            let _ = transaction.rollback().await;
            return Err(error);
        }
        Ok(transaction)
    }

    /// Checks and records the token in the caller's transaction, which locks the row.
    async fn admit_writer(&self, connection: &mut DB::Connection) -> Result<()> {
        self.holder.check_may_write()?;
        if DB::DIALECT.ignores_unchanged_rows {
            // If the row already has this token, the `UPDATE` below leaves it unchanged, and a cluster would not detect
            // a conflict with it. So decrement the token first. The `UPDATE` below restores it.
            let text = format!(
                "UPDATE {} SET token = token - 1 WHERE {} AND token = $2",
                self.row.table,
                self.row.condition()
            );
            let (text, arguments) = self.row.bind(text, Some(self.holder.token.as_i64()))?;
            DB::change(connection, text, arguments).await.map_err(Error::store)?;
        }
        let (text, arguments) = self.update()?;
        let changed = DB::change(connection, text, arguments).await;
        self.check_updated(connection, changed).await
    }

    async fn entered(mut self) -> Result<Self> {
        let mut connection = self.pool.acquire().await.map_err(Error::store)?;
        DB::prepare(&mut connection, self.row.table).await?;
        loop {
            match self.try_enter(&mut connection).await {
                Err(error) if is_serialization_failure(&error) => {}
                result => return result.map(|()| self),
            }
        }
    }

    /// Makes one attempt to record the token. It reads the row first, so that a column that contains other data is not
    /// overwritten.
    async fn try_enter(&mut self, connection: &mut DB::Connection) -> Result<()> {
        let found = match self.row.key {
            Key::Name(_) => {
                let found = self.select_or_insert(connection).await?;
                self.row.has_written =
                    found.iter().any(|row| Integer::read::<DB>(row, "written") != Integer::Value(NO_COLUMN));
                found
            }
            Key::Column(..) => self.select(connection, self.row.columns(), NO_LOCKING).await?,
        };
        let record = self.parse(&found)?;
        if self.holder.is_reader && !self.row.has_written {
            return Err(Error::Unsupported(format!(
                "a shared lock needs the column \"written BIGINT\" in the table {}; for a data table, also call \
                 TokenRow::with_written",
                self.row.table,
            )));
        }
        record.check(self.holder)?;

        let (text, arguments) = self.update()?;
        let changed = DB::update_durably(connection, text, arguments).await;
        self.check_updated(connection, changed).await?;
        if DB::DIALECT.clamps_integers {
            // A column that is too narrow may have stored a lower number than the token.
            let record = self.read_record(connection, NO_LOCKING).await?;
            let stored = if self.holder.is_reader { record.token } else { record.token.min(record.written) };
            if stored < Some(self.holder.token) {
                return Err(Error::InvalidRecord(format!("the tokens of the table {} must be BIGINT", self.row.table)));
            }
        }
        Ok(())
    }

    async fn select_or_insert(&self, connection: &mut DB::Connection) -> Result<Vec<DB::Row>> {
        // This detects whether the table has the column `written`. If it does not, `written` in the innermost `SELECT`
        // resolves to `fallback.written`, which is `NO_COLUMN`. A plain `SELECT *` would fail on a connection that
        // cached the table's schema before the column was added.
        let columns = &format!(
            "token, (SELECT CAST((SELECT written FROM {} WHERE name = $1) AS {}) \
             FROM (SELECT {NO_COLUMN} AS written) AS fallback) AS written",
            self.row.table,
            DB::DIALECT.integer,
        );
        let found = self.select(connection, columns, NO_LOCKING).await?;
        if !found.is_empty() {
            return Ok(found);
        }
        let text = format!("INSERT INTO {} (name, token) VALUES ($1, 0) {}", self.row.table, DB::DIALECT.on_conflict);
        let (text, arguments) = self.row.bind(text, None)?;
        DB::change(connection, text, arguments).await.map_err(Error::store)?;
        self.select(connection, columns, NO_LOCKING).await
    }

    /// Returns the statement that checks and records the token. A null `token` means 0, and a null `written` equals
    /// `token`.
    fn update(&self) -> Result<(String, DB::Arguments)> {
        let changes = if self.holder.is_reader {
            // MySQL assigns from left to right, so `written` has to come first in order to see the old `token`.
            "written = COALESCE(written, token, 0), token = CASE WHEN token > $2 THEN token ELSE $2 END"
        } else if self.row.has_written {
            "token = $2, written = $2"
        } else {
            "token = $2"
        };
        // Only a later writer makes a reader stale.
        let compared_columns = if self.holder.is_reader { "written, token" } else { "token" };
        let table = self.row.table;
        let condition = self.row.condition();
        let text = format!("UPDATE {table} SET {changes} WHERE {condition} AND COALESCE({compared_columns}, 0) <= $2");
        self.row.bind(text, Some(self.holder.token.as_i64()))
    }

    /// Checks that the [`update`](Self::update) has changed exactly one row, and otherwise determines the reason.
    async fn check_updated(&self, connection: &mut DB::Connection, changed: sqlx::Result<u64>) -> Result<()> {
        if changed.map_err(Error::store)? == 1 {
            return Ok(());
        }
        self.check(connection, DB::DIALECT.after_update).await?;
        let table = self.row.table;
        Err(Error::InvalidRecord(format!(
            "the token in the table {table} was not updated: check triggers and policies"
        )))
    }

    async fn check(&self, connection: &mut DB::Connection, locking: &str) -> Result<()> {
        self.read_record(connection, locking).await?.check(self.holder)
    }

    async fn read_record(&self, connection: &mut DB::Connection, locking: &str) -> Result<Record> {
        let found = self.select(connection, self.row.columns(), locking).await?;
        self.parse(&found)
    }

    async fn select(&self, connection: &mut DB::Connection, columns: &str, locking: &str) -> Result<Vec<DB::Row>> {
        let table = self.row.table;
        let condition = self.row.condition();
        let text = DB::on_primary(format!("SELECT {columns} FROM {table} WHERE {condition} LIMIT 2{locking}"));
        let (text, arguments) = self.row.bind(text, None)?;
        let found = DB::select(connection, text, arguments).await.map_err(Error::store)?;
        if found.iter().any(|row| Integer::read::<DB>(row, "is_standby") == Integer::Value(1)) {
            return Err(Error::store("the query reached a standby, whose data may be stale; connect to the primary"));
        }
        Ok(found)
    }

    fn parse(&self, found: &[DB::Row]) -> Result<Record> {
        let table = self.row.table;
        let key = self.row.key_column();
        let [row] = found else {
            let count = if found.is_empty() { "no row" } else { "more than one row" };
            let needs_type = DB::NAME == "MySQL" && matches!(self.row.key, Key::Name(_));
            let hint = if needs_type { "; the column must be a VARBINARY(512) PRIMARY KEY" } else { "" };
            return Err(Error::InvalidRecord(format!("{count} of the table {table} has the fence's {key}{hint}")));
        };
        let token = self.parse_column(row, "token", None)?;
        let written = if self.row.has_written { self.parse_column(row, "written", token)? } else { token };
        Ok(Record { token, written, ..Record::default() })
    }

    fn parse_column(&self, row: &DB::Row, column: &str, if_null: Option<FencingToken>) -> Result<Option<FencingToken>> {
        let table = self.row.table;
        let invalid = || Error::not_a_token(format_args!("the column {table}.{column}, which must be a BIGINT,"));
        match Integer::read::<DB>(row, column) {
            Integer::Value(number) => {
                let unsigned = u64::try_from(number).map_err(|_| invalid())?;
                token_or_zero(unsigned).map_err(|_| invalid())
            }
            Integer::Null => Ok(if_null),
            Integer::Invalid => Err(invalid()),
        }
    }
}

impl<DB: SqlDatabase> Clone for SqlFence<DB> {
    fn clone(&self) -> Self {
        Self { pool: self.pool.clone(), row: self.row.clone(), holder: self.holder }
    }
}

fn is_serialization_failure(error: &Error) -> bool {
    let Error::Store(source) = error else { return false };
    let Some(sqlx::Error::Database(database_error)) = source.downcast_ref() else { return false };
    database_error.code().is_some_and(|code| code == SERIALIZATION_FAILURE)
}
