//! Exposes the key parser to the fuzz targets. This module is not part of the public API.
use lock_core::LockName;

use crate::keys::Keys;

/// Returns the lock and the owner of a key under `prefix` that is attached to `lease`.
pub fn parse_key<'a>(prefix: &str, key: &'a str, lease: i64) -> Option<(LockName, &'a str)> {
    Keys::new(prefix).parse(key, lease)
}

/// Returns the common prefix of the keys in a lock's queue.
pub fn queue_prefix(prefix: &str, name: &LockName) -> String {
    Keys::new(prefix).queue(name)
}
