use std::borrow::Cow;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use lock_core::internal::{DurationError, excerpt, parse_duration};
use lock_core::{CredentialsProvider, Error, ErrorKind, FencingToken, LockClient, LockClientBuilder, LockUrl, Result};
use serde_core::{Deserialize, Deserializer};

use crate::Schemes;
use crate::requirement::Requirement;
use crate::url::parse_url;
use crate::value::Value;

/// Which service keeps the locks, and how they are taken. It is made to be a field of an application's own settings.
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
/// In the settings it is the service's URL, or a table:
///
/// ```toml
/// [locks]
/// url = "etcd://one,two,three"
/// wait = "10s"
/// require = ["fencing:consensus", "order:fifo"]
/// ```
///
/// | field | what it is | by default |
/// | --- | --- | --- |
/// | `url` | the service | it must be there |
/// | `ttl` | how long a lock outlives a holder that died, such as `30s`, `500ms`, or `30` for seconds | 30 s |
/// | `wait` | how long to wait for a lock; `0s` asks once | without limit |
/// | `op_timeout` | how long one call of the service may take | 5 s |
/// | `connect_timeout` | how long opening a connection may take | `op_timeout` if that is set, or 10 s |
/// | `label` | what people see who look at a lock | none |
/// | `password_file` | the file with the service's password | none |
/// | `token_offset` | is added to every fencing token: `lockctl token-offset` prints the one with which tokens go on rising when locks move here | 0 |
/// | `require` | what the service must promise, as a list or with commas between | nothing |
///
/// `ttl`, `wait` and `label` are for locks to which the program gives none. All programs that share locks need the same
/// `token_offset`.
///
/// It reads any format that tells text, numbers, lists and tables apart, or text alone as the environment does.
///
/// # What can be required
///
/// The service is refused at connecting unless it promises just that. It is no ranking: `fencing:durable` takes only what has
/// its tokens on disk.
///
/// | word | what is promised | by |
/// | --- | --- | --- |
/// | `scope:process` | the tasks of one process exclude each other | all |
/// | `scope:host` | so do the processes of one host | all but `memory` |
/// | `scope:network` | so do all that reach the service | `redis`, `redlock`, `etcd`, `zookeeper` |
/// | `fencing:best-effort` | tokens rise while the service keeps its memory and nobody touches it | all |
/// | `fencing:process` | tokens rise as long as the process lives that keeps them | all |
/// | `fencing:clock-assisted` | tokens rise over restarts and lost data, while the service's clock does not step back | `redis` |
/// | `fencing:durable` | tokens rise over restarts: each is on disk before it is given out | `file`, `etcd`, `zookeeper` |
/// | `fencing:quorum` | tokens rise over the loss of a minority of the servers | `redlock`, `etcd`, `zookeeper` |
/// | `fencing:consensus` | tokens rise over everything that the service's replicated log survives | `etcd`, `zookeeper` |
/// | `order:none` | somebody who waits is served | all |
/// | `order:fifo` | who waits is served first in, first out | `etcd`, `zookeeper`, `memory` |
///
/// # What is wrong in it
///
/// [`connect`](Self::connect) says so, and [`builder`](Self::builder) does without connecting. Reading the settings does not
/// fail: TOML and others quote the line in their errors, and a password may stand in it.
#[derive(Clone, Debug)]
pub struct LockConfig(Result<Fields>);

#[derive(Clone, Debug)]
pub(crate) struct Fields {
    pub(crate) url: LockUrl,
    ttl: Option<Duration>,
    wait: Option<Duration>,
    op_timeout: Option<Duration>,
    connect_timeout: Option<Duration>,
    label: Option<String>,
    token_offset: u64,
    pub(crate) require: Vec<Requirement>,
}

impl LockConfig {
    /// A client of the service, after a check that the service is there and fit for locks. Uses [`Schemes::connect`]
    /// with the schemes of this crate.
    ///
    /// # Errors
    ///
    /// As for [`Schemes::connect`].
    ///
    /// # Cancel safety
    ///
    /// As for [`Schemes::connect`].
    pub async fn connect(&self) -> Result<LockClient> {
        Schemes::builtin().connect(self).await
    }

    /// Blocks until [`connect`](Self::connect) completes.
    ///
    /// # Errors
    ///
    /// As for [`Schemes::connect_blocking`].
    pub fn connect_blocking(&self) -> Result<LockClient> {
        Schemes::builtin().connect_blocking(self)
    }

    /// A client of the service that can still be configured. This finds out whether the configuration is valid, and
    /// opens nothing.
    ///
    /// # Errors
    ///
    /// As for [`Schemes::builder`].
    pub fn builder(&self) -> Result<LockClientBuilder> {
        Schemes::builtin().builder(self)
    }

    /// The URL of the service. `Display` masks its secrets.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] when something is wrong in the configuration.
    pub fn url(&self) -> Result<&LockUrl> {
        self.0.as_ref().map(|fields| &fields.url).map_err(Clone::clone)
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

    pub(crate) fn into_fields(self) -> Result<Fields> {
        self.0
    }
}

impl Fields {
    fn at(url: LockUrl) -> Self {
        let (ttl, wait, op_timeout, connect_timeout, label) = Default::default();
        Self { url, ttl, wait, op_timeout, connect_timeout, label, token_offset: 0, require: Vec::new() }
    }

    /// Applies the settings of the client.
    pub(crate) fn apply(self, mut client: LockClientBuilder) -> LockClientBuilder {
        client = client.token_offset(self.token_offset);
        if let Some(ttl) = self.ttl {
            client = client.ttl(ttl);
        }
        if let Some(wait) = self.wait {
            client = client.wait(wait);
        }
        if let Some(op_timeout) = self.op_timeout {
            client = client.op_timeout(op_timeout);
        }
        if let Some(connect_timeout) = self.connect_timeout {
            client = client.connect_timeout(connect_timeout);
        }
        if let Some(label) = self.label {
            client = client.label(label);
        }
        client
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
                "it is {}; expected the URL of a lock service, or a table with it",
                other.shown()
            )))),
        })
    }
}

/// The names of the fields, as errors list them.
const FIELDS: &str = "url, ttl, wait, op_timeout, connect_timeout, label, password_file, token_offset, require";

fn read(table: Vec<(String, Value)>) -> Result<Fields> {
    let url = match table.iter().find(|(field, _)| field == "url") {
        Some((_, Value::Text(url))) => parse_url(url)?,
        Some((_, Value::Nothing)) | None => {
            return Err(invalid("there is no url; name the lock service, as in url = \"redis://localhost\""));
        }
        Some((_, other)) => return Err(wrong("url", other, "a URL in quotes, such as \"redis://localhost\"")),
    };
    let mut fields = Fields::at(url);
    let mut seen = Vec::new();
    for (field, value) in table {
        if seen.contains(&field) {
            return Err(invalid(format!("{field} is there twice; keep one of them")));
        }
        match (field.as_str(), &value) {
            ("url", _) => {}
            (_, Value::Nothing) if FIELDS.split(", ").any(|known| known == field) => {}
            ("ttl", _) => fields.ttl = Some(duration("ttl", &value)?),
            ("wait", _) => fields.wait = Some(duration("wait", &value)?),
            ("op_timeout", _) => fields.op_timeout = Some(timeout("op_timeout", &value)?),
            ("connect_timeout", _) => fields.connect_timeout = Some(timeout("connect_timeout", &value)?),
            ("label", Value::Text(label)) => fields.label = Some(label.clone()),
            ("label", _) => return Err(wrong("label", &value, "text in quotes")),
            ("password_file", Value::Text(file)) => fields.url = fields.url.with_option("password_file", file)?,
            ("password_file", _) => return Err(wrong("password_file", &value, "the name of a file in quotes")),
            ("token_offset", _) => fields.token_offset = token_offset(&value)?,
            ("require", _) => fields.require = requirements(&value)?,
            _ => return Err(invalid(format!("there is no field \"{}\"; the fields are {FIELDS}", excerpt(&field)))),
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
    .map_err(|why| invalid(format!("{field} is {}; {why}", value.shown())))
}

fn timeout(field: &str, value: &Value) -> Result<Duration> {
    let timeout = duration(field, value)?;
    if timeout.is_zero() { Err(wrong(field, value, "some time, or no call could succeed")) } else { Ok(timeout) }
}

fn token_offset(value: &Value) -> Result<u64> {
    let number = match value {
        // The environment has only text.
        Value::Text(text) | Value::Bare(text) => text.parse().ok(),
        _ => None,
    };
    let expected = || format!("a whole number from 0 to {}", FencingToken::MAX);
    number
        .filter(|offset| *offset <= FencingToken::MAX.as_u64())
        .ok_or_else(|| wrong("token_offset", value, &expected()))
}

fn requirements(value: &Value) -> Result<Vec<Requirement>> {
    let expected = "a list of promises, such as [\"fencing:consensus\", \"order:fifo\"]";
    let words = match value {
        Value::Text(text) => text.split(',').map(str::trim).filter(|word| !word.is_empty()).collect::<Vec<_>>(),
        Value::List(list) => {
            let words = list.iter().map(|word| match word {
                Value::Text(word) => Ok(word.as_str()),
                other => Err(wrong("an entry of require", other, expected)),
            });
            words.collect::<Result<_>>()?
        }
        other => return Err(wrong("require", other, expected)),
    };
    words.into_iter().map(|word| word.parse().map_err(invalid)).collect()
}

fn wrong(field: &str, value: &Value, expected: &str) -> Error {
    invalid(format!("{field} is {}; expected {expected}", value.shown()))
}

pub(crate) fn invalid(why: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("lock configuration: {}", why.as_ref()))
}
