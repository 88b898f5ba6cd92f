//! Reads certificates that rustls may be unable to parse.
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::oid::db::rfc5280::ID_KP_SERVER_AUTH;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::ExtendedKeyUsage;

/// A certificate that is parsed with the lenient profile `Raw`. That profile accepts what OpenSSL accepts, such as a
/// serial number of more than 20 bytes.
pub(super) type Certificate = CertificateInner<Raw>;

/// Checks the validity period. Also checks the purpose, if the certificate lists purposes.
pub(super) fn check_validity(certificate: &Certificate, now: UnixTime) -> Result<(), Error> {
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
    Ok(())
}

/// Returns the object identifier of the algorithm that signed a certificate.
pub(super) fn signature_algorithm(der: &CertificateDer<'_>) -> Option<String> {
    Some(Certificate::from_der(der).ok()?.signature_algorithm().oid.to_string())
}

/// Returns the certificate's `SubjectPublicKeyInfo` in DER.
pub(super) fn public_key(der: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Certificate::from_der(der).ok()?.tbs_certificate().subject_public_key_info().to_der().ok()
}
