use std::path::{Path, PathBuf};

/// TLS settings: the trusted certificate authorities and an optional client certificate.
///
/// All files are in PEM format. A backend rereads them for each connection, so they can be rotated without a restart.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    ca: Option<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    server_name: Option<String>,
    skips_verification: bool,
}

impl Tls {
    pub(super) fn from_files(ca: Option<PathBuf>, identity: Option<(PathBuf, PathBuf)>) -> Self {
        Self { ca, identity, ..Self::default() }
    }

    /// Creates settings that use the system's trust store and no client certificate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Trusts only the CA certificates in `file`, instead of the system's trust store.
    #[must_use]
    pub fn with_ca(mut self, file: impl Into<PathBuf>) -> Self {
        self.ca = Some(file.into());
        self
    }

    /// Sets the client certificate and private key files, for mutual TLS.
    #[must_use]
    pub fn with_identity(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// Verifies the server's certificate against `name` instead of the host name, and sends `name` as the SNI.
    #[must_use]
    pub fn with_server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    /// Accepts any server certificate. An attacker on the network can then read the credentials and grant any lock.
    #[must_use]
    pub fn without_verification(mut self) -> Self {
        self.skips_verification = true;
        self
    }

    /// Returns the name that the server's certificate is verified against instead of the host name, if one is set.
    pub fn server_name(&self) -> Option<&str> {
        self.server_name.as_deref()
    }

    /// Returns whether the server's certificate is verified.
    pub fn verifies_server(&self) -> bool {
        !self.skips_verification
    }

    /// Returns the CA file, or `None` if the system's trust store is used.
    pub fn ca(&self) -> Option<&Path> {
        self.ca.as_deref()
    }

    /// Returns the client certificate and private key files, if they are set.
    pub fn identity(&self) -> Option<(&Path, &Path)> {
        self.identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()))
    }
}
