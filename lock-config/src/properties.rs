//! [`SchemeProperties`]: facts about a scheme that are not capabilities of its backend.
use std::path::PathBuf;

use lock_core::{LockUrl, Result};

type SchemaSql = fn(&LockUrl, Option<&str>) -> Result<String>;

/// What clients and lockctl need to know about a [`Scheme`](crate::Scheme), beyond its backend's capabilities.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct SchemeProperties {
    /// Whether URLs follow the conventions of SQL drivers: a user without a password is a database role rather than a
    /// secret, and `connect_timeout=0` selects the default.
    pub is_sql: bool,
    /// Whether the locks with a given prefix can be listed with a few requests. If not, lockctl reads the permits of a
    /// semaphore one by one instead of listing them.
    pub has_cheap_listing: bool,
    /// Whether an acquire reports every error that the preflight checks would report. If so, `lockctl run` can skip
    /// those checks.
    pub checks_on_acquire: bool,
    /// The maximum number of concurrent cases in `lockctl conformance`. One case opens up to 24 connections.
    pub parallelism: Option<usize>,
    /// Returns whether a URL's servers announce further addresses, as those of a Redis Cluster do.
    /// `lockctl conformance --network-faults` refuses such a URL, since clients would connect to those addresses
    /// directly and bypass the relay that injects the faults.
    pub announces_addresses: Option<fn(&LockUrl) -> bool>,
    /// Returns the output of `lockctl schema`, for a URL and the value of `--role`.
    pub schema_sql: Option<SchemaSql>,
    /// Returns the local file or directory that stores a URL's locks. lockctl warns if that path does not exist.
    pub local_path: Option<fn(&LockUrl) -> Result<PathBuf>>,
}
