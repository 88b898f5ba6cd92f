use std::io;
use std::sync::Arc;

use lock_core::internal::scrub;
use lock_core::{Error, ErrorKind, Secret};
use redis::{ErrorKind as RedisKind, RedisError, ServerErrorKind};

/// What an error of the client crate means for a lock.
pub(crate) fn explained(error: RedisError) -> Error {
    let (kind, remedy) = match error.kind() {
        RedisKind::AuthenticationFailed => (ErrorKind::Denied, "; check the user and the password"),
        RedisKind::RESP3NotSupported => (ErrorKind::Unsupported, "; Redis 6.0 or Valkey is needed"),
        RedisKind::InvalidClientConfig => (ErrorKind::InvalidConfig, ""),
        RedisKind::Parse | RedisKind::UnexpectedReturnType => (ErrorKind::Unexpected, ""),
        _ => match error.code() {
            Some("NOAUTH" | "WRONGPASS") => (ErrorKind::Denied, "; check the user and the password"),
            Some("NOPERM") => (ErrorKind::Denied, "; give the user the right"),
            Some("WRONGTYPE") => (ErrorKind::Denied, "; delete it, or choose another prefix"),
            Some("CROSSSLOT" | "MOVED" | "ASK") => (ErrorKind::Unsupported, "; Redis Cluster is not supported yet"),
            Some("ERR") if lacks_right(&error) => (ErrorKind::Denied, "; give the user the right"),
            Some("RELEASED" | "NOTOKEN" | "ERR") => (ErrorKind::Unexpected, ""),
            None if is_of_tls(&error) => (ErrorKind::Denied, ""),
            // Nobody answered, or the server can't serve now: it loads its data, runs a long script, is a replica, has
            // no memory left, can't write to its disk or has too few replicas.
            _ => (ErrorKind::Unavailable, ""),
        },
    };
    let had_no_effect = error.code().is_some();
    let said = error.to_string();
    // After that come the script's hash and line, which help nobody.
    let said = said.split_once(" script: ").map_or(said.as_str(), |(said, _)| said);
    let explained = Error::new(kind, format!("{said}{remedy}")).with_source(error);
    // The server has answered, and no script can fail after it has taken a lock.
    if had_no_effect { explained.without_effect() } else { explained }
}

/// Converts an error of the handshake, which has sent `secret`.
///
/// Known errors get a fixed message. Redis echoes the arguments of an unknown command, and a mask within a well-known
/// message would reveal a password such as "password".
pub(crate) fn classify_handshake(error: RedisError, secret: &Secret) -> Error {
    let detail = error.detail().unwrap_or_default().to_ascii_lowercase().replace(['\'', '`', '"'], "");
    if error.code() == Some("WRONGPASS") {
        Error::new(
            ErrorKind::Denied,
            "WRONGPASS: invalid credentials or a disabled user; check the user and the password",
        )
    } else if detail.starts_with("unknown command hello") {
        Error::new(ErrorKind::Unsupported, "the server does not support HELLO; Redis 6.0 or Valkey is needed")
    } else {
        scrub(explained(error), secret.expose())
    }
}

/// Whether a script failed because the user lacks a right. There is no error code for that: Redis up to 7.0 says it in
/// the first way, later versions and Valkey in the second.
fn lacks_right(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default();
    ["The user executing the script can't", "ACL failure in script"].iter().any(|start| detail.starts_with(start))
}

/// Whether a new connection is needed: this one broke, or its server can't serve and the host name may lead to a new
/// primary by now.
pub(crate) fn wants_another_connection(error: &RedisError) -> bool {
    let demoted = [ServerErrorKind::ReadOnly, ServerErrorKind::MasterDown, ServerErrorKind::ClusterDown];
    error.is_io_error()
        || error.is_unrecoverable_error()
        || demoted.iter().any(|kind| error.kind() == RedisKind::Server(*kind))
}

/// Whether TLS failed, because of the certificates or the protocol. This comes as a system error with a TLS error in
/// it.
pub(crate) fn is_of_tls(error: &(dyn std::error::Error + 'static)) -> bool {
    // The client crate wraps its sources in an `Arc`.
    if let Some(shared) = error.downcast_ref::<Arc<dyn std::error::Error + Send + Sync>>() {
        return is_of_tls(&**shared);
    }
    let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
    inner.is_some_and(|inner| inner.is::<rustls::Error>()) || error.source().is_some_and(is_of_tls)
}
