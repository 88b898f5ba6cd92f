//! The errors that the protocol itself reports.

use lock_core::{Error, ErrorKind};

use super::record::Damage;

pub(super) fn already_released() -> Error {
    Error::new(ErrorKind::Unexpected, "the claim was already released; use a new owner ID to acquire the lock again")
}

pub(super) fn held_by_another_process() -> Error {
    Error::new(ErrorKind::Unexpected, "the lock was acquired by another process, and only that process can extend it")
}

pub(super) fn unknown_holder(reason: &str, damage: Option<&Damage>) -> Error {
    let remedy = match damage {
        Some(Damage::NewerFormat) => "upgrade this client to use the lock",
        _ => "if no process still relies on this lock, force-release it with lockctl release --force",
    };
    Error::new(ErrorKind::Denied, format!("{reason}; {remedy}"))
}

pub(super) fn in_doubt(error: Error) -> Error {
    Error::new(ErrorKind::Unavailable, format!("cannot confirm that the lock is held: {error}")).with_source(error)
}

pub(super) fn too_many_changes(rounds: usize) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the lock changed holders {rounds} times during one operation; retry"))
}

pub(super) fn reader_contention(rounds: usize) -> Error {
    Error::new(ErrorKind::Unavailable, format!("other readers changed the lock {rounds} times in a row; retry"))
}
