//! Exposes the parsers of znode names to the fuzz targets. This module is not part of the public API.
use lock_core::{LockName, Mode};

use crate::protocol::znode_names;

/// Returns the path of a lock's znode.
pub fn lock_path(root: &str, name: &LockName) -> String {
    znode_names::lock_path(root, name)
}

/// Returns the lock whose znode has this name, if any.
pub fn lock_name(znode: &str) -> Option<LockName> {
    znode_names::lock_name(znode)
}

/// Returns the owner in the name of a claim's znode.
pub fn owner(znode: &str) -> String {
    znode_names::owner(znode)
}

/// Returns those of `znodes` that are claims and conflict with a claim in `mode`.
pub fn conflicting(znodes: &[String], mode: Mode) -> impl Iterator<Item = &String> {
    znode_names::conflicting(znodes, mode)
}

/// Returns two lists of claims. The first has the claims with regular sequence numbers, sorted by number. The second
/// has the claims whose numbers have overflowed.
pub fn by_sequence(children: Vec<String>) -> (Vec<String>, Vec<String>) {
    let claims = znode_names::by_sequence(children);
    (claims.ordered, claims.overflowed)
}
