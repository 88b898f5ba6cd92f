//! The interface to a database.
use lock_core::async_trait;
use sqlx::error::BoxDynError;
use sqlx::pool::PoolConnection;
use sqlx::{Arguments, AssertSqlSafe, Column, Result, Row, query_with};

use super::dialect::Dialect;

/// A database that [`SqlFence`](crate::SqlFence) supports: `sqlx::Postgres`, `sqlx::MySql` or `sqlx::Sqlite`.
/// This trait is sealed.
pub trait SqlDatabase: Driver {}

/// The operations that a fence needs. This trait wraps sqlx's own traits, which would add several bounds to each public
/// signature.
///
/// The `text` of a statement is built only from string literals, which come from this crate or from the caller. That is
/// why it can be passed to `AssertSqlSafe`.
#[async_trait]
pub trait Driver: sqlx::Database {
    const DIALECT: Dialect;

    /// Turns on autocommit for a connection, and checks that `table` is suitable for a fence.
    async fn prepare(_connection: &mut PoolConnection<Self>, _table: &str) -> crate::error::Result<()> {
        Ok(())
    }

    /// Rewrites a query so that the primary executes it. If a standby executes it anyway, each row has `is_standby` =
    /// 1.
    fn on_primary(query: String) -> String;

    /// Runs an `UPDATE` like [`change`](Self::change), and commits it durably whatever the connection's settings are.
    async fn update_durably(connection: &mut Self::Connection, text: String, arguments: Self::Arguments)
    -> Result<u64>;

    /// Runs a statement, and returns the number of rows that it changed.
    async fn change(connection: &mut Self::Connection, text: String, arguments: Self::Arguments) -> Result<u64>;

    async fn select(
        connection: &mut Self::Connection,
        text: String,
        arguments: Self::Arguments,
    ) -> Result<Vec<Self::Row>>;

    /// Decodes a nullable integer column. Returns `None` if the column is missing or has another type, and `Some(None)`
    /// if it is null. `Integer::read` converts this result to an enum.
    ///
    /// The column's name is matched case-insensitively, because SQLite reports it in the case in which it was declared.
    fn integer(row: &Self::Row, column: &str) -> Option<Option<i64>>;

    fn encode_integer(arguments: &mut Self::Arguments, value: i64) -> Result<(), BoxDynError>;

    fn encode_text(arguments: &mut Self::Arguments, value: &str) -> Result<(), BoxDynError>;
}

/// The value of a nullable integer column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Integer {
    Value(i64),
    Null,
    /// The column is missing, or has another type.
    Invalid,
}

impl Integer {
    pub(super) fn read<DB: Driver>(row: &DB::Row, column: &str) -> Self {
        let Some(nullable) = DB::integer(row, column) else { return Self::Invalid };
        nullable.map_or(Self::Null, Self::Value)
    }
}

macro_rules! driver {
    ($database:ty, $dialect:ident $(, $prepare:ident)?) => {
        impl SqlDatabase for $database {}

        #[async_trait]
        impl Driver for $database {
            const DIALECT: Dialect = super::$dialect::DIALECT;

            $(async fn prepare(connection: &mut PoolConnection<Self>, table: &str) -> crate::error::Result<()> {
                super::$dialect::$prepare(connection, table).await
            })?

            fn on_primary(query: String) -> String {
                super::$dialect::on_primary(query)
            }

            async fn update_durably(
                connection: &mut Self::Connection,
                text: String,
                arguments: Self::Arguments,
            ) -> Result<u64> {
                super::$dialect::update_durably(connection, text, arguments).await
            }

            async fn change(
                connection: &mut Self::Connection,
                text: String,
                arguments: Self::Arguments,
            ) -> Result<u64> {
                Ok(query_with(AssertSqlSafe(text), arguments).execute(connection).await?.rows_affected())
            }

            async fn select(
                connection: &mut Self::Connection,
                text: String,
                arguments: Self::Arguments,
            ) -> Result<Vec<Self::Row>> {
                query_with(AssertSqlSafe(text), arguments).fetch_all(connection).await
            }

            fn integer(row: &Self::Row, column: &str) -> Option<Option<i64>> {
                let index = row.columns().iter().position(|found| found.name().eq_ignore_ascii_case(column))?;
                if let Ok(wide) = row.try_get::<Option<i64>, _>(index) {
                    return Some(wide);
                }
                let narrow = row.try_get::<Option<i32>, _>(index).ok()?;
                Some(narrow.map(i64::from))
            }

            fn encode_integer(arguments: &mut Self::Arguments, value: i64) -> Result<(), BoxDynError> {
                arguments.add(value)
            }

            fn encode_text(arguments: &mut Self::Arguments, value: &str) -> Result<(), BoxDynError> {
                arguments.add(value)
            }
        }
    };
}

#[cfg(feature = "mysql")]
driver!(sqlx::MySql, mysql, prepare);

#[cfg(feature = "postgres")]
driver!(sqlx::Postgres, postgres);

#[cfg(feature = "sqlite")]
driver!(sqlx::Sqlite, sqlite);
