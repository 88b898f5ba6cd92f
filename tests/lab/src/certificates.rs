use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::{fs, io};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};

/// Writes TLS test certificates to `directory`.
///
/// `ca.pem` is a self-signed CA certificate, with the key `ca.key`. `cert.pem` and `key.pem` are a certificate signed
/// by that CA and its key, usable by a server at 127.0.0.1 or by a client.
///
/// # Errors
///
/// Returns an error if the certificates cannot be generated or written.
pub fn write_certificates(directory: &Path) -> io::Result<()> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // A name of its own, or it would be taken for the certificate that it has signed.
    params.distinguished_name.push(DnType::CommonName, "the one to trust");
    let pair = || KeyPair::generate().map_err(io::Error::other);
    let ca = CertifiedIssuer::self_signed(params, pair()?).map_err(io::Error::other)?;
    let (mut params, key) = (CertificateParams::default(), pair()?);
    params.subject_alt_names = vec![SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST))];
    let certificate = params.signed_by(&key, &ca).map_err(io::Error::other)?;
    fs::write(directory.join("ca.key"), ca.key().serialize_pem())?;
    for (file, text) in [("ca.pem", ca.pem()), ("cert.pem", certificate.pem()), ("key.pem", key.serialize_pem())] {
        fs::write(directory.join(file), text)?;
    }
    Ok(())
}
