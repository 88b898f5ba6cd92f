//! SQL statements with their parameters, and how queries are routed to the primary.
use std::time::Duration;

use tokio_postgres::types::{ToSql, Type};

/// How much longer than the usual latency a response may take before the statement is resent. An operation with a short
/// TTL uses a shorter delay.
pub(crate) const RESEND_AFTER: Duration = Duration::from_millis(500);

/// SQL and its parameters. It may be resent, so it must be safe to execute twice.
pub(crate) struct Statement {
    pub(crate) sql: String,
    pub(crate) parameters: Vec<Parameter>,
    /// Whether the SQL has several statements, which run in one transaction and return nothing.
    pub(crate) is_script: bool,
    /// Whether the client creates the database objects that the statement needs, if they are missing.
    pub(crate) creates_schema: bool,
    /// Whether it is sent often enough to be prepared.
    pub(crate) is_frequent: bool,
    pub(crate) resend_after: Duration,
    /// A script that runs in its own transaction after the statement, even if that fails, with no round trip between.
    pub(crate) after: Option<String>,
}

pub(crate) struct Parameter {
    value: Box<dyn ToSql + Send + Sync>,
    pub(crate) sql_type: Type,
}

impl Parameter {
    pub(crate) fn value(&self) -> &(dyn ToSql + Sync) {
        &*self.value
    }
}

impl Statement {
    pub(crate) fn new(sql: impl Into<String>) -> Self {
        Self {
            sql: sql.into(),
            parameters: Vec::new(),
            is_script: false,
            creates_schema: false,
            is_frequent: false,
            resend_after: RESEND_AFTER,
            after: None,
        }
    }

    /// Returns a query that only the primary can execute. The query switches its transaction to read-write, which fails
    /// on any other server with SQLSTATE 25001.
    pub(crate) fn select(query: &str) -> Self {
        Self::routed(query, "(SELECT set_config('transaction_read_only', 'off', true)) IS NOT NULL")
    }

    /// Returns a query that a pooler sends to the primary, and that a standby can also execute.
    pub(crate) fn select_anywhere(query: &str) -> Self {
        Self::routed(query, "true")
    }

    /// Wraps `query` so that poolers route it to the primary, which they do for any query with a locking clause such as
    /// `FOR SHARE`. The clause does not apply to the rows of a `WITH` query, so here it locks nothing and needs no
    /// permission.
    fn routed(query: &str, condition: &str) -> Self {
        Self::new(format!("WITH found AS ({query}) SELECT * FROM found WHERE {condition} FOR SHARE"))
    }

    pub(crate) fn script(sql: String) -> Self {
        Self { is_script: true, ..Self::new(sql) }
    }

    /// Appends a parameter.
    pub(crate) fn bind(mut self, value: impl ToSql + Send + Sync + 'static, sql_type: Type) -> Self {
        self.parameters.push(Parameter { value: Box::new(value), sql_type });
        self
    }
}

/// Returns a TTL in microseconds, rounded up.
pub(crate) fn micros(ttl: Duration) -> i64 {
    i64::try_from(ttl.as_nanos().div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Formats a timeout as a value for `lock_timeout`. The value is at least 1 ms, because 0 would mean no limit.
pub(crate) fn timeout_setting(timeout: Duration) -> String {
    let millis = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    millis.max(1).to_string()
}
