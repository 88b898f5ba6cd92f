//! Adds to a verifier what a list of roots cannot express: the certificates that were rejected or skipped.
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme};

use super::authorities::Authorities;
use super::certificate::public_key;

#[derive(Debug)]
pub(super) struct Exclusions {
    verifier: Arc<dyn ServerCertVerifier>,
    rejected_keys: HashSet<Vec<u8>>,
    note: String,
}

/// A failed verification that a skipped certificate may have caused.
#[derive(Debug)]
pub(super) struct MaybeSkipped {
    pub(super) defect: CertificateError,
    /// The [note](Authorities::note) on what was skipped.
    pub(super) note: String,
}

impl fmt::Display for MaybeSkipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.defect, self.note)
    }
}

impl std::error::Error for MaybeSkipped {}

impl Exclusions {
    pub(super) fn new(verifier: Arc<dyn ServerCertVerifier>, authorities: Authorities) -> Self {
        Self { verifier, note: authorities.note(), rejected_keys: authorities.rejected_keys }
    }

    fn is_rejected(&self, der: &CertificateDer<'_>) -> bool {
        !self.rejected_keys.is_empty() && public_key(der).is_some_and(|key| self.rejected_keys.contains(&key))
    }

    fn with_note(&self, error: Error) -> Error {
        use CertificateError::{BadSignature, Other, UnknownIssuer};

        match error {
            Error::InvalidCertificate(defect @ (UnknownIssuer | BadSignature | Other(_))) if !self.note.is_empty() => {
                Other(OtherError(Arc::new(MaybeSkipped { defect, note: self.note.clone() }))).into()
            }
            error => error,
        }
    }
}

impl ServerCertVerifier for Exclusions {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // No chain leads through a rejected certificate, but the server may have sent another chain too.
        let allowed = Vec::from_iter(intermediates.iter().filter(|der| !self.is_rejected(der)).cloned());
        self.verifier.verify_server_cert(der, &allowed, name, ocsp_response, now).map_err(|error| self.with_note(error))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
