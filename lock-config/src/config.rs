use std::borrow::Cow;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{DurationError, excerpt, parse_duration};
use lock_core::{CredentialsProvider, Error, ErrorKind, FencingToken, LockClientBuilder, LockUrl, Result};
use serde_core::{Deserialize, Deserializer};

use crate::requirement::Requirement;
use crate::url::parse_url;
use crate::value::Value;

/// The URL of a lock service and the client's options, designed to be a field of an application's settings.
///
/// ```
/// #[derive(serde::Deserialize)]
/// struct Settings {
///     locks: lock_config::LockConfig,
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
/// [`connect`](Self::connect) also checks them against the server's settings. See `docs/configuration.md` for all
/// fields, their defaults and the guarantees.
///
/// Any self-describing serde format works, such as TOML, YAML or JSON. So do sources that have only strings, such as
/// environment variables.
///
/// # Validation
///
/// An invalid value does not fail deserialization, because parsers such as `toml` quote the offending line in their
/// errors, and that line may contain a password. [`connect`](Self::connect) returns the error instead. To validate
/// without connecting, call [`builder`](Self::builder).
#[derive(Clone, Debug)]
pub struct LockConfig(Result<Fields>);

#[derive(Clone, Debug)]
pub(crate) struct Fields {
    pub(crate) url: LockUrl,
    pub(crate) migrate_to: Option<LockUrl>,
    namespace: Option<String>,
    ttl: Option<Duration>,
    wait: Option<Duration>,
    pub(crate) takeover_delay: Option<Duration>,
    op_timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    label: Option<String>,
    pub(crate) token_offset: u64,
    pub(crate) require: Vec<Requirement>,
}

impl LockConfig {
    /// Returns the URL of the service. Its `Display` output masks secrets.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the URL or another field could not be parsed.
    pub fn url(&self) -> Result<&LockUrl> {
        Ok(&self.fields()?.url)
    }

    /// Authenticates with short-lived credentials, such as IAM tokens, in place of a password.
    ///
    /// ```no_run
    /// use lock_config::LockConfig;
    /// use lock_core::{Credentials, CredentialsProvider};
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
        Self(self.0.map(|fields| Fields { url: fields.url.with_credentials(provider), ..fields }))
    }

    /// Like [`with_credentials`](Self::with_credentials), for the service that `migrate_to` names. It has no effect
    /// without that field.
    #[must_use]
    pub fn with_migration_credentials(self, provider: CredentialsProvider) -> Self {
        let authenticate = |url: LockUrl| url.with_credentials(provider);
        Self(self.0.map(|fields| Fields { migrate_to: fields.migrate_to.map(authenticate), ..fields }))
    }

    /// Returns the fields, or the error of parsing them.
    pub(crate) fn fields(&self) -> Result<&Fields> {
        self.0.as_ref().map_err(Clone::clone)
    }

    /// Returns the fields, unless they could not be parsed.
    pub(crate) fn fields_mut(&mut self) -> Option<&mut Fields> {
        self.0.as_mut().ok()
    }

    /// Returns `url` and then `migrate_to`, unless the fields could not be parsed.
    pub(crate) fn urls_mut(&mut self) -> impl Iterator<Item = &mut LockUrl> {
        self.0.iter_mut().flat_map(|fields| [&mut fields.url].into_iter().chain(&mut fields.migrate_to))
    }

    pub(crate) fn into_fields(self) -> Result<Fields> {
        self.0
    }
}

impl Fields {
    fn at(url: LockUrl) -> Self {
        let (ttl, wait, op_timeout, connect_timeout, label) = Default::default();
        Self {
            url,
            migrate_to: None,
            namespace: None,
            ttl,
            wait,
            takeover_delay: None,
            op_timeout,
            connect_timeout,
            label,
            token_offset: 0,
            require: Vec::new(),
        }
    }

    /// Returns the URL of the service, followed by `migrate_to` and `namespace` if they are set. Secrets are masked.
    pub(crate) fn address(&self) -> String {
        let mut address = format!("{:#}", self.url);
        if let Some(target) = &self.migrate_to {
            address += &format!(" migrating to {target:#}");
        }
        if let Some(namespace) = &self.namespace {
            address += &format!(" in namespace {}", excerpt(namespace));
        }
        address
    }

    /// Applies the settings of the client, except for the token offset.
    pub(crate) fn apply(&self, mut client: LockClientBuilder) -> Result<LockClientBuilder> {
        if let Some(namespace) = &self.namespace {
            client = client.namespace(namespace).map_err(|error| invalid(error.to_string()))?;
        }
        if let Some(ttl) = self.ttl {
            client = client.ttl(ttl);
        }
        if let Some(wait) = self.wait {
            client = client.wait(wait);
        }
        if let Some(delay) = self.takeover_delay
            && !delay.is_zero()
        {
            client = client.takeover_delay(delay).map_err(|error| invalid(error.to_string()))?;
        }
        if let Some(op_timeout) = self.op_timeout {
            client = client.op_timeout(op_timeout);
        }
        if let Some(connect_timeout) = self.connect_timeout {
            client = client.connect_timeout(connect_timeout);
        }
        if let Some(label) = &self.label {
            client = client.label(label);
        }
        Ok(client)
    }
}

impl From<&str> for LockConfig {
    fn from(url: &str) -> Self {
        Self(parse_url(url).map(Fields::at))
    }
}

/// Parses a URL. Unlike `From<&str>`, it reports a syntax error immediately. The scheme and its options are checked
/// when a client is built.
impl FromStr for LockConfig {
    type Err = Error;

    fn from_str(url: &str) -> Result<Self> {
        parse_url(url).map(|url| Self(Ok(Fields::at(url))))
    }
}

/// Accepts the standard types that coerce to `&str`, since `impl Into<LockConfig>` applies no coercion. A blanket
/// implementation could conflict with an application's own `From<&T>`.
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
        Value::deserialize(deserializer).map(|value| match value {
            Value::Text(url) => Self::from(&url),
            Value::Table(fields) => Self(read(fields)),
            other => Self(Err(invalid(format!(
                "invalid value {}: expected a lock URL, or a table with a url field",
                other.shown()
            )))),
        })
    }
}

/// The names of the fields, as errors list them.
const FIELDS: &str = "url, namespace, ttl, wait, op_timeout, connect_timeout, label, password_file, token_offset, \
                      require, migrate_to, takeover_delay";

/// Returns the names of a configuration's fields.
pub fn field_names() -> impl Iterator<Item = &'static str> {
    FIELDS.split(", ")
}

fn read(table: Vec<(String, Value)>) -> Result<Fields> {
    let url = match table.iter().find(|(field, _)| field == "url") {
        Some((_, Value::Text(url))) => parse_url(url)?,
        Some((_, Value::Nothing)) | None => {
            return Err(invalid(
                "missing field \"url\": expected the URL of the lock service, as in url = \"redis://localhost\"",
            ));
        }
        Some((_, other)) => return Err(wrong("url", other, "a string, such as \"redis://localhost\"")),
    };
    let mut fields = Fields::at(url);
    let mut seen = Vec::new();
    for (field, value) in table {
        if seen.contains(&field) {
            return Err(invalid(format!("duplicate field \"{field}\"; remove one")));
        }
        match (field.as_str(), &value) {
            ("url", _) => {}
            (_, Value::Nothing) if field_names().any(|known| known == field) => {}
            ("namespace", Value::Text(namespace)) => fields.namespace = Some(namespace.clone()),
            ("namespace", _) => return Err(wrong("namespace", &value, "a string in quotation marks")),
            ("ttl", _) => fields.ttl = Some(duration("ttl", &value)?),
            ("wait", _) => fields.wait = Some(duration("wait", &value)?),
            ("takeover_delay", _) => fields.takeover_delay = Some(duration("takeover_delay", &value)?),
            ("op_timeout", _) => fields.op_timeout = Some(timeout("op_timeout", &value)?),
            ("connect_timeout", _) => fields.connect_timeout = Some(timeout("connect_timeout", &value)?),
            ("label", Value::Text(label)) => fields.label = Some(label.clone()),
            ("label", _) => return Err(wrong("label", &value, "a string")),
            ("password_file", Value::Text(file)) => fields.url = fields.url.with_option("password_file", file)?,
            ("password_file", _) => return Err(wrong("password_file", &value, "a file path as a string")),
            ("token_offset", _) => fields.token_offset = token_offset(&value)?,
            ("migrate_to", _) => fields.migrate_to = Some(migration_target(&value)?),
            ("require", _) => fields.require = requirements(&value)?,
            _ => return Err(invalid(format!("unknown field \"{}\": expected one of {FIELDS}", excerpt(&field)))),
        }
        seen.push(field);
    }
    Ok(fields)
}

fn duration(field: &str, value: &Value) -> Result<Duration> {
    match value {
        Value::Text(text) | Value::Bare(text) => parse_duration(text),
        _ => Err(DurationError::Invalid),
    }
    .map_err(|why| invalid(format!("invalid {field} {}: {why}", value.shown())))
}

fn timeout(field: &str, value: &Value) -> Result<Duration> {
    let timeout = duration(field, value)?;
    if timeout.is_zero() { Err(wrong(field, value, "a positive duration")) } else { Ok(timeout) }
}

fn migration_target(value: &Value) -> Result<LockUrl> {
    match value {
        Value::Text(url) => parse_url(url).map_err(|error| error.in_context("migrate_to")),
        other => Err(wrong("migrate_to", other, "the URL of the new service, such as \"etcd://localhost\"")),
    }
}

fn token_offset(value: &Value) -> Result<u64> {
    let number = match value {
        // The environment has only text.
        Value::Text(text) | Value::Bare(text) => text.parse().ok(),
        _ => None,
    };
    let expected = || format!("an integer from 0 to {}", FencingToken::MAX);
    number
        .filter(|offset| *offset <= FencingToken::MAX.as_u64())
        .ok_or_else(|| wrong("token_offset", value, &expected()))
}

fn requirements(value: &Value) -> Result<Vec<Requirement>> {
    let expected = "a list of guarantees, such as [\"fencing:consensus\", \"order:fifo\"]";
    let words = match value {
        Value::Text(text) => text.split(',').map(str::trim).filter(|word| !word.is_empty()).collect::<Vec<_>>(),
        Value::List(list) => {
            let words = list.iter().map(|word| match word {
                Value::Text(word) => Ok(word.as_str()),
                other => Err(wrong("require entry", other, expected)),
            });
            words.collect::<Result<_>>()?
        }
        other => return Err(wrong("require", other, expected)),
    };
    words.into_iter().map(|word| word.parse().map_err(invalid)).collect()
}

fn wrong(field: &str, value: &Value, expected: &str) -> Error {
    invalid(format!("invalid {field} {}: expected {expected}", value.shown()))
}

pub(crate) fn invalid(why: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("lock configuration: {}", why.as_ref()))
}
