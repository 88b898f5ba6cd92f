//! TLS for a client, with rustls.
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use lock_core::internal::excerpt;
use lock_core::{Error, ErrorKind, Result, Tls, read_files};
use rustls::ClientConfig;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::authorities::Authorities;
use super::certificate::{public_key, signature_algorithm};
use super::error_messages::tls_failure;
use super::exclusions::Exclusions;
use super::pem::{Certificates, Pem};
use super::provider::provider;
use super::server_certificate::ServerCertificate;
use super::verifier::Verifier;
use crate::error::io_error;
use crate::last_good::LastGood;
use crate::timeouts::as_tls_handshake;

type AnyVerifier = Arc<dyn ServerCertVerifier>;

/// The TLS configuration for one host, with the current contents of its files.
#[derive(Clone, Debug)]
pub struct TlsClient {
    config: ClientConfig,
    name: ServerName<'static>,
}

/// Reads the files of one [`Tls`] for each connection, and keeps the [last valid](LastGood) contents.
#[derive(Clone, Debug, Default)]
pub struct TlsLoader {
    /// The contents to use instead of reading the files, if this loader is a snapshot.
    files: Option<Result<Arc<Certificates>>>,
    last_files: Arc<LastGood<Arc<Certificates>>>,
    last_config: Arc<LastGood<ClientConfig>>,
}

// The public types of the backends contain a loader, and have to stay unwind safe. The error in `files` is not, but it
// never changes.
impl UnwindSafe for TlsLoader {}
impl RefUnwindSafe for TlsLoader {}

impl TlsLoader {
    /// Returns a loader that always supplies the current contents of the files, or else the last valid ones. If they
    /// have never been valid, loading fails. This call does not, because the connection may turn out not to use TLS.
    pub(crate) async fn snapshot(&self, tls: Option<&Tls>) -> Self {
        let Some(tls) = tls.cloned() else { return self.clone() };
        let last_files = Arc::clone(&self.last_files);
        let files = read_files(move || {
            let read = Certificates::read(&tls).map(Arc::new);
            last_files.update(read.clone().and_then(validate)).or(read)
        });
        Self { files: Some(files.await), ..self.clone() }
    }

    /// Returns the contents of the files, if this loader is a snapshot.
    pub fn files(&self) -> Option<Result<&Certificates>> {
        Some(self.files.as_ref()?.as_deref().map_err(Error::clone))
    }

    /// Reads the certificates and the key, if TLS is configured.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a file or the name is invalid.
    pub async fn load(&self, tls: Option<&Tls>, host: &str) -> Result<Option<TlsClient>> {
        self.load_with(tls, host, |tls, ca| pinning_verifier(tls, ca, Name::Checked)).await
    }

    /// Loads the configuration like [`load`](Self::load), but accepts a trusted certificate whatever host it names.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a file or the name is invalid.
    pub async fn load_for_any_name(&self, tls: Option<&Tls>, host: &str) -> Result<Option<TlsClient>> {
        self.load_with(tls, host, |tls, ca| pinning_verifier(tls, ca, Name::Ignored)).await
    }

    /// Loads the configuration like [`load`](Self::load), but with rustls's standard verification: certificates are not
    /// pinned, and the revocation lists in the `ca` file apply. A client crate that runs rustls itself verifies servers
    /// in the same way.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a file or the name is invalid.
    pub async fn load_standard(&self, tls: Option<&Tls>, host: &str) -> Result<Option<TlsClient>> {
        self.load_with(tls, host, |_, ca| standard_verifier(ca)).await
    }

    async fn load_with(
        &self,
        tls: Option<&Tls>,
        host: &str,
        make_verifier: fn(&Tls, Option<&Pem>) -> Result<AnyVerifier>,
    ) -> Result<Option<TlsClient>> {
        let Some(tls) = tls.cloned() else { return Ok(None) };
        let name = server_name(tls.server_name().unwrap_or(host))?;
        let snapshot = self.files().map(Result::<&_>::cloned);
        let read = read_files(move || {
            let Certificates { ca, identity } = snapshot.unwrap_or_else(|| Certificates::read(&tls))?;
            config(identity, make_verifier(&tls, ca.as_ref())?)
        });
        Ok(Some(TlsClient { config: self.last_config.update(read.await)?, name }))
    }
}

impl TlsClient {
    /// Builds the configuration like [`TlsLoader::load`], but from `certificates` instead of the files of `tls`. It
    /// may block to read the system's trust store.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if a certificate, the key or the name is invalid.
    pub fn from_certificates(tls: &Tls, host: &str, certificates: Certificates) -> Result<Self> {
        let name = server_name(tls.server_name().unwrap_or(host))?;
        let verifier = pinning_verifier(tls, certificates.ca.as_ref(), Name::Checked)?;
        Ok(Self { config: config(certificates.identity, verifier)?, name })
    }

    /// Like [`from_certificates`](Self::from_certificates), but trusts the system's authorities beside those of
    /// `certificates`. It ignores a CA file that is invalid.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if the client's certificate, the key or the name is invalid, or if no authority is left.
    pub fn with_system_roots(tls: &Tls, host: &str, certificates: Certificates) -> Result<Self> {
        if !tls.verifies_server() {
            return Self::from_certificates(tls, host, certificates);
        }
        let name = server_name(tls.server_name().unwrap_or(host))?;
        let in_file = Authorities::read_optional(certificates.ca.as_ref());
        let pinned = in_file.certificates.clone();
        let verifier = verifier_for(in_file.and_system()?, pinned, Name::Checked);
        Ok(Self { config: config(certificates.identity, verifier)?, name })
    }

    /// Checks what can be checked without reading a file.
    pub(super) fn check(tls: &Tls) -> Result<()> {
        if let Some(name) = tls.server_name() {
            server_name(name)?;
        }
        Ok(())
    }

    /// Offers an application protocol, such as `h2`.
    #[must_use]
    pub fn with_alpn(mut self, protocol: &str) -> Self {
        self.config.alpn_protocols.push(protocol.into());
        self
    }

    pub(crate) fn server_certificate<S>(stream: &TlsStream<S>) -> Option<ServerCertificate> {
        let (_, connection) = stream.get_ref();
        let der = connection.peer_certificates()?.first()?;
        Some(ServerCertificate { der: der.to_vec(), signature_algorithm: signature_algorithm(der)? })
    }

    pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(&self, tcp: S) -> Result<TlsStream<S>> {
        let connector = TlsConnector::from(Arc::new(self.config.clone()));
        as_tls_handshake(connector.connect(self.name.clone(), tcp)).await.map_err(handshake_error)
    }
}

fn handshake_error(error: io::Error) -> Error {
    if let Some(failure) = tls_failure(&error) {
        return failure;
    }
    if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) {
        let message = "the server closed the connection during the TLS handshake; check that the port uses TLS";
        return Error::new(ErrorKind::Unavailable, message).with_source(error);
    }
    io_error(error)
}

fn server_name(name: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(name.to_owned()).map_err(|_| {
        invalid(format!("invalid TLS server name \"{}\": expected a DNS name or an IP address", excerpt(name)))
    })
}

/// Whether a server's certificate has to name the host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Name {
    Checked,
    Ignored,
}

fn pinning_verifier(tls: &Tls, ca: Option<&Pem>, name: Name) -> Result<AnyVerifier> {
    if !tls.verifies_server() {
        let algorithms = provider().signature_verification_algorithms;
        return Ok(Arc::new(Verifier { roots: None, pinned: Vec::new(), checks_name: false, algorithms }));
    }
    let authorities = Authorities::read(ca)?;
    let pinned = if ca.is_some() { authorities.certificates.clone() } else { Vec::new() };
    Ok(verifier_for(authorities, pinned, name))
}

fn verifier_for(authorities: Authorities, pinned: Vec<CertificateDer<'static>>, name: Name) -> AnyVerifier {
    let roots = Some(Arc::new(authorities.roots.clone()));
    let algorithms = provider().signature_verification_algorithms;
    let verifier = Verifier { roots, pinned, checks_name: name == Name::Checked, algorithms };
    Arc::new(Exclusions::new(Arc::new(verifier), authorities))
}

fn standard_verifier(ca: Option<&Pem>) -> Result<AnyVerifier> {
    let authorities = Authorities::read(ca)?;
    let mut builder = WebPkiServerVerifier::builder_with_provider(Arc::new(authorities.roots.clone()), provider());
    if let Some(file) = ca {
        builder = builder.with_crls(file.revocation_lists()?);
    }
    let verifier =
        builder.build().map_err(|error| invalid(format!("invalid revocation list in the \"ca\" file: {error}")))?;
    Ok(Arc::new(Exclusions::new(verifier, authorities)))
}

fn config(identity: Option<(Pem, Pem)>, verifier: AnyVerifier) -> Result<ClientConfig> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| invalid(format!("the installed rustls crypto provider is unusable: {error}")))?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some(identity) = &identity else { return Ok(builder.with_no_client_auth()) };
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(parse_identity(identity)?))))
}

/// Fails unless the `ca` file has a certificate, and the client's certificate and key belong together.
fn validate(files: Arc<Certificates>) -> Result<Arc<Certificates>> {
    if let Some(ca) = &files.ca {
        Authorities::read(Some(ca))?;
    }
    if let Some(identity) = &files.identity {
        parse_identity(identity)?;
    }
    Ok(files)
}

fn parse_identity((certificate, key): &(Pem, Pem)) -> Result<CertifiedKey> {
    let private_key =
        PrivateKeyDer::from_pem_slice(key.normalized().expose().as_bytes()).map_err(|_| key.invalid(""))?;
    certified_key(certificate.chain()?, private_key).ok_or_else(|| {
        let files = format!("{} with key {}", certificate.origin, key.origin);
        invalid(format!("invalid client certificate {files}: expected a certificate and its private key"))
    })
}

/// Pairs a certificate chain with its private key. Returns `None` if the key is invalid or does not belong to the
/// certificate.
///
/// rustls has its own check, `keys_match`, but that fails for certificates of X.509 version 1. Servers accept such
/// certificates, and OpenSSL before 3.2 writes them by default. So this function also compares the public keys itself.
fn certified_key(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Option<CertifiedKey> {
    let identity = CertifiedKey::new(chain, provider().key_provider.load_private_key(key).ok()?);
    let certificate_key = public_key(identity.cert.first()?);
    let is_match = match identity.key.public_key() {
        Some(derived_key) => {
            certificate_key.is_some_and(|certified| *certified == *derived_key) || identity.keys_match().is_ok()
        }
        // The crypto provider cannot derive the public key, so there is nothing to compare.
        None => true,
    };
    if is_match { Some(identity) } else { None }
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidConfig, message)
}
