//! Classifies the server's errors.
use std::error::Error as _;

use lock_core::{Error, ErrorKind};

pub(crate) const ACCESS_DENIED: u16 = 1045;
pub(crate) const INSECURE_TRANSPORT: u16 = 3159;
pub(crate) const NO_SUCH_TABLE: u16 = 1146;
const TABLE_FULL: u16 = 1114;
const TABLE_ACCESS_DENIED: u16 = 1142;
pub(crate) const LOCK_WAIT_TIMEOUT: u16 = 1205;
const ERROR_DURING_COMMIT: u16 = 1180;

/// The storage engine's code for a deadlock, as it appears in the message of `ERROR_DURING_COMMIT`.
const ENGINE_DEADLOCK: &str = " 149 ";

/// The error codes for a conflict with another write. 1020 is a changed row under snapshot isolation, 1062 a duplicate
/// key, 1213 a deadlock or a Galera conflict, and 3101 a conflict in Group Replication.
const CONFLICTS: [u16; 4] = [1020, 1062, 1213, 3101];

pub(crate) const SCHEMA_HINT: &str = "as an administrator, apply the SQL that `lockctl schema` prints";

#[derive(Debug, thiserror::Error)]
#[error("error {0}")]
struct Code(u16);

/// Marks a conflict with another write.
struct Conflict;

/// Marks the error of [`one_statement`].
struct OneStatement;

/// Converts an error packet.
pub(crate) fn from_server(code: u16, text: &[u8]) -> Error {
    let text = String::from_utf8_lossy(without_sql_state(text));
    let message = format!("{text} (error {code})");
    let error = match code {
        TABLE_ACCESS_DENIED | NO_SUCH_TABLE => Error::new(ErrorKind::Denied, format!("{message}; {SCHEMA_HINT}")),
        // Wrong or expired credentials, a blocked host or account, and missing permissions or TLS.
        1044 | 1045 | 1129 | 1130 | 1143 | 1227 | 1251 | 1698 | 1820 | 1862 | 3118 | 3159 | 3955 | 4150 | 4151 => {
            Error::new(ErrorKind::Denied, message)
        }
        // The authentication method is disabled. That can also mean that the user is unknown, since MySQL picks a
        // random method for an unknown user.
        1524 => Error::new(ErrorKind::Denied, format!("Access denied, or unknown user: {message}")),
        // An unknown or invalid database.
        1049 | 1102 => Error::new(ErrorKind::InvalidConfig, message),
        // An unknown column, syntax, variable or engine.
        1054 | 1064 | 1193 | 1286 => Error::new(ErrorKind::Unsupported, message),
        _ => Error::new(ErrorKind::Unavailable, message),
    };
    // Group Replication can also report a deadlock as the failure of a commit.
    let is_deadlock = code == ERROR_DURING_COMMIT && text.contains(ENGINE_DEADLOCK);
    error.with_marker_if::<Conflict>(is_deadlock || CONFLICTS.contains(&code)).with_source(Code(code))
}

/// Removes the `#` and the five characters of the SQLSTATE. An error that is sent before the handshake has neither.
fn without_sql_state(text: &[u8]) -> &[u8] {
    match text {
        [b'#', _, _, _, _, _, message @ ..] => message,
        _ => text,
    }
}

/// Returns the server's error code, if the error is from the server.
pub(crate) fn code(error: &Error) -> Option<u16> {
    let Code(code) = error.source()?.downcast_ref()?;
    Some(*code)
}

pub(crate) fn is_conflict(error: &Error) -> bool {
    code(error).is_some() && error.has_marker::<Conflict>()
}

pub(crate) fn is_full(error: &Error) -> bool {
    code(error) == Some(TABLE_FULL)
}

/// Returns whether the error affects only the statement that has failed. If so, the connection still works, and the
/// server has certainly skipped the later statements of the request.
pub(crate) fn concerns_one_statement(error: &Error) -> bool {
    is_conflict(error) || matches!(code(error), Some(NO_SUCH_TABLE | TABLE_ACCESS_DENIED | LOCK_WAIT_TIMEOUT))
}

/// Returns the error for a request with several statements that got only one response. Some proxies run only one
/// statement of a request.
pub(crate) fn one_statement() -> Error {
    Error::new(ErrorKind::Unavailable, "the server responded to only one of several statements")
        .with_marker::<OneStatement>()
}

pub(crate) fn is_one_statement(error: &Error) -> bool {
    error.has_marker::<OneStatement>()
}

pub(crate) fn read_only() -> Error {
    Error::new(ErrorKind::Unavailable, "the server is read-only; locks need the primary")
}

pub(crate) fn invalid_response() -> Error {
    Error::new(ErrorKind::Unavailable, "invalid response; check that the server is MySQL or MariaDB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_commit_is_a_conflict_only_after_a_deadlock() {
        assert!(is_conflict(&from_server(1180, b"#HY000Got error 149 - 'Lock deadlock' during COMMIT")));
        assert!(!is_conflict(&from_server(1180, b"#HY000Got error 28 - 'No space left' during COMMIT")));
        assert!(is_conflict(&from_server(1213, b"#40001Deadlock found")));
    }
}
