//! Classifies the errors of etcd and of etcd-client.
use std::error::Error as _;

use etcd_client::Error as ClientError;
use lock_core::internal::{scrub, with_causes};
use lock_core::{Error, ErrorKind, Secret};
use lock_net::{MAX_RESPONSE_MIB, TooLarge, is_tls_failure};
use tonic::{Code, Status};

pub(crate) type ClientResult<T> = Result<T, ClientError>;

const AUTH_DISABLED: &str = "authentication is not enabled";
const OLD_TOKEN: &str = "auth store is old";
const LEARNER: &str = "not supported for learner";
const NO_USER: &str = "user name is empty";

/// Maps parts of etcd's error messages to the code that this module uses in place of the reported one. The messages are
/// stable, whereas the reported codes differ between server versions, and grpc-proxy replaces most of them with
/// `Unknown`.
const CODES: &[(&str, Code)] = &[
    (AUTH_DISABLED, Code::Unauthenticated),
    ("etcdserver: authentication failed", Code::Unauthenticated),
    ("invalid auth token", Code::Unauthenticated),
    (NO_USER, Code::Unauthenticated),
    ("etcdserver: permission denied", Code::PermissionDenied),
    ("requested lease not found", Code::NotFound),
    ("database space exceeded", Code::ResourceExhausted),
    ("required revision has been compacted", Code::OutOfRange),
    ("too large lease TTL", Code::OutOfRange),
    ("request is too large", Code::InvalidArgument),
    // Users or permissions have changed since the auth token was issued.
    (OLD_TOKEN, Code::Unavailable),
    // After any of the next three errors, another member can serve the request.
    (LEARNER, Code::Unavailable),
    ("etcdserver: not capable", Code::Unavailable),
    ("etcdserver: not leader", Code::Unavailable),
];

/// Transient errors that the server returns before it executes a request.
const WITHOUT_EFFECT: &[&str] = &["no leader", OLD_TOKEN, LEARNER, "not capable"];

/// Marks an error in which the server found no user in the request.
pub(crate) struct NoUser;

/// Marks the error of a member that is a learner.
pub(crate) struct Learner;

/// Converts an error of etcd-client, and adds a remedy if there is one.
pub(crate) fn classify(error: ClientError) -> Error {
    let description = message(&error);
    let status = match error {
        ClientError::GRpcStatus(status) => status,
        ClientError::InvalidArgs(_) | ClientError::InvalidUri(_) => {
            return Error::new(ErrorKind::InvalidConfig, description).with_source(error);
        }
        _ => return Error::new(ErrorKind::Unavailable, description).with_source(error),
    };
    let message = status.message();
    // tonic reports its own limit as a status, with a text that names no remedy.
    if status.code() == Code::OutOfRange && message.contains("decoded message length too large") {
        let message =
            format!("response too large: the limit is {MAX_RESPONSE_MIB} MiB; use a prefix without other data");
        return Error::new(ErrorKind::Unexpected, message).with_marker::<TooLarge>();
    }
    let (kind, remedy) = match code(&status) {
        Code::Unauthenticated => (ErrorKind::Denied, "; check the user and the password"),
        Code::PermissionDenied => {
            (ErrorKind::Denied, "; grant the user a role with readwrite permission on the key prefix")
        }
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition | Code::NotFound => {
            (ErrorKind::Unexpected, "")
        }
        Code::Unimplemented => (ErrorKind::Unsupported, "; etcd 3.4 or later is required"),
        Code::ResourceExhausted if message.contains("space exceeded") => {
            (ErrorKind::Unavailable, "; compact the history, defragment each member, then disarm the alarm")
        }
        // The server did not respond, has no leader, or is overloaded.
        _ => (ErrorKind::Unavailable, ""),
    };
    let had_no_effect = WITHOUT_EFFECT.iter().any(|text| message.contains(text));
    let error = Error::new(kind, format!("{description}{remedy}"))
        .with_marker_if::<NoUser>(message.contains(NO_USER))
        .with_marker_if::<Learner>(message.contains(LEARNER))
        .with_source(status);
    if had_no_effect { error.without_effect() } else { error }
}

/// Converts the error of a request that carried `password`. Masks the password in the message, since a proxy may have
/// echoed it.
pub(crate) fn classify_authentication(error: ClientError, password: &Secret) -> Error {
    // etcd's standard message is not scrubbed. If the password were one of its words, anyone who knows the message
    // could tell the password from the masked word.
    let is_standard = message(&error) == "etcdserver: authentication failed, invalid user ID or password";
    if is_standard { classify(error) } else { scrub(classify(error), password.expose()) }
}

/// Returns the server's message, or the causes of a failure in the client, without the remedy that `classify` adds.
pub(crate) fn message(error: &ClientError) -> String {
    match error {
        // Only a status that tonic has created has a source. Its own message is as vague as "http2 error".
        ClientError::GRpcStatus(status) => status.source().map_or_else(|| status.message().to_owned(), with_causes),
        ClientError::TransportError(error) => with_causes(error),
        _ => error.to_string(),
    }
}

/// Returns `None` if the request failed because its lease has expired or was revoked.
pub(crate) fn none_if_lease_not_found<T>(result: ClientResult<T>) -> ClientResult<Option<T>> {
    match result {
        Err(ClientError::GRpcStatus(status)) if code(&status) == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Whether a connection broke, or could not be opened.
pub(crate) fn is_transport_error(error: &(dyn std::error::Error + 'static)) -> bool {
    error.is::<tonic::transport::Error>() || error.source().is_some_and(is_transport_error)
}

/// Returns whether no gRPC server responded, or the member has no leader.
pub(crate) fn is_out_of_service(error: &ClientError) -> bool {
    status(error).is_some_and(|status| is_transport_error(status) || status.message().contains("no leader"))
}

/// Whether the server rejected the auth token, or needs one that the request lacked.
pub(crate) fn needs_auth_token(error: &ClientError) -> bool {
    status(error).is_some_and(|status| code(status) == Code::Unauthenticated || status.message().contains(OLD_TOKEN))
}

pub(crate) fn is_permission_denied(error: &ClientError) -> bool {
    status(error).is_some_and(|status| code(status) == Code::PermissionDenied)
}

/// Whether authenticating failed because the cluster has authentication disabled.
pub(crate) fn is_auth_disabled(error: &ClientError) -> bool {
    status(error).is_some_and(|status| status.message().contains(AUTH_DISABLED))
}

/// Whether the error shows that a retry on the same member cannot help, although another member may work. That is the
/// case if the member's certificate is rejected, or if the member does not serve the API.
pub(crate) fn is_unusable_member(error: &Error) -> bool {
    error.kind() == ErrorKind::Unsupported || is_tls_failure(error)
}

fn status(error: &ClientError) -> Option<&Status> {
    if let ClientError::GRpcStatus(status) = error { Some(status) } else { None }
}

fn code(status: &Status) -> Code {
    for (message, code) in CODES {
        if status.message().contains(message) {
            return *code;
        }
    }
    status.code()
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::io;
    use std::time::Duration;

    use etcd_client::{Channel, Client};
    use hyper_util::rt::TokioIo;
    use lock_lab::soon;
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn a_ping_without_a_response_is_reported_as_a_timeout() {
        let (stream, _unresponsive_server) = tokio::io::duplex(1 << 16);
        let mut stream = Some(TokioIo::new(stream));
        let connector = tower::service_fn(move |_| ready(stream.take().ok_or(io::Error::other("closed"))));
        let endpoint = Endpoint::from_static("http://127.0.0.1:2379")
            .http2_keep_alive_interval(Duration::from_millis(10))
            .keep_alive_timeout(Duration::from_millis(10));
        let channel = endpoint.connect_with_connector(connector).await.unwrap();
        let mut client = Client::from_channel(Channel::Tonic(channel), None).await.unwrap();

        let error = classify(soon(client.status()).await.unwrap_err());
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains("keep-alive timed out"), "{error}");
    }

    #[test]
    fn a_marker_survives_a_password_that_masks_its_text() {
        let masked = |text, password| classify_authentication(Status::unknown(text).into(), &Secret::new(password));
        let no_user = masked("etcdserver: user name is empty", "user");
        assert!(no_user.has_marker::<NoUser>() && !no_user.has_marker::<Learner>());
        let learner = masked("etcdserver: rpc not supported for learner", "learner");
        assert!(learner.has_marker::<Learner>() && !learner.has_marker::<NoUser>());
    }
}
