//! [`LockConfig`], and its conversions from a URL or from an application's settings.
use std::borrow::Cow;
use std::iter::once;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;

use lock_core::{CredentialsProvider, Error, LockUrl, Result};
use serde_core::{Deserialize, Deserializer};

use crate::fields::{Fields, invalid};
use crate::url::parse_url;
use crate::value::Value;

/// The URL of a lock service and the client's options, designed to be a field of an application's settings.
///
/// ```
/// # use lock_config as fencelock;
/// #[derive(serde::Deserialize)]
/// struct Settings {
///     locks: fencelock::LockConfig,
/// }
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let settings: Settings = toml::from_str(r#"locks = "memory:""#)?;
/// let locks = settings.locks.connect().await?;
/// # Ok(())
/// # }
/// ```
///
/// It deserializes from either a URL string or a table:
///
/// ```toml
/// [locks]
/// url = "etcd://one,two,three"
/// namespace = "staging"
/// wait = "10s"
/// require = ["fencing:consensus", "order:fifo"]
/// ```
///
/// Only `url` is required. `require` lists guarantees, and building a client fails if the backend lacks one.
/// [`connect`](Self::connect) also checks them against the server's settings. See `docs/reference/configuration.md` for
/// all fields and their defaults, and `docs/backends/guarantees.md` for the guarantees.
///
/// Any self-describing serde format works, such as TOML, YAML or JSON. Sources that have only strings, such as
/// environment variables, work too.
///
/// # Validation
///
/// An invalid value does not fail deserialization, because parsers such as `toml` quote the offending line in their
/// errors, and that line may contain a password. [`connect`](Self::connect) returns the error instead. To validate
/// without connecting, call [`builder`](Self::builder).
#[derive(Clone, Debug)]
pub struct LockConfig(pub(crate) Result<Fields>);

impl LockConfig {
    /// Returns the URL of the service. Its `Display` output masks secrets.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the URL or another field could not be parsed.
    pub fn url(&self) -> Result<&LockUrl> {
        Ok(&self.fields()?.url)
    }

    /// Authenticates with short-lived credentials, such as IAM tokens, in place of a password.
    ///
    /// ```no_run
    /// # mod fencelock { pub use {lock_config::*, lock_core::*}; }
    /// use fencelock::{Credentials, CredentialsProvider, LockConfig};
    ///
    /// # async fn fetch_token() -> std::io::Result<String> { Ok(String::new()) }
    /// # async fn example() -> lock_core::Result<()> {
    /// let provider = CredentialsProvider::new(|| async { fetch_token().await.map(Credentials::new) });
    /// let locks = LockConfig::from("rediss://app@localhost").with_credentials(provider).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_credentials(self, provider: CredentialsProvider) -> Self {
        Self(self.0.map(|fields| fields.with_credentials(provider)))
    }

    /// Like [`with_credentials`](Self::with_credentials), for the service that `migrate_to` names. It has no effect
    /// without that field, which may be set before or after this call.
    #[must_use]
    pub fn with_migration_credentials(self, provider: CredentialsProvider) -> Self {
        Self(self.0.map(|fields| fields.with_migration_credentials(provider)))
    }

    /// Returns the fields, or the error that occurred when they were parsed.
    pub(crate) fn fields(&self) -> Result<&Fields> {
        self.0.as_ref().map_err(Clone::clone)
    }

    /// Returns `url` and then `migrate_to`, unless the fields could not be parsed.
    pub(crate) fn urls_mut(&mut self) -> impl Iterator<Item = &mut LockUrl> {
        self.0.iter_mut().flat_map(|fields| once(&mut fields.url).chain(&mut fields.migrate_to))
    }

    pub(crate) fn into_fields(self) -> Result<Fields> {
        self.0
    }
}

impl From<&str> for LockConfig {
    fn from(url: &str) -> Self {
        Self(parse_url(url).map(Fields::new))
    }
}

/// Parses a URL. Unlike `From<&str>`, it reports a syntax error immediately. The scheme and its options are checked
/// when a client is built.
impl FromStr for LockConfig {
    type Err = Error;

    fn from_str(url: &str) -> Result<Self> {
        parse_url(url).map(|url| Self(Ok(Fields::new(url))))
    }
}

/// Implements `From` for the standard types that coerce to `&str`. Each type needs its own implementation, because an
/// `impl Into<LockConfig>` parameter applies no coercion. A blanket implementation is not an option, because it could
/// conflict with an application's own `From<&T>`.
macro_rules! from_url {
    ($($text:ty),+) => {$(
        impl From<$text> for LockConfig {
            fn from(url: $text) -> Self {
                <Self as From<&str>>::from(url)
            }
        }
    )+};
}

from_url!(&String, &Cow<'_, str>, &Box<str>, &Arc<str>, &Rc<str>, &&str, &&String, &mut str, &mut String);

impl From<&Self> for LockConfig {
    fn from(config: &Self) -> Self {
        config.clone()
    }
}

impl<'de> Deserialize<'de> for LockConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let config = match Value::deserialize(deserializer)? {
            Value::Text(url) => Self::from(&url),
            Value::Table(table) => Self(Fields::from_table(table)),
            other => {
                let reason =
                    format!("invalid value {}: expected a lock URL, or a table with a url field", other.shown());
                Self(Err(invalid(reason)))
            }
        };
        Ok(config)
    }
}
