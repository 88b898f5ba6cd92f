//! Formats a URL without its secrets.
use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::base::{MASK, is_plain_role};
use crate::{Host, LockUrl};

/// The characters that are encoded in a user.
const IN_USER: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The characters that are encoded in a path or an option.
const IN_PATH: &AsciiSet = &IN_USER.remove(b'/').remove(b':');

/// Returns whether the name of an option suggests that its value is a secret.
pub(super) fn is_secret(option: &str) -> bool {
    let option = option.trim().to_ascii_lowercase();
    ["password", "passwd", "passphrase", "pwd", "secret", "token"].iter().any(|suffix| option.ends_with(suffix))
}

/// Returns whether an option is known to hold no secret.
fn is_harmless(option: &str, value: &str) -> bool {
    match option {
        "prefix" => true,
        // A context name can contain an '@', as in `kubernetes-admin@kubernetes`. Such a name is shown only if it has
        // no colon, since `user:password@host` would have one.
        "context" if value.contains('@') => value.chars().all(|c| c.is_ascii_alphanumeric() || "-._@".contains(c)),
        // Colons and slashes are allowed, because the context names of cloud providers contain them. A URL with
        // credentials is still masked, because it contains an '@' or a '='.
        "context" | "endpoint" | "server" | "sse" => {
            value.chars().all(|c| c.is_ascii_alphanumeric() || "-._:/[]".contains(c))
        }
        "acl" | "allow_cleartext" | "channel_binding" | "check_replication" | "clock_skew" | "connect_timeout"
        | "create_schema" | "db" | "dbname" | "delete_foreign" | "drift" | "eviction" | "lock_delay"
        | "lock_schema" | "notify" | "op_timeout" | "path_style" | "pg_env" | "pgbouncer" | "port" | "private"
        | "protocol" | "proxy" | "region" | "replica_timeout" | "replicas" | "sasl" | "schema" | "shared"
        | "ssl-mode" | "ssl_cert_reqs" | "sslmode" | "tls_server_name" | "tls_verify" => {
            value.trim().chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
        // Show these options only if the value is a plain absolute path. Any other value could be the contents of the
        // file, or include credentials.
        "ca"
        | "cert"
        | "host"
        | "key"
        | "kubeconfig"
        | "password_file"
        | "sentinel_password_file"
        | "socket"
        | "sslcert"
        | "sslkey"
        | "sslrootcert" => std::path::Path::new(value).is_absolute() && !value.contains(['=', '@']),
        _ => false,
    }
}

impl fmt::Display for LockUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.scheme)?;
        let has_userinfo = self.user.is_some() || self.password.is_some();
        // A path that begins with two slashes needs an empty authority before it. Otherwise the start of the path would
        // be parsed as the authority.
        if has_userinfo || !self.hosts.is_empty() || self.path.starts_with("//") {
            f.write_str("//")?;
        }
        let has_password = self.password().is_some_and(|password| !password.expose().is_empty())
            || self.options().any(|(name, _)| name == "password_file");
        match &self.user {
            Some(user) if has_password || (self.shows_role.is_set && is_plain_role(user)) => {
                write!(f, "{}", utf8_percent_encode(user, IN_USER))?
            }
            // Mask a user that has no password, because Redis clients read the `word` in `scheme://word@host` as a
            // password.
            Some(_) => f.write_str(MASK)?,
            None => {}
        }
        if let Some(password) = &self.password {
            write!(f, ":{password}")?;
        }
        if has_userinfo {
            f.write_str("@")?;
        }
        for (i, host) in self.hosts.iter().enumerate() {
            let separator = if i == 0 { "" } else { "," };
            write!(f, "{separator}{host}")?;
        }
        let path = utf8_percent_encode(&self.path, IN_PATH).to_string();
        // The parser would reject "://" in a path as a second URL.
        f.write_str(&path.replace("://", "%3A//"))?;
        for (i, (name, value)) in self.options().enumerate() {
            let separator = if i == 0 { '?' } else { '&' };
            write!(f, "{separator}{}=", utf8_percent_encode(name, IN_PATH))?;
            let is_shown = if f.alternate() { is_harmless(name, value) } else { !is_secret(name) };
            if is_shown {
                write!(f, "{}", utf8_percent_encode(value, IN_PATH))?;
            } else {
                f.write_str(MASK)?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for LockUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LockUrl({self:#})")
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.contains(':') {
            write!(f, "[{}]", self.name)?
        } else {
            f.write_str(&self.name)?
        }
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        Ok(())
    }
}
