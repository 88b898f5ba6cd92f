//! The API server and the credentials for it. They have the same form whether they come from a pod, a URL or a
//! kubeconfig.
use std::time::Duration;

use lock_core::{Error, ErrorKind, Secret, Tls};
use lock_net::Certificates;
use lock_net::http::Endpoint;

/// How often files are reread. The kubelet replaces a pod's token at least two minutes before it expires.
const FILE_REFRESH: Duration = Duration::from_secs(60);

/// An API server, and the current credentials for it.
#[derive(Clone)]
pub(crate) struct Access {
    pub(crate) server: Endpoint,
    pub(crate) proxy_url: Option<Secret>,
    pub(crate) tls: Tls,
    pub(crate) certificates: Certificates,
    pub(crate) authorization: Option<Authorization>,
    /// The headers with which a request is made on behalf of another user.
    pub(crate) impersonation: Vec<(String, String)>,
    pub(crate) refresh_after: Duration,
}

/// The value of the `Authorization` header.
#[derive(Clone)]
pub(crate) enum Authorization {
    Bearer(Secret),
    /// The user and the password, in base64.
    Basic(Secret),
}

impl Access {
    pub(super) fn anonymous(server: Endpoint) -> Self {
        Self {
            server,
            proxy_url: None,
            tls: Tls::new(),
            certificates: Certificates::default(),
            authorization: None,
            impersonation: Vec::new(),
            refresh_after: FILE_REFRESH,
        }
    }

    pub(super) fn has_credentials(&self) -> bool {
        self.authorization.is_some() || self.certificates.identity.is_some()
    }
}

pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
