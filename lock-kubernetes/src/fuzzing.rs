//! Exposes the parsers of kubeconfigs and Leases to the fuzz targets. This module is not part of the public API.
use std::path::PathBuf;
use std::time::Duration;

use lock_core::Result;
use lock_record::{Key, Record};

use crate::access;
use crate::lease::Lease;

/// Parses `text` as the content of the kubeconfig `file`, and returns the API server of its current context.
///
/// # Errors
///
/// `InvalidConfig` if the text is invalid, or names a file that cannot be read.
pub fn parse_kubeconfig(file: PathBuf, text: &str) -> Result<String> {
    Ok(format!("{:?}", access::parse_kubeconfig(file, text)?.server))
}

/// Returns the record of `key` in a Lease, or `None` if either is invalid.
pub fn parse_lease(json: &str, key: &Key) -> Option<Record> {
    let lease = Lease::parse(serde_json::from_str(json).ok()?).ok()?;
    lease.into_stored(Some(key), Duration::from_secs(2)).record.ok()
}
