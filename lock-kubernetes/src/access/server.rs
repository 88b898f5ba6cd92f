//! What every source of a configuration yields.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Secret, Tls};
use lock_net::Certificates;
use lock_net::http::Endpoint;

/// The kubelet replaces a pod's token at least two minutes before it expires.
pub(super) const FILE_REFRESH: Duration = Duration::from_secs(60);

/// An API server, and the current credentials for it.
pub(crate) struct Access {
    pub(crate) server: Endpoint,
    pub(crate) tls: Tls,
    pub(crate) certificates: Certificates,
    pub(crate) token: Option<Secret>,
    pub(crate) refresh_after: Duration,
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
