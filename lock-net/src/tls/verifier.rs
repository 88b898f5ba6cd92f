//! Decides whether to trust a server's certificate.
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectAltName;

use super::certificate::{Certificate, check_validity};
use super::lenient_chain::LenientChain;
use crate::error::WRONG_KEY;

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

    /// Verifies a handshake signature, normally by calling `standard`, which is the check of rustls.
    ///
    /// `verify_server_cert` can accept a certificate that rustls cannot parse. The signature is then checked directly
    /// against the certificate's public key.
    fn verify_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        standard: impl FnOnce() -> Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        let result = match Certificate::from_der(der) {
            Ok(certificate) if ParsedCertificate::try_from(der).is_err() => {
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

/// Checks the name of a pinned certificate, if the certificate lists alternative names.
fn verify_pinned_name(certificate: &Certificate, der: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let names_no_host = matches!(certificate.tbs_certificate().get_extension::<SubjectAltName>(), Ok(None));
    if names_no_host {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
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
        let chain = LenientChain { authorities: &self.pinned, intermediates, algorithms: self.algorithms.all, now };
        if let Some(certificate) = self.pinned(der) {
            check_validity(&certificate, now)?;
            if let Some(name) = required_name {
                verify_pinned_name(&certificate, der, name)?;
            }
        } else if required_name.is_none()
            && let Some(certificate) = chain.verify(der)
        {
            check_validity(&certificate, now)?;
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
