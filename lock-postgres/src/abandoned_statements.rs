//! Ends the server processes of statements whose client has given up.
//!
//! A process that waits for a synchronous standby does not notice a closed socket, so retries would use up
//! `max_connections`. A cancel request is no remedy: a client may exit before it sends one, and PgBouncer 1.18 can
//! crash if it exits just after. Instead, each statement carries its timeout in a comment, and each new connection
//! cancels the statements that have exceeded it. Their commits become visible, but no client relies on them.
use std::time::Duration;

/// Cancels the expired statements of this role.
pub(crate) const CANCEL: &str = r"
    SELECT pg_cancel_backend(pid) FROM pg_stat_activity
    WHERE usename = session_user AND wait_event = 'SyncRep'
        AND now() - query_start > substring(query FROM '^/\* fencelock timeout=(\d{1,12}ms) \*/')::interval";

/// Prefixes `sql` with its timeout, for [`CANCEL`].
pub(crate) fn tag(sql: &str, timeout: Duration) -> String {
    format!("/* fencelock timeout={}ms */ {sql}", timeout.as_millis())
}
