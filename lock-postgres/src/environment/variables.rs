//! Reads and validates libpq's variables, and finds its default files.
use std::ffi::OsString;
use std::path::PathBuf;

use lock_core::{Error, ErrorKind, Result};

use crate::config::PostgresConfig;
use crate::tls::{Security, TlsPolicy};

pub(super) const OPT_OUT: &str = "if the PG* variables are meant only for other programs, add pg_env=false to the URL";

/// The name of libpq's default file of trusted certificates, as a [`Setting::source`].
pub(super) const DEFAULT_ROOTS: &str = "~/.postgresql/root.crt";

pub(super) struct Variables<'a> {
    /// Returns the value of a variable.
    pub(super) lookup: &'a dyn Fn(&str) -> Option<OsString>,
}

/// A value, and the name of the variable or default file that it comes from.
pub(super) struct Setting<T> {
    pub(super) value: T,
    pub(super) source: &'static str,
}

impl Variables<'_> {
    /// Returns the security that the variables demand.
    pub(super) fn security(&self) -> Result<Setting<Security>> {
        let Some(mode) = self.get("PGSSLMODE") else {
            let value = if self.has_value("PGREQUIRESSL", "1") { Security::Encrypted } else { Security::Optional };
            return Ok(Setting { value, source: "PGREQUIRESSL" });
        };
        let value = match mode.to_str() {
            Some("disable" | "allow" | "prefer") => Security::Optional,
            Some("require" | "no-verify") => Security::Encrypted,
            Some("verify-ca") => Security::VerifiedChain,
            Some("verify-full") => Security::VerifiedName,
            _ => return Err(refused("PGSSLMODE has an invalid value")),
        };
        Ok(Setting { value, source: "PGSSLMODE" })
    }

    /// Returns the trusted certificates: a file, or `system`.
    pub(super) fn roots(&self) -> Option<Setting<PathBuf>> {
        if let Some(value) = self.get("PGSSLROOTCERT") {
            return Some(Setting { value: value.into(), source: "PGSSLROOTCERT" });
        }
        let value = self.default_file(".postgresql/root.crt", "postgresql/root.crt")?;
        Some(Setting { value, source: DEFAULT_ROOTS })
    }

    pub(super) fn has_default_revocation_list(&self) -> bool {
        self.default_file(".postgresql/root.crl", "postgresql/root.crl").is_some()
    }

    pub(super) fn requires_channel_binding(&self) -> Result<bool> {
        let Some(value) = self.get("PGCHANNELBINDING") else { return Ok(false) };
        match value.to_ascii_lowercase().to_str() {
            Some("require") => Ok(true),
            Some("disable" | "prefer") => Ok(false),
            _ => Err(refused("PGCHANNELBINDING has an invalid value")),
        }
    }

    /// Returns where libpq would find a password.
    pub(super) fn password_sources(&self) -> Vec<&'static str> {
        let mut sources = vec!["PGPASSWORD", "PGPASSFILE"];
        sources.retain(|name| self.is_set(name));
        if self.default_file(".pgpass", "postgresql/pgpass.conf").is_some() {
            sources.push("~/.pgpass");
        }
        sources
    }

    /// Fails if a variable demands a check that this client does not support. A variable is ignored if libpq would not
    /// apply its check to the configured connections either.
    pub(super) fn check_supported(&self, config: &PostgresConfig, policy: &TlsPolicy) -> Result<()> {
        self.refuse("PGREQUIREAUTH")?;
        if config.has_unix_socket() {
            self.refuse("PGREQUIREPEER")?;
        }
        if !config.has_tcp() {
            return Ok(());
        }
        self.refuse_value("PGGSSENCMODE", "require")?;
        if policy.settings.is_some() {
            self.refuse_value("PGSSLCERTMODE", "require")?;
            self.refuse_value("PGSSLMINPROTOCOLVERSION", "TLSv1.3")?;
        }
        if policy.security() >= Security::VerifiedChain {
            self.refuse("PGSSLCRL")?;
            self.refuse("PGSSLCRLDIR")?;
        }
        Ok(())
    }

    /// Fails if the variable is set.
    fn refuse(&self, name: &str) -> Result<()> {
        if self.is_set(name) { Err(unsupported(name)) } else { Ok(()) }
    }

    /// Fails if the variable has this value.
    fn refuse_value(&self, name: &str, value: &str) -> Result<()> {
        if self.has_value(name, value) { Err(unsupported(name)) } else { Ok(()) }
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    fn has_value(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|found| found.eq_ignore_ascii_case(value))
    }

    fn get(&self, name: &str) -> Option<OsString> {
        (self.lookup)(name).filter(|value| !value.is_empty())
    }

    /// Returns one of libpq's default files, if it exists.
    fn default_file(&self, on_unix: &str, on_windows: &str) -> Option<PathBuf> {
        let file = if cfg!(windows) {
            PathBuf::from(self.get("APPDATA")?).join(on_windows)
        } else {
            PathBuf::from(self.get("HOME")?).join(on_unix)
        };
        if file.exists() { Some(file) } else { None }
    }
}

fn unsupported(name: &str) -> Error {
    refused(&format!("{name} demands a check that this client does not support"))
}

pub(super) fn refused(reason: &str) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("{reason}; {OPT_OUT}"))
}
