//! Classifies the errors of the client crate.
use lock_core::{Error, ErrorKind};
use zookeeper_client::Error as Cause;

/// Converts an error of the client crate. `Unavailable` always reports a possible effect: even if the server rejected
/// this request, an earlier request of the same call may have succeeded.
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
        // After a sequence overflow, a claim's znode from an abandoned session has the name that the new one would get.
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
