//! TLS for a client, with rustls.
mod explain;
mod settings;
mod verifier;

use std::io;
use std::path::Path;
use std::sync::Arc;

use lock_core::internal::{excerpt, read_pem, show_path};
use lock_core::{Error, ErrorKind, Result, Tls, read_files};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub(crate) use self::explain::tls_failure;
pub use self::settings::{tls_settings, verification_warning};
use self::verifier::Verifier;
use crate::error::io_error;

/// The TLS configuration for one host, with the current contents of its files.
#[derive(Clone, Debug)]
pub struct TlsClient {
    config: ClientConfig,
    name: ServerName<'static>,
    verifier: Verifier,
}

impl TlsClient {
    /// Reads the certificates and the key, if TLS is configured.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a file or the name is invalid.
    pub async fn load(tls: Option<&Tls>, host: &str) -> Result<Option<Self>> {
        let Some(tls) = tls.cloned() else { return Ok(None) };
        let name = server_name(tls.server_name().unwrap_or(host))?;
        read_files(move || {
            let verifier = verifier(&tls)?;
            Ok(Some(Self { config: config(&tls, verifier.clone())?, name, verifier }))
        })
        .await
    }

    /// Offers an application protocol, such as `h2`.
    #[must_use]
    pub fn with_alpn(mut self, protocol: &str) -> Self {
        self.config.alpn_protocols.push(protocol.into());
        self
    }

    /// Accepts only what rustls accepts by default, to reproduce the failure of a crate that runs its own TLS.
    #[must_use]
    pub fn without_pinning(mut self) -> Self {
        self.verifier.pinned.clear();
        self.config.dangerous().set_certificate_verifier(Arc::new(self.verifier.clone()));
        self
    }

    pub(crate) async fn handshake(&self, tcp: TcpStream) -> Result<TlsStream<TcpStream>> {
        let connector = TlsConnector::from(Arc::new(self.config.clone()));
        connector.connect(self.name.clone(), tcp).await.map_err(|error| match tls_failure(&error) {
            Some(failure) => failure,
            None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                let message = "the server closed the connection during the TLS handshake; check that the port uses TLS";
                Error::new(ErrorKind::Unavailable, message).with_source(error)
            }
            None => io_error(error),
        })
    }
}

fn server_name(name: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(name.to_owned()).map_err(|_| {
        invalid(format!("invalid TLS server name \"{}\": expected a DNS name or an IP address", excerpt(name)))
    })
}

fn verifier(tls: &Tls) -> Result<Verifier> {
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    if !tls.verifies_server() {
        return Ok(Verifier { roots: None, pinned: Vec::new(), algorithms });
    }
    let pinned = tls.ca().map(certificates).transpose()?.unwrap_or_default();
    let mut roots = RootCertStore::empty();
    // Certificates that cannot be parsed are skipped.
    roots.add_parsable_certificates(match tls.ca() {
        Some(_) => pinned.clone(),
        None => rustls_native_certs::load_native_certs().certs,
    });
    match tls.ca() {
        _ if !roots.is_empty() => Ok(Verifier { roots: Some(Arc::new(roots)), pinned, algorithms }),
        Some(file) => Err(invalid_pem(file)),
        None => Err(invalid("the system has no trusted certificates; name a file with the option \"ca\"")),
    }
}

fn config(tls: &Tls, verifier: Verifier) -> Result<ClientConfig> {
    // The provider is explicit, since the application may have installed none, or have two to choose from.
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has ciphers for the default protocols")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = tls.identity() else { return Ok(builder.with_no_client_auth()) };
    let private = PrivateKeyDer::from_pem_slice(read_pem(key)?.as_bytes()).map_err(|_| invalid_pem(key))?;
    builder.with_client_auth_cert(certificates(certificate)?, private).map_err(|_| {
        let files = format!("{} with key {}", show_path(certificate), show_path(key));
        invalid(format!("invalid client certificate {files}: expected an X.509 v3 certificate and its private key"))
    })
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect::<Result<_, _>>().map_err(|_| invalid_pem(file))
}

/// Replaces the parser's error, which can quote a private key.
fn invalid_pem(file: &Path) -> Error {
    invalid(format!("invalid PEM file {}: expected certificates or an unencrypted key", show_path(file)))
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
