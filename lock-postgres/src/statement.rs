use std::time::Duration;

use tokio_postgres::types::{ToSql, Type};

/// How long a response may take beyond the usual latency before the statement is resent, unless a TTL requires less.
pub(crate) const RESEND_AFTER: Duration = Duration::from_millis(500);

/// SQL and its parameters. It may be resent, so it must be safe to execute twice.
pub(crate) struct Statement {
    pub(crate) sql: String,
    pub(crate) parameters: Vec<(Box<dyn ToSql + Send + Sync>, Type)>,
    /// Whether the SQL has several statements, which run in one transaction and return nothing.
    pub(crate) is_script: bool,
    /// Whether a query creates the objects that it needs if they are missing.
    pub(crate) creates_schema: bool,
    pub(crate) resend_after: Duration,
}

impl Statement {
    pub(crate) fn new(sql: impl Into<String>) -> Self {
        Self {
            sql: sql.into(),
            parameters: Vec::new(),
            is_script: false,
            creates_schema: false,
            resend_after: RESEND_AFTER,
        }
    }

    pub(crate) fn script(sql: String) -> Self {
        Self { is_script: true, ..Self::new(sql) }
    }

    /// Appends a parameter.
    pub(crate) fn bind(mut self, value: impl ToSql + Send + Sync + 'static, sql_type: Type) -> Self {
        self.parameters.push((Box::new(value), sql_type));
        self
    }
}

/// Formats a timeout as the value of `lock_timeout`, for which 0 would mean no limit.
pub(crate) fn timeout_setting(timeout: Duration) -> String {
    timeout.as_millis().clamp(1, i32::MAX.unsigned_abs().into()).to_string()
}
