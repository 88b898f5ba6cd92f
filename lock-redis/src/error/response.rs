//! The meaning of an error response, on all supported server versions.
use std::fmt;
use std::time::Duration;

use lock_core::{Error, ErrorKind};
use redis::RedisError;

/// The kind of an error, and the remedy that its message ends with.
struct Rejection {
    kind: ErrorKind,
    remedy: &'static str,
}

impl Rejection {
    const fn new(kind: ErrorKind, remedy: &'static str) -> Self {
        Self { kind, remedy }
    }
}

const CREDENTIALS: Rejection = Rejection::new(ErrorKind::Denied, "; check the user and the password");
const PERMISSION: Rejection = Rejection::new(ErrorKind::Denied, "; grant the permission in the user's ACL");
const KEY_PERMISSION: Rejection =
    Rejection::new(ErrorKind::Denied, "; allow the keys of the prefix in the user's ACL, or set prefix=");
const NOT_IN_SCRIPTS: Rejection =
    Rejection::new(ErrorKind::Unsupported, "; the server has to allow TIME in scripts, and for lock_delay also INFO");
// The errors of the next two do not say which of a script's commands they are about.
const DENIED_IN_SCRIPT: Rejection = Rejection::new(
    ErrorKind::Denied,
    "; the user's ACL lacks the permission for TIME or for a command on keys: lockctl doctor names it",
);
const UNKNOWN_IN_SCRIPT: Rejection = Rejection::new(
    ErrorKind::Unsupported,
    "; the server lacks TIME or a command on keys, or has renamed it: lockctl doctor names it",
);
const TRANSIENT: Rejection = Rejection::new(ErrorKind::Unavailable, "");

const FORBIDDEN_IN_SCRIPT: &str = "not allowed from script";

/// An error response, without the wrapping that a server adds to the error of a script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ErrorResponse<'a> {
    pub(crate) code: &'a str,
    message: &'a str,
    is_from_script: bool,
}

impl<'a> ErrorResponse<'a> {
    /// Returns `None` if the error is not a response from the server. An I/O error is one example.
    pub(crate) fn parse(error: &'a RedisError) -> Option<Self> {
        let mut code = error.code()?;
        let mut message = error.detail().unwrap_or_default().trim();
        let is_from_script = message.contains("@user_script");
        if message.starts_with("Error running script") {
            // Redis 6: "ERR Error running script (call to f_HASH): @user_script:1: @user_script: 1: -CODE message".
            let inner = message.rsplit("@user_script").next().unwrap_or_default();
            message = inner.trim_start_matches(|c: char| c.is_ascii_digit() || ": -".contains(c));
            if let Some((first_word, rest)) = message.split_once(' ')
                && first_word.bytes().all(|byte| byte.is_ascii_uppercase())
            {
                code = first_word;
                message = rest;
            }
        } else if is_from_script {
            // Later versions: "CODE message script: HASH, on @user_script:1."
            message = message.rsplit_once(" script: ").map_or(message, |(message, _)| message);
        }
        // The error for an unknown command echoes its arguments, which can include a password. Remove them.
        let message = message.split_once(", with args").map_or(message, |(message, _)| message);
        Some(Self { code, message, is_from_script })
    }

    /// Returns whether the message starts with one of these lower-case phrases, ignoring quotation marks.
    pub(crate) fn starts_with(self, phrases: &[&str]) -> bool {
        let message = self.message.to_ascii_lowercase().replace(['\'', '`', '"'], "");
        phrases.iter().any(|phrase| message.starts_with(phrase))
    }

    fn mentions(self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.message.contains(phrase))
    }

    /// Returns whether the server or a proxy has reported an unknown command whose name starts with `command`.
    /// `command` must be in lower case. If it is empty, it matches any command.
    pub(crate) fn is_unknown_command(self, command: &str) -> bool {
        // Older versions of Envoy respond with "unsupported command 'NAME'".
        let phrase = if self.code == "unsupported" { "command" } else { "unknown command" };
        self.starts_with(&[&format!("{phrase} {command}")])
    }

    /// Returns whether this is a response that only a sharded deployment sends.
    pub(crate) fn shows_a_cluster(self) -> bool {
        matches!(self.code, "ASK" | "CROSSSLOT" | "MOVED") || self.starts_with(&["select is not allowed in cluster"])
    }

    /// Returns whether every other command on this connection would fail too.
    pub(crate) fn rejects_the_connection(self) -> bool {
        matches!(self.code, "DENIED" | "NOAUTH" | "NOPROTO") || self.starts_with(&["max number of clients"])
    }

    /// Returns whether the user's ACL allows the command, but denies access to a key that the command uses.
    pub(crate) fn denies_a_key(self) -> bool {
        let names_a_key = self.message.ends_with(" key") || self.mentions(&["one of the keys"]);
        names_a_key && self.mentions(&["permissions to access", "can't access"])
    }

    /// Returns an error if `lock_delay.lua` has refused the request.
    fn lock_delay_error(self) -> Option<Error> {
        if self.code != "LOCKDELAY" {
            return None;
        }
        let (left_ms, is_replication) = self.message.split_once(' ')?;
        let left = Duration::from_millis(left_ms.parse().ok()?);
        let cause = delay_cause(is_replication == "1");
        let message = format!(
            "lock_delay blocks new grants for another {left:?}, because the server may have lost locks ({cause})"
        );
        // During the delay, another client might still hold the lock. A caller that would not wait for a holder must
        // not wait for the delay either. `lasting` stops such a caller from retrying.
        Some(Error::new(ErrorKind::Unavailable, message).without_effect().with_retry_after(left).lasting())
    }

    /// Converts a response to `HELLO`, `AUTH` or `SELECT`.
    pub(crate) fn to_handshake_error(self) -> Error {
        let Rejection { kind, remedy } = match self.code {
            // The `redis` crate reports every error of a SELECT as ERR, so only the message identifies a denied SELECT.
            "ERR" if self.mentions(&["no permissions"]) => PERMISSION,
            "ERR" if self.mentions(&["invalid password", "without any password", "no password is set"]) => CREDENTIALS,
            "ERR" if self.mentions(&["DB index", "out of range"]) => {
                Rejection::new(ErrorKind::InvalidConfig, "; the database does not exist on this server")
            }
            _ => return self.to_error(),
        };
        Error::new(kind, format!("{self}{remedy}"))
    }

    pub(crate) fn to_error(self) -> Error {
        if let Some(error) = self.lock_delay_error() {
            return error;
        }
        let text = self.to_string();
        match self.rejection() {
            // No script is rejected in one of these ways after it has acquired a lock, so the request had no effect.
            Some(Rejection { kind, remedy }) => Error::new(kind, text + remedy).without_effect(),
            // The server accepted the script, but then a key of a migrating slot expired, or the cluster failed.
            None if self.is_from_script && self.mentions(&["non local key", "rehashing", "cluster is down"]) => {
                Error::new(ErrorKind::Unavailable, text)
            }
            None if self.is_from_script => Error::new(ErrorKind::Unexpected, text),
            // A request with an unknown error might have had an effect. For example, a proxy can report a timeout
            // although the server has run the script.
            None => Error::new(ErrorKind::Unavailable, text),
        }
    }

    /// Returns the kind of error and a remedy, if the response is known to reject the request.
    fn rejection(self) -> Option<Rejection> {
        Some(match self.code {
            "NOAUTH" | "WRONGPASS" => CREDENTIALS,
            "NOPERM" | "ERR" if self.denies_a_key() => KEY_PERMISSION,
            "NOPERM" => PERMISSION,
            // Protected mode.
            "DENIED" => Rejection::new(ErrorKind::Denied, ""),
            "WRONGTYPE" => Rejection::new(ErrorKind::Denied, "; delete it, or choose another prefix"),
            "ASK" | "MOVED" => TRANSIENT,
            "CROSSSLOT" => Rejection::new(ErrorKind::Unsupported, ""),
            "BUSY" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS" | "NOSCRIPT" | "OOM"
            | "TRYAGAIN" => TRANSIENT,
            "READONLY" => Rejection::new(ErrorKind::Unavailable, "; this request needs the primary"),
            "NOPROTO" => Rejection::new(ErrorKind::Unsupported, "; the server requires another protocol version"),
            // The codes of the lock scripts.
            "RELEASED" | "NOTOKEN" => Rejection::new(ErrorKind::Unexpected, ""),
            "NOID" => Rejection::new(ErrorKind::Unsupported, "; this server cannot be used with lock_delay"),
            "NOTLOCK" => Rejection::new(ErrorKind::Denied, "; to delete it anyway, add delete_foreign=true to the URL"),
            "TOOLONG" => Rejection::new(ErrorKind::InvalidConfig, ""),
            // These arms match only the start of the message, because a proxy's own error can contain the same words
            // further on. Over TLS, or with a database other than 0, `maxclients` can show as a closed connection.
            "ERR" if self.starts_with(&["max number of clients"]) => TRANSIENT,
            "ERR" if self.starts_with(&["the user executing the script cant run"]) => DENIED_IN_SCRIPT,
            "ERR" if self.starts_with(&["the user executing the script", "acl failure"]) => PERMISSION,
            "ERR" if self.starts_with(&["this instance has cluster support disabled", "unknown command cluster"]) => {
                Rejection::new(
                    ErrorKind::InvalidConfig,
                    "; for a server that is not a cluster node, remove +cluster from the URL",
                )
            }
            _ if self.is_unknown_command("eval") || self.is_unknown_command("scan") => Rejection::new(
                ErrorKind::Unsupported,
                "; for a sentinel, use redis+sentinel://host/SERVICE, and for a proxy, proxy=true",
            ),
            _ if self.is_unknown_command("") => Rejection::new(ErrorKind::Unsupported, ""),
            _ if self.starts_with(&["unknown redis command"]) => UNKNOWN_IN_SCRIPT,
            // Some hosted services forbid more commands in scripts than Redis does.
            "ERR" if self.mentions(&[FORBIDDEN_IN_SCRIPT]) => NOT_IN_SCRIPTS,
            "ERR" if self.starts_with(&["protocol error:"]) => Rejection::new(ErrorKind::Unexpected, ""),
            _ => return None,
        })
    }
}

/// Returns whether an error that a script has caught is about a permission or an unknown command.
pub(crate) fn is_denied_or_missing(error: &str) -> bool {
    let phrases = ["user executing the script", "permissions", "command called from", FORBIDDEN_IN_SCRIPT];
    phrases.iter().any(|phrase| error.contains(phrase))
}

/// Explains a lock delay. `is_replication` is whether the server's replication ID has changed without a restart.
pub(crate) fn delay_cause(is_replication: bool) -> &'static str {
    if is_replication {
        "it has a new replication ID, as after a backup, a first replica, an expired replication backlog or a promotion"
    } else {
        "first use, or a restart, flush or failover"
    }
}

impl fmt::Display for ErrorResponse<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.code, self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(line: &str) -> Error {
        let response = redis::parse_redis_value(format!("-{line}\r\n").as_bytes()).unwrap();
        ErrorResponse::parse(&response.extract_error().unwrap_err()).unwrap().to_error()
    }

    #[test]
    fn script_errors_read_the_same_on_every_version() {
        for (inner, kind) in [
            ("READONLY You can't write against a read only replica.", ErrorKind::Unavailable),
            ("OOM command not allowed when used memory > 'maxmemory'.", ErrorKind::Unavailable),
            ("WRONGTYPE Operation against a key holding the wrong kind of value", ErrorKind::Denied),
            ("ERR The user executing the script can't run this command or subcommand", ErrorKind::Denied),
            ("ERR ACL failure in script: User u has no permissions to run the 'time' command", ErrorKind::Denied),
            ("ERR This Redis command is not allowed from script", ErrorKind::Unsupported),
            ("ERR Unknown Redis command called from script", ErrorKind::Unsupported),
        ] {
            for line in [
                format!("ERR Error running script (call to f_ad59): @user_script:1: @user_script: 1: -{inner} "),
                format!("{inner} script: ad59, on @user_script:1."),
                format!("{inner} script: on @user_script:1."),
            ] {
                let error = classify(&line);
                assert_eq!((error.kind(), error.had_no_effect()), (kind, true), "{line}");
                assert_eq!(error.to_string().split(';').next(), Some(inner));
            }
        }
    }

    #[test]
    fn an_unknown_error_may_have_had_an_effect() {
        for (line, kind) in [
            ("ERR Connection timed out", ErrorKind::Unavailable),
            ("upstream failure", ErrorKind::Unavailable),
            ("ERR upstream protocol error", ErrorKind::Unavailable),
            ("ERR backend slot out of range", ErrorKind::Unavailable),
            ("ERR lost the backend, and reconnecting failed: invalid password", ErrorKind::Unavailable),
            ("ERR user_script:1: attempt to call a nil value script: on @user_script:1.", ErrorKind::Unexpected),
        ] {
            let error = classify(line);
            assert_eq!((error.kind(), error.had_no_effect()), (kind, false), "{line}");
        }
    }
}
