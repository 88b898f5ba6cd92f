//! Decides whether to trust a server's certificate.
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::certificate::{CertificateInner, Raw, Version};
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{ExtendedKeyUsage, SubjectAltName};

use crate::error::WRONG_KEY;

/// A certificate that is parsed with the lenient profile `Raw`. That profile accepts what OpenSSL accepts, such as a
/// serial number of more than 20 bytes.
type Certificate = CertificateInner<Raw>;

/// The verification of rustls, extended by pinning.
///
/// rustls rejects most self-signed certificates, because `openssl req -x509` marks them as authorities, may write them
/// as X.509 version 1, and adds no alternative names. To support them, each certificate in the `ca` file is pinned: a
/// server that presents exactly that certificate, and proves that it has the private key, needs no chain.
#[derive(Clone, Debug)]
pub(super) struct Verifier {
    /// The trusted authorities, or `None` to accept any certificate. Even then the server must prove that it has the
    /// certificate's private key, because channel binding relies on that proof.
    pub(super) roots: Option<Arc<RootCertStore>>,
    pub(super) pinned: Vec<CertificateDer<'static>>,
    pub(super) checks_name: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Returns the parsed certificate, if it is in the `ca` file.
    fn pinned(&self, der: &CertificateDer<'_>) -> Option<Certificate> {
        if !self.pinned.contains(der) {
            return None;
        }
        Certificate::from_der(der).ok()
    }

    /// Returns the parsed certificate, if it has X.509 version 1, a certificate in the `ca` file has signed it, and no
    /// name is checked. OpenSSL accepts such a certificate, and before 3.2 `openssl x509 -req` writes one by default.
    fn trusted_version_1(&self, der: &CertificateDer<'_>) -> Option<Certificate> {
        let certificate = Certificate::from_der(der).ok()?;
        let contents = certificate.tbs_certificate();
        if self.checks_name || contents.version() != Version::V1 {
            return None;
        }
        let message = contents.to_der().ok()?;
        let signature = certificate.signature().as_bytes()?;
        let has_signed = |authority: Certificate| {
            let authority = authority.tbs_certificate();
            let key = authority.subject_public_key_info().subject_public_key.raw_bytes();
            let mut algorithms = self.algorithms.all.iter();
            authority.subject() == contents.issuer()
                && algorithms.any(|algorithm| algorithm.verify_signature(key, &message, signature).is_ok())
        };
        let is_trusted = self.pinned.iter().filter_map(|der| Certificate::from_der(der).ok()).any(has_signed);
        if is_trusted { Some(certificate) } else { None }
    }

    /// Verifies a handshake signature, normally by calling `standard`, which is the check of rustls.
    ///
    /// A certificate needs no chain from rustls if it is pinned or a trusted one of version 1, or if verification is
    /// off. If rustls cannot parse such a certificate, the signature is checked directly against its public key.
    fn verify_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        standard: impl FnOnce() -> Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        let needs_no_chain = self.roots.is_none() || self.pinned.contains(der) || self.trusted_version_1(der).is_some();
        let result = match Certificate::from_der(der) {
            Ok(certificate) if needs_no_chain && ParsedCertificate::try_from(der).is_err() => {
                self.verify_with_key(message, &certificate, signed)
            }
            _ => standard(),
        };
        result.map_err(|error| match error {
            // rustls uses `BadSignature` both for a bad handshake signature and for a bad signature on a certificate.
            // Replace it here, so that the two can be told apart.
            Error::InvalidCertificate(CertificateError::BadSignature) => WRONG_KEY.into(),
            error => error,
        })
    }

    fn verify_with_key(
        &self,
        message: &[u8],
        certificate: &Certificate,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = certificate.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes();
        let verifies = |algorithm: &&dyn SignatureVerificationAlgorithm| {
            algorithm.verify_signature(key, message, signed.signature()).is_ok()
        };
        match self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme) {
            Some((_, algorithms)) if algorithms.iter().any(verifies) => Ok(HandshakeSignatureValid::assertion()),
            _ => Err(CertificateError::BadSignature.into()),
        }
    }
}

/// Checks the validity period of a pinned certificate. Also checks the purpose if the certificate lists purposes, and
/// the name if the certificate lists alternative names.
fn verify_pinned(
    certificate: &Certificate,
    der: &CertificateDer<'_>,
    name: Option<&ServerName<'_>>,
    now: UnixTime,
) -> Result<(), Error> {
    let contents = certificate.tbs_certificate();
    if now.as_secs() < contents.validity().not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > contents.validity().not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }

    let usage = contents.get_extension::<ExtendedKeyUsage>().map_err(|_| CertificateError::BadEncoding)?;
    if let Some((_is_critical, ExtendedKeyUsage(purposes))) = usage
        && !purposes.contains(&ID_KP_SERVER_AUTH)
    {
        return Err(CertificateError::InvalidPurpose.into());
    }

    let Some(name) = name else { return Ok(()) };
    let names_no_host = matches!(contents.get_extension::<SubjectAltName>(), Ok(None));
    if names_no_host {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

/// Returns the object identifier of the algorithm that signed a certificate.
pub(super) fn signature_algorithm(der: &CertificateDer<'_>) -> Option<String> {
    Some(Certificate::from_der(der).ok()?.signature_algorithm().oid.to_string())
}

/// Returns the certificate's `SubjectPublicKeyInfo` in DER.
pub(super) fn public_key(der: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Certificate::from_der(der).ok()?.tbs_certificate().subject_public_key_info().to_der().ok()
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let required_name = if self.checks_name { Some(name) } else { None };
        if let Some(certificate) = self.pinned(der).or_else(|| self.trusted_version_1(der)) {
            verify_pinned(&certificate, der, required_name, now)?;
        } else if let Some(roots) = &self.roots {
            let certificate = ParsedCertificate::try_from(der)?;
            verify_server_cert_signed_by_trust_anchor(&certificate, roots, intermediates, now, self.algorithms.all)?;
            if let Some(name) = required_name {
                verify_server_name(&certificate, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, der, signed, || verify_tls12_signature(message, der, signed, &self.algorithms))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, der, signed, || verify_tls13_signature(message, der, signed, &self.algorithms))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
