//! Ends the server processes of statements whose client has given up.
//!
//! A server process that waits for a synchronous standby does not notice that the client has closed its socket. Each
//! retry would leave one more such process behind, until `max_connections` is used up.
//!
//! Having the client send a cancel request does not solve this. The client may exit before it sends the request, and
//! PgBouncer 1.18 can crash if the client exits just after sending it.
//!
//! Instead, each statement carries its timeout in an SQL comment, and each new connection cancels the statements that
//! have exceeded their timeout. The commit of a cancelled statement becomes visible without the standby's confirmation,
//! but no client relies on that commit.
use std::time::Duration;

/// Cancels this role's statements that are still waiting for a standby after their timeout.
pub(crate) const CANCEL: &str = r"
    SELECT pg_cancel_backend(pid) FROM pg_stat_activity
    WHERE usename = session_user AND wait_event = 'SyncRep'
        AND now() - query_start > substring(query FROM '^/\* fencelock timeout=(\d{1,12}ms) \*/')::interval";

/// Prefixes `sql` with its timeout, for [`CANCEL`].
pub(crate) fn tag(sql: &str, timeout: Duration) -> String {
    format!("/* fencelock timeout={}ms */ {sql}", timeout.as_millis())
}
