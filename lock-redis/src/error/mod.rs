//! Classifies the errors of the server and of the `redis` crate.
pub(crate) mod response;

use std::fmt;
use std::time::Duration;

use lock_core::internal::scrub;
use lock_core::{Error, ErrorKind, Secret};
use redis::{ErrorKind as RedisKind, RedisError};

use crate::config::{RedisConfig, Role};
use crate::error::response::ErrorResponse;

/// Converts an error of the `redis` crate.
pub(crate) fn classify(error: RedisError) -> Error {
    if let Some(response) = ErrorResponse::parse(&error) {
        return response.to_error().with_source(error);
    }
    let (kind, remedy) = match error.kind() {
        RedisKind::AuthenticationFailed => (ErrorKind::Denied, "; check the user and the password"),
        RedisKind::InvalidClientConfig => (ErrorKind::InvalidConfig, ""),
        RedisKind::Parse | RedisKind::UnexpectedReturnType => (ErrorKind::Unexpected, ""),
        _ => (ErrorKind::Unavailable, ""),
    };
    Error::new(kind, format!("{error}{remedy}")).with_source(error)
}

/// Returns the original error of the `redis` crate that [`classify`] has converted to `error`.
pub(crate) fn redis_source(error: &Error) -> Option<&RedisError> {
    std::error::Error::source(error)?.downcast_ref()
}

/// Returns an error with advice if the response reveals that the server is in a cluster, although `config` expects no
/// cluster.
pub(crate) fn unexpected_cluster(error: &RedisError, config: &RedisConfig) -> Option<Error> {
    const HASH_TAG: &str = "use a prefix with a hash tag, such as prefix={locks}:";

    let response = ErrorResponse::parse(error)?;
    if !response.shows_a_cluster() || config.role().is_in_cluster() {
        return None;
    }
    let advice = config.cluster_advice();
    let remedy = match response.code {
        "CROSSSLOT" if config.is_proxied => format!("the proxy leads to a cluster; {HASH_TAG}"),
        "CROSSSLOT" => format!("for a cluster node, {advice}; for a sharded database behind one address, {HASH_TAG}"),
        _ if config.is_proxied => "the proxy does not follow the redirects of its cluster".to_owned(),
        _ => format!("the server is a cluster node; {advice}"),
    };
    Some(Error::new(ErrorKind::Unsupported, format!("{response}; {remedy}")).without_effect())
}

/// Converts an error of a handshake in which the client has sent `secret`.
///
/// Redis echoes the arguments of an unknown command, so `secret` is masked in the message. `WRONGPASS` gets a fixed
/// message instead. Its text is well known, so a mask within that text would reveal a password such as "password".
pub(crate) fn classify_handshake(error: RedisError, secret: &Secret) -> Error {
    if error.code() == Some("WRONGPASS") {
        Error::new(
            ErrorKind::Denied,
            "WRONGPASS: invalid credentials or a disabled user; check the user and the password",
        )
    } else {
        let error = match ErrorResponse::parse(&error) {
            // This drops the source, which can contain echoed arguments that the message omits.
            Some(response) => response.to_handshake_error(),
            None => classify(error),
        };
        scrub(error, secret.expose())
    }
}

/// Returns whether the client should reconnect after `error`. It should if the connection has failed. It also should if
/// the server cannot serve requests, because the host name might lead to a new primary by now.
pub(crate) fn needs_new_connection(error: &RedisError, role: Role) -> bool {
    if error.is_io_error() || error.is_unrecoverable_error() {
        return true;
    }
    // In a cluster, the client finds the new primary through the slot map, so reconnecting would not help.
    if role.is_in_cluster() {
        return false;
    }
    ErrorResponse::parse(error)
        .is_some_and(|response| matches!(response.code, "READONLY" | "MASTERDOWN" | "CLUSTERDOWN"))
}

/// Returns an [`ErrorKind::Unexpected`] error for a response that no lock script produces.
pub fn unexpected(response: &impl fmt::Debug) -> Error {
    Error::new(ErrorKind::Unexpected, format!("unexpected response from a Redis lock script: {response:?}"))
}

pub(crate) fn runtime_shut_down() -> Error {
    Error::new(ErrorKind::Unavailable, "the runtime has shut down")
}

/// Why a request has no result.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// An error response, or an I/O error.
    Redis(RedisError),
    /// No response arrived within this duration.
    Timeout(Duration),
    /// The connection has ended, or was found to be dead.
    Disconnected,
    /// A failover has replaced the unresponsive server.
    Replaced,
    /// The server is a replica, but the request needs a primary.
    Replica,
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Redis(error) => classify(error),
            RequestError::Timeout(limit) => Self::new(ErrorKind::Unavailable, format!("no response within {limit:?}")),
            RequestError::Disconnected => Self::new(ErrorKind::Unavailable, "the connection was lost"),
            RequestError::Replaced => Self::new(ErrorKind::Unavailable, "a failover replaced this primary"),
            RequestError::Replica => {
                Self::new(ErrorKind::Unavailable, "the server is a replica; this request needs the primary")
                    .without_effect()
            }
        }
    }
}
