use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::{fs, io};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};

/// Writes TLS test certificates to `directory`.
///
/// `ca.pem` is a self-signed CA certificate, and `ca.key` is its key. `cert.pem` is a certificate that the CA has
/// signed, and `key.pem` is its key. Both a server at 127.0.0.1 and a client can use `cert.pem`.
///
/// # Errors
///
/// Returns an error if the certificates cannot be generated or written.
pub fn write_certificates(directory: &Path) -> io::Result<()> {
    let mut ca_params = CertificateParams::default();
    ca_params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // The CA needs a distinct name. Otherwise the certificate that it signs would appear to be self-signed.
    ca_params.distinguished_name.push(DnType::CommonName, "the one to trust");
    let ca_key = KeyPair::generate().map_err(io::Error::other)?;
    let ca = CertifiedIssuer::self_signed(ca_params, ca_key).map_err(io::Error::other)?;

    let mut params = CertificateParams::default();
    params.subject_alt_names = vec![SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST))];
    let key = KeyPair::generate().map_err(io::Error::other)?;
    let certificate = params.signed_by(&key, &ca).map_err(io::Error::other)?;

    fs::write(directory.join("ca.key"), ca.key().serialize_pem())?;
    fs::write(directory.join("ca.pem"), ca.pem())?;
    fs::write(directory.join("cert.pem"), certificate.pem())?;
    fs::write(directory.join("key.pem"), key.serialize_pem())
}
