//! Turns the errors of rustls into sentences.
use std::io;

use lock_core::internal::{CertificateFault, URL_LIMIT, truncate};
use lock_core::{Error, ErrorKind};
use rustls::{AlertDescription as Alert, CertificateError as Invalid};

use super::exclusions::MaybeSkipped;
use crate::error::WRONG_KEY;

/// Converts the I/O error of a TLS stream, if rustls has caused it. Returns `None` for any other I/O error.
pub(crate) fn tls_failure(error: &io::Error) -> Option<Error> {
    let cause = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let sentence = match cause {
        rustls::Error::InvalidCertificate(invalid) => format!("the server's certificate {}", defect(invalid)),
        rustls::Error::AlertReceived(Alert::CertificateRequired) => {
            "the server requires a client certificate; set cert= and key=".to_owned()
        }
        rustls::Error::AlertReceived(
            Alert::AccessDenied
            | Alert::BadCertificate
            | Alert::CertificateExpired
            | Alert::CertificateRevoked
            | Alert::CertificateUnknown
            | Alert::DecryptError
            | Alert::UnknownCA
            | Alert::UnsupportedCertificate,
        ) => "the server did not get a client certificate that it trusts; check cert= and key=".to_owned(),
        rustls::Error::AlertReceived(Alert::UnrecognisedName) => {
            "the server has no certificate for this host name".to_owned()
        }
        rustls::Error::AlertReceived(Alert::HandshakeFailure | Alert::InsufficientSecurity) => {
            "the server supports none of this client's algorithms, or requires a client certificate".to_owned()
        }
        rustls::Error::AlertReceived(Alert::ProtocolVersion) | rustls::Error::PeerIncompatible(_) => {
            "the server does not support TLS 1.2 or 1.3 with this client's ciphers".to_owned()
        }
        rustls::Error::InvalidMessage(_) => "the response is not TLS; check that the port uses TLS".to_owned(),
        // Corrupted data or an internal error of the server, for example.
        other => return Some(Error::new(ErrorKind::Unavailable, format!("TLS failed: {other}"))),
    };
    let error = Error::new(ErrorKind::Denied, format!("TLS failed: {sentence}")).with_source(cause.clone());
    Some(error.with_marker_if::<CertificateFault>(matches!(cause, rustls::Error::InvalidCertificate(_))))
}

/// Describes what is wrong with a certificate. The text completes a sentence that starts with "the server's
/// certificate".
fn defect(invalid: &Invalid) -> String {
    if let Invalid::Other(other) = invalid
        && let Some(skipped) = other.0.downcast_ref::<MaybeSkipped>()
    {
        return defect(&skipped.defect) + &skipped.note;
    }
    // rustls has no variant for several errors of its certificate library. It wraps them in `Other`, where only their
    // text identifies them.
    let is_other = |name: &str| matches!(invalid, Invalid::Other(other) if other.to_string().contains(name));
    let defect = match invalid {
        Invalid::NotValidForNameContext { expected, presented } => return name_mismatch(&expected.to_str(), presented),
        Invalid::UnknownIssuer | Invalid::BadSignature => {
            "is not signed by a trusted authority; set ca= to the authority's certificate, or to the server's own if \
             it is self-signed"
        }
        Invalid::Expired | Invalid::ExpiredContext { .. } => "has expired; renew it, or check this host's clock",
        Invalid::Revoked => "is revoked",
        Invalid::UnknownRevocationStatus => "is not covered by the revocation lists in the ca= file",
        Invalid::NotValidYet | Invalid::NotValidYetContext { .. } => "is not valid yet; check this host's clock",
        Invalid::InvalidPurpose | Invalid::InvalidPurposeContext { .. } => "is not issued for server authentication",
        _ if *invalid == WRONG_KEY => {
            "does not match the key that signed the handshake, or has an RSA key of less than 2048 bits"
        }
        _ if is_other("CaUsedAsEndEntity") => {
            "is marked as an authority, as self-signed ones often are; set ca= to that certificate (for ZooKeeper, \
             reissue it with CA:FALSE)"
        }
        _ if is_other("UnsupportedCertVersion") => {
            "has X.509 version 1; reissue it as version 3 with a subjectAltName, or add it to the ca= file (not for \
             ZooKeeper)"
        }
        _ => "is malformed, or uses an unsupported algorithm or extension",
    };
    defect.to_owned()
}

/// Describes a certificate that is not valid for the host `expected`. `presented` lists the names in the certificate,
/// in forms such as `DnsName("db")` and `IpAddress(10.0.0.1)`.
fn name_mismatch(expected: &str, presented: &[String]) -> String {
    let host_entries = presented.iter().filter(|name| name.starts_with("DnsName") || name.starts_with("IpAddress"));
    let hosts = host_entries.filter_map(|entry| {
        let (_, host) = entry.split_once('(')?;
        Some(host.trim_matches(['"', ')']))
    });
    let names = truncate(&Vec::from_iter(hosts).join(", "), URL_LIMIT);
    if names.is_empty() {
        return format!("names no host; reissue it with a subjectAltName for {expected}");
    }
    format!(
        "is valid for {names}, not for {expected}; use such a name as the host, or as tls_server_name= (not for \
         ZooKeeper)"
    )
}
