//! The fields of a lock configuration: reads them from a table, and applies them to a client.
use std::time::Duration;

use lock_core::internal::{DurationError, excerpt, parse_duration};
use lock_core::{CredentialsProvider, Error, ErrorKind, FencingToken, LockClientBuilder, LockUrl, Result};

use crate::requirement::Requirement;
use crate::url::parse_url;
use crate::value::Value;

#[derive(Clone, Debug)]
pub(crate) struct Fields {
    pub(crate) url: LockUrl,
    pub(crate) migrate_to: Option<LockUrl>,
    /// The provider for `migrate_to`, kept in case that field is set later.
    pub(crate) migration_credentials: Option<CredentialsProvider>,
    pub(crate) namespace: Option<String>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) wait: Option<Duration>,
    pub(crate) takeover_delay: Option<Duration>,
    pub(crate) op_timeout: Option<Duration>,
    pub(crate) connect_timeout: Option<Duration>,
    pub(crate) label: Option<String>,
    pub(crate) token_offset: u64,
    pub(crate) require: Vec<Requirement>,
}

impl Fields {
    pub(crate) fn new(url: LockUrl) -> Self {
        Self {
            url,
            migrate_to: None,
            migration_credentials: None,
            namespace: None,
            ttl: None,
            wait: None,
            takeover_delay: None,
            op_timeout: None,
            connect_timeout: None,
            label: None,
            token_offset: 0,
            require: Vec::new(),
        }
    }

    pub(crate) fn from_table(table: Vec<(String, Value)>) -> Result<Self> {
        let url = match table.iter().find(|(field, _)| field == "url") {
            Some((_, Value::Text(url))) => parse_url(url)?,
            Some((_, Value::Null)) | None => {
                return Err(invalid(
                    "missing field \"url\": expected the URL of the lock service, as in url = \"redis://localhost\"",
                ));
            }
            Some((_, other)) => return Err(invalid_value("url", other, "a string, such as \"redis://localhost\"")),
        };
        let mut fields = Self::new(url);
        let mut seen = Vec::new();
        for (field, value) in table {
            if seen.contains(&field) {
                return Err(invalid(format!("duplicate field \"{field}\"; remove one")));
            }
            fields = fields.with_value(&field, &value)?;
            seen.push(field);
        }
        Ok(fields)
    }

    /// Sets a field other than `url`.
    pub(crate) fn with_value(mut self, field: &str, value: &Value) -> Result<Self> {
        match (field, value) {
            ("url", _) => {}
            // A known field that is null keeps its default.
            (_, Value::Null) if field_names().any(|known| known == field) => {}
            ("namespace", Value::Text(namespace)) => self.namespace = Some(namespace.clone()),
            ("namespace", _) => return Err(invalid_value("namespace", value, "a string in quotation marks")),
            ("ttl", _) => self.ttl = Some(duration("ttl", value)?),
            ("wait", _) => self.wait = Some(duration("wait", value)?),
            ("takeover_delay", _) => self.takeover_delay = Some(duration("takeover_delay", value)?),
            ("op_timeout", _) => self.op_timeout = Some(timeout("op_timeout", value)?),
            ("connect_timeout", _) => self.connect_timeout = Some(timeout("connect_timeout", value)?),
            ("label", Value::Text(label)) => self.label = Some(label.clone()),
            ("label", _) => return Err(invalid_value("label", value, "a string")),
            ("password_file", Value::Text(file)) => self.url = self.url.with_option("password_file", file)?,
            ("password_file", _) => return Err(invalid_value("password_file", value, "a file path as a string")),
            ("token_offset", _) => self.token_offset = token_offset(value)?,
            ("migrate_to", _) => {
                self.migrate_to = Some(migration_target(value)?);
                if let Some(provider) = self.migration_credentials.take() {
                    self = self.with_migration_credentials(provider);
                }
            }
            ("require", _) => self.require.extend(requirements(value)?),
            _ => return Err(invalid(format!("unknown field \"{}\": expected one of {FIELDS}", excerpt(field)))),
        }
        Ok(self)
    }

    pub(crate) fn with_credentials(self, provider: CredentialsProvider) -> Self {
        Self { url: self.url.with_credentials(provider), ..self }
    }

    pub(crate) fn with_migration_credentials(self, provider: CredentialsProvider) -> Self {
        let migrate_to = self.migrate_to.map(|url| url.with_credentials(provider.clone()));
        Self { migrate_to, migration_credentials: Some(provider), ..self }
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

/// The names of the fields, as errors list them.
const FIELDS: &str = "url, namespace, ttl, wait, op_timeout, connect_timeout, label, password_file, token_offset, \
                      require, migrate_to, takeover_delay";

/// Returns the names of a configuration's fields.
pub(crate) fn field_names() -> impl Iterator<Item = &'static str> {
    FIELDS.split(", ")
}

fn duration(field: &str, value: &Value) -> Result<Duration> {
    let parsed = match value {
        Value::Text(text) | Value::Bare(text) => parse_duration(text),
        _ => Err(DurationError::Invalid),
    };
    parsed.map_err(|reason| invalid(format!("invalid {field} {}: {reason}", value.shown())))
}

fn timeout(field: &str, value: &Value) -> Result<Duration> {
    let timeout = duration(field, value)?;
    if timeout.is_zero() {
        return Err(invalid_value(field, value, "a positive duration"));
    }
    Ok(timeout)
}

fn migration_target(value: &Value) -> Result<LockUrl> {
    match value {
        Value::Text(url) => parse_url(url).map_err(|error| error.in_context("migrate_to")),
        other => Err(invalid_value("migrate_to", other, "the URL of the new service, such as \"etcd://localhost\"")),
    }
}

fn token_offset(value: &Value) -> Result<u64> {
    // A number in a string is accepted too, since environment variables are always strings.
    if let Value::Text(text) | Value::Bare(text) = value
        && let Ok(offset) = text.parse::<u64>()
        && offset <= FencingToken::MAX.as_u64()
    {
        return Ok(offset);
    }
    Err(invalid_value("token_offset", value, &format!("an integer from 0 to {}", FencingToken::MAX)))
}

fn requirements(value: &Value) -> Result<Vec<Requirement>> {
    let expected = "a list of guarantees, such as [\"fencing:consensus\", \"order:fifo\"]";
    let words = match value {
        Value::Text(text) => text.split(',').map(str::trim).filter(|word| !word.is_empty()).collect::<Vec<_>>(),
        Value::List(list) => {
            let words = list.iter().map(|word| match word {
                Value::Text(word) => Ok(word.as_str()),
                other => Err(invalid_value("require entry", other, expected)),
            });
            words.collect::<Result<_>>()?
        }
        other => return Err(invalid_value("require", other, expected)),
    };
    words.into_iter().map(|word| word.parse().map_err(invalid)).collect()
}

fn invalid_value(field: &str, value: &Value, expected: &str) -> Error {
    invalid(format!("invalid {field} {}: expected {expected}", value.shown()))
}

pub(crate) fn invalid(reason: impl AsRef<str>) -> Error {
    Error::new(ErrorKind::InvalidConfig, format!("lock configuration: {}", reason.as_ref()))
}
