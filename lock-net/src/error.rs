//! Classifies the errors of sockets and TLS.
use std::io;

use lock_core::{Error, ErrorKind};

/// The error for a handshake that was not signed with the key of the server's certificate.
#[cfg(feature = "_tls")]
pub(crate) const WRONG_KEY: rustls::CertificateError = rustls::CertificateError::ApplicationVerificationFailure;

/// Converts the error of a socket.
pub fn io_error(error: io::Error) -> Error {
    let is_forbidden = error.kind() == io::ErrorKind::PermissionDenied;
    let kind = if is_forbidden { ErrorKind::Denied } else { ErrorKind::Unavailable };
    // Like a refused connection, a missing Unix socket shows that no server is running.
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    let error = Error::new(kind, error.to_string()).with_source(error);
    if is_missing { error.lasting() } else { error }
}

/// The limit for a response of Redis, etcd, PostgreSQL or MySQL, in MiB.
pub const MAX_RESPONSE_MIB: usize = 32;

/// Marks the error of [`response_too_large`].
#[derive(Debug)]
pub struct TooLarge;

/// Returns the error for a response that exceeds its limit.
pub fn response_too_large(kind: ErrorKind, limit_mib: usize) -> Error {
    let message = format!("response too large: the limit is {limit_mib} MiB; check that the address is the service's");
    Error::new(kind, message).lasting().with_marker::<TooLarge>()
}

/// Returns whether nothing listens at the address.
pub fn is_connection_refused(error: &Error) -> bool {
    source::<io::Error>(error).is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Returns whether the server accepted the connection and then closed it.
pub fn is_connection_reset(error: &Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};

    source::<io::Error>(error).is_some_and(|error| matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof))
}

/// Returns whether the client was denied access for another reason than TLS, such as a wrong password.
pub(crate) fn is_rejection(error: &Error) -> bool {
    error.kind() == ErrorKind::Denied && !is_tls_failure(error)
}

/// Returns whether the error is about certificates or the TLS protocol.
#[cfg(feature = "_tls")]
pub fn is_tls_failure(error: &Error) -> bool {
    source::<rustls::Error>(error).is_some()
}

/// Returns `false`, since this build has no TLS.
#[cfg(not(feature = "_tls"))]
pub fn is_tls_failure(_error: &Error) -> bool {
    false
}

/// The kind of a TLS failure, so that a backend can suggest one of its own TLS options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TlsFault {
    /// The server's certificate is trusted, but for another host.
    Name,
    /// The server's certificate is not trusted.
    Trust,
    /// A revocation list in the `ca` file names the server's certificate.
    Revoked,
    /// The client and the server have no version or algorithm in common.
    Protocol,
}

/// Classifies a TLS failure.
#[cfg(feature = "_tls")]
pub fn tls_fault(error: &Error) -> Option<TlsFault> {
    use rustls::AlertDescription::{HandshakeFailure, InsufficientSecurity, ProtocolVersion};
    use rustls::CertificateError::{NotValidForName, NotValidForNameContext, Revoked};
    use rustls::Error::{AlertReceived, InvalidCertificate, PeerIncompatible};

    match source(error)? {
        InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => Some(TlsFault::Name),
        // A wrong key fails the handshake even if verification is turned off, so it is not a matter of trust.
        InvalidCertificate(defect) if *defect == WRONG_KEY => Some(TlsFault::Protocol),
        InvalidCertificate(Revoked) => Some(TlsFault::Revoked),
        InvalidCertificate(_) => Some(TlsFault::Trust),
        AlertReceived(HandshakeFailure | InsufficientSecurity | ProtocolVersion) | PeerIncompatible(_) => {
            Some(TlsFault::Protocol)
        }
        _ => None,
    }
}

/// Returns `None`, since this build has no TLS.
#[cfg(not(feature = "_tls"))]
pub fn tls_fault(_error: &Error) -> Option<TlsFault> {
    None
}

/// Returns whether the handshake failed because the server did not prove that it has its certificate's private key.
#[cfg(feature = "_tls")]
pub fn is_bad_signature(error: &Error) -> bool {
    source(error) == Some(&rustls::Error::InvalidCertificate(WRONG_KEY))
}

/// Returns `false`, since this build has no TLS.
#[cfg(not(feature = "_tls"))]
pub fn is_bad_signature(_error: &Error) -> bool {
    false
}

fn source<T: std::error::Error + 'static>(error: &Error) -> Option<&T> {
    std::error::Error::source(error)?.downcast_ref()
}
