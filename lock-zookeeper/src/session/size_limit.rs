//! Limits the total size of the paths of a session's ephemeral znodes.
//!
//! The transaction that closes a session lists all these paths. If that transaction exceeds `jute.maxbuffer`, followers
//! reject it, and a server that has written it to its log cannot restart.
use std::collections::HashSet;
use std::fmt;

use lock_core::{Error, ErrorKind, Result};

const MIB: usize = 1024 * 1024;

/// The limit for one session, which is a quarter of the default `jute.maxbuffer`.
const SESSION_BYTES: usize = MIB / 4;

/// The limit for all sessions of one client. 32 sessions are about half of what the default `maxClientCnxns` allows on
/// one server.
const CLIENT_BYTES: usize = 32 * SESSION_BYTES;

/// The claims that may have a znode in one session, by their paths without the sequence number.
#[derive(Default)]
pub(crate) struct Budget {
    paths: HashSet<String>,
    bytes: usize,
}

/// Returns the size of a path in a transaction, with its length prefix and the longest sequence number.
fn size(path: &str) -> usize {
    size_of::<i32>() + path.len() + "-2147483648".len()
}

impl Budget {
    /// Checks that a client whose sessions have these budgets may add a claim.
    pub(crate) fn check<'a>(budgets: impl Iterator<Item = &'a Self>, path: &str) -> Result<()> {
        if size(path) > SESSION_BYTES {
            let message = format!("invalid znode path of {} bytes: expected at most {SESSION_BYTES}", size(path));
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        let used: usize = budgets.map(|budget| budget.bytes).sum();
        if used + size(path) > CLIENT_BYTES {
            let message = format!(
                "too many locks: the znode paths of one client are limited to {} MiB; release locks, shorten the \
                 names or the root, or use more clients",
                CLIENT_BYTES / MIB,
            );
            return Err(Error::new(ErrorKind::Denied, message));
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(crate) fn contains(&self, path: &str) -> bool {
        self.paths.contains(path)
    }

    pub(crate) fn has_room(&self, path: &str) -> bool {
        self.bytes + size(path) <= SESSION_BYTES
    }

    pub(crate) fn insert(&mut self, path: &str) {
        if self.paths.insert(path.to_owned()) {
            self.bytes += size(path);
        }
    }

    pub(crate) fn remove(&mut self, path: &str) {
        if self.paths.remove(path) {
            self.bytes -= size(path);
        }
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Budget({} claims, {} bytes)", self.paths.len(), self.bytes)
    }
}
