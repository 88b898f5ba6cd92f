//! Classifies the errors of the client crate.
use lock_core::{Error, ErrorKind};
use zookeeper_client::Error as Cause;

/// Converts an error of the client crate. An `Unavailable` error is never marked as having had no effect: even if the
/// server rejected this request, an earlier request of the same call may have succeeded.
pub(crate) fn classify(error: Cause) -> Error {
    let (kind, remedy) = match &error {
        Cause::NoAuth => {
            (ErrorKind::Denied, "; grant the user all ACL permissions (cdrwa) on the root znode of the locks")
        }
        Cause::AuthFailed => {
            (ErrorKind::Denied, "; check the user and the password, and whether the server requires sasl=digest-md5")
        }
        Cause::InvalidAcl => (
            ErrorKind::Denied,
            "; not authenticated: add credentials, enable SASL on the server if the URL has sasl=, or use acl=open",
        ),
        Cause::Unimplemented => (ErrorKind::Unsupported, "; ZooKeeper 3.5.3 or later is required"),
        Cause::BadArguments(_) => (ErrorKind::InvalidConfig, ""),
        // This can happen after the sequence numbers have overflowed. The claim's old znode, from an abandoned session,
        // then has the name that its new znode would get.
        Cause::NodeExists => (ErrorKind::Unavailable, ""),
        Cause::NotReadOnly | Cause::QuotaExceeded | Cause::SessionExpired | Cause::ClientClosed => {
            (ErrorKind::Unavailable, "")
        }
        _ if is_retryable(&error) => (ErrorKind::Unavailable, ""),
        _ => (ErrorKind::Unexpected, ""),
    };
    Error::new(kind, format!("{error}{remedy}")).with_source(error)
}

/// Returns whether the same request may soon succeed in the same session. The crate reports I/O errors as `Custom`.
pub(crate) fn is_retryable(error: &Cause) -> bool {
    use Cause::{ConnectionLoss, Custom, NoHosts, SessionMoved, Throttled, Timeout};

    matches!(error, ConnectionLoss | Custom(_) | NoHosts | SessionMoved | Throttled | Timeout)
}
