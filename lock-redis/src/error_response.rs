//! The meaning of an error response, on all supported server versions.
use lock_core::{Error, ErrorKind};
use redis::RedisError;

/// An error response, without the wrapping that a server adds to the error of a script.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ErrorResponse<'a> {
    pub(crate) code: &'a str,
    message: &'a str,
    is_from_script: bool,
}

impl<'a> ErrorResponse<'a> {
    /// Returns `None` if the error is not a response, such as an I/O error.
    pub(crate) fn parse(error: &'a RedisError) -> Option<Self> {
        let mut code = error.code()?;
        let mut message = error.detail().unwrap_or_default().trim();
        let is_from_script = message.contains("@user_script");
        if message.starts_with("Error running script") {
            // Redis 6: "ERR Error running script (call to f_HASH): @user_script:1: @user_script: 1: -CODE message".
            let inner = message.rsplit("@user_script").next().unwrap_or_default();
            message = inner.trim_start_matches(|c: char| c.is_ascii_digit() || ": -".contains(c));
            let has_code = |(word, _): &(&str, &str)| word.bytes().all(|byte| byte.is_ascii_uppercase());
            (code, message) = message.split_once(' ').filter(has_code).unwrap_or((code, message));
        } else if is_from_script {
            // Later versions: "CODE message script: HASH, on @user_script:1."
            message = message.rsplit_once(" script: ").map_or(message, |(message, _)| message);
        }
        // The error for an unknown command echoes its arguments.
        let message = message.split_once(", with args").map_or(message, |(message, _)| message);
        Some(Self { code, message, is_from_script })
    }

    /// Returns whether the message contains one of these lower-case phrases, ignoring quotation marks.
    pub(crate) fn mentions(self, phrases: &[&str]) -> bool {
        let message = self.message.to_ascii_lowercase().replace(['\'', '`', '"'], "");
        phrases.iter().any(|phrase| message.contains(phrase))
    }

    pub(crate) fn to_error(self) -> Error {
        let text = format!("{} {}", self.code, self.message);
        match self.rejection() {
            // No script fails in one of these ways after it has acquired a lock.
            Some((kind, remedy)) => Error::new(kind, text + remedy).without_effect(),
            None if self.is_from_script => Error::new(ErrorKind::Unexpected, text),
            // For example, a proxy reports a timeout although the server has run the script.
            None => Error::new(ErrorKind::Unavailable, text),
        }
    }

    /// Returns the kind of error and a remedy, if the response is known to reject the request.
    fn rejection(self) -> Option<(ErrorKind, &'static str)> {
        let credentials = (ErrorKind::Denied, "; check the user and the password");
        let permission = (ErrorKind::Denied, "; grant the permission to the user");
        let cluster = (ErrorKind::Unsupported, "; Redis Cluster is not supported yet");
        let transient = (ErrorKind::Unavailable, "");
        Some(match self.code {
            "NOAUTH" | "WRONGPASS" => credentials,
            "NOPERM" => permission,
            // Protected mode.
            "DENIED" => (ErrorKind::Denied, ""),
            "WRONGTYPE" => (ErrorKind::Denied, "; delete it, or choose another prefix"),
            "CROSSSLOT" | "MOVED" | "ASK" => cluster,
            "NOPROTO" => (ErrorKind::Unsupported, "; the server must support RESP3"),
            "BUSY" | "CLUSTERDOWN" | "LOADING" | "MASTERDOWN" | "MISCONF" | "NOREPLICAS" | "NOSCRIPT" | "OOM"
            | "READONLY" | "TRYAGAIN" => transient,
            // The codes of the lock scripts.
            "RELEASED" | "NOTOKEN" => (ErrorKind::Unexpected, ""),
            "TOOLONG" => (ErrorKind::InvalidConfig, ""),
            "ERR" if self.mentions(&["max number of clients"]) => transient,
            // The client crate also reports the NOPERM of a SELECT as ERR.
            "ERR" if self.mentions(&["user executing the script", "acl failure", "no permissions"]) => permission,
            "ERR" if self.mentions(&["invalid password", "without any password", "no password is set"]) => credentials,
            "ERR" if self.mentions(&["unknown command", "unknown redis command"]) => (ErrorKind::Unsupported, ""),
            "ERR" if self.mentions(&["not allowed in cluster mode"]) => cluster,
            "ERR" if self.mentions(&["db index", "out of range"]) && !self.is_from_script => {
                (ErrorKind::InvalidConfig, "; the database does not exist on this server")
            }
            "ERR" if self.mentions(&["protocol error"]) => (ErrorKind::Unexpected, ""),
            _ => return None,
        })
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
            ("ERR user_script:1: attempt to call a nil value script: on @user_script:1.", ErrorKind::Unexpected),
        ] {
            let error = classify(line);
            assert_eq!((error.kind(), error.had_no_effect()), (kind, false), "{line}");
        }
    }
}
