//! Replaces the module `client` in a build without TLS. It has the same interface, but any use of TLS is an error.
use std::io;

use lock_core::{Error, ErrorKind, Result, Tls};

use super::pem::Certificates;
use super::server_certificate::ServerCertificate;

/// A TLS configuration, which cannot exist in this build.
#[derive(Clone, Debug)]
pub enum TlsClient {}

/// Reads nothing in this build.
#[derive(Clone, Debug, Default)]
pub struct TlsLoader(());

impl TlsLoader {
    pub(crate) async fn snapshot(&self, _tls: Option<&Tls>) -> Self {
        self.clone()
    }

    /// Returns `None`.
    pub fn files(&self) -> Option<Result<&Certificates>> {
        None
    }

    /// Returns `None`.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if TLS is configured.
    pub async fn load(&self, tls: Option<&Tls>, _host: &str) -> Result<Option<TlsClient>> {
        match tls {
            Some(_) => Err(unsupported()),
            None => Ok(None),
        }
    }

    /// Returns `None`, like [`load`](Self::load).
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if TLS is configured.
    pub async fn load_standard(&self, tls: Option<&Tls>, host: &str) -> Result<Option<TlsClient>> {
        self.load(tls, host).await
    }

    /// Returns `None`, like [`load`](Self::load).
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if TLS is configured.
    pub async fn load_for_any_name(&self, tls: Option<&Tls>, host: &str) -> Result<Option<TlsClient>> {
        self.load(tls, host).await
    }
}

impl TlsClient {
    /// Fails.
    ///
    /// # Errors
    ///
    /// Always `InvalidConfig`.
    pub fn from_certificates(_tls: &Tls, _host: &str, _certificates: Certificates) -> Result<Self> {
        Err(unsupported())
    }

    /// Fails.
    ///
    /// # Errors
    ///
    /// Always `InvalidConfig`.
    pub fn with_system_roots(_tls: &Tls, _host: &str, _certificates: Certificates) -> Result<Self> {
        Err(unsupported())
    }

    pub(super) fn check(_tls: &Tls) -> Result<()> {
        Err(unsupported())
    }

    /// Cannot be called.
    #[must_use]
    pub fn with_alpn(self, _protocol: &str) -> Self {
        self
    }

    pub(crate) fn server_certificate<S>(_stream: &S) -> Option<ServerCertificate> {
        None
    }

    pub(crate) async fn handshake<S>(&self, _tcp: S) -> Result<S> {
        match *self {}
    }
}

fn unsupported() -> Error {
    let message = "this build has no TLS support; enable the Cargo feature \"tls-ring\" or \"tls-aws-lc-rs\"";
    Error::new(ErrorKind::InvalidConfig, message)
}

pub(crate) fn tls_failure(_error: &io::Error) -> Option<Error> {
    None
}
