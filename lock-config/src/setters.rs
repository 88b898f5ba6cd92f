//! Sets the fields of a [`LockConfig`] in code.
use std::path::Path;
use std::time::Duration;

use lock_core::Result;

use crate::LockConfig;
use crate::fields::{Fields, invalid};
use crate::value::Value;

/// Each of these methods sets the field of its name, which `docs/reference/configuration.md` describes. As with a
/// deserialized configuration, an invalid value is reported by [`connect`](Self::connect) or
/// [`builder`](Self::builder).
///
/// ```
/// # use lock_config as fencelock;
/// use std::time::Duration;
///
/// let config = fencelock::LockConfig::from("memory:")
///     .with_namespace("staging")
///     .with_wait(Duration::from_secs(10))
///     .with_require(["order:fifo"]);
/// let locks = config.builder()?.build();
/// # Ok::<(), lock_core::Error>(())
/// ```
impl LockConfig {
    /// Keeps the locks apart from those of other namespaces. lockctl needs the same namespace to see them.
    #[must_use]
    pub fn with_namespace(self, namespace: impl Into<String>) -> Self {
        self.with_value("namespace", Value::Text(namespace.into()))
    }

    /// Sets the default TTL of the locks.
    #[must_use]
    pub fn with_ttl(self, ttl: Duration) -> Self {
        self.with(|fields| Fields { ttl: Some(ttl), ..fields })
    }

    /// Sets how long an acquisition waits by default.
    #[must_use]
    pub fn with_wait(self, wait: Duration) -> Self {
        self.with(|fields| Fields { wait: Some(wait), ..fields })
    }

    /// Sets how long a holder waits after one that did not release. Zero disables the delay.
    #[must_use]
    pub fn with_takeover_delay(self, delay: Duration) -> Self {
        self.with(|fields| Fields { takeover_delay: Some(delay), ..fields })
    }

    /// Sets the timeout of one request.
    #[must_use]
    pub fn with_op_timeout(self, timeout: Duration) -> Self {
        self.with(|fields| Fields { op_timeout: Some(timeout), ..fields })
    }

    /// Sets the timeout for opening a connection.
    #[must_use]
    pub fn with_connect_timeout(self, timeout: Duration) -> Self {
        self.with(|fields| Fields { connect_timeout: Some(timeout), ..fields })
    }

    /// Sets the default label, which is shown when a lock is inspected.
    #[must_use]
    pub fn with_label(self, label: impl Into<String>) -> Self {
        self.with_value("label", Value::Text(label.into()))
    }

    /// Reads the password from a file. It is an error if the configuration already names one.
    #[must_use]
    pub fn with_password_file(self, path: impl AsRef<Path>) -> Self {
        match path.as_ref().to_str() {
            Some(path) => self.with_value("password_file", Value::Text(path.to_owned())),
            None => self.try_with(|_| Err(invalid("invalid password_file: expected a path in UTF-8"))),
        }
    }

    /// Sets the number that is added to each fencing token of the service.
    #[must_use]
    pub fn with_token_offset(self, offset: u64) -> Self {
        self.with_value("token_offset", Value::Bare(offset.to_string()))
    }

    /// Requires guarantees, such as `"fencing:consensus"`, in addition to those that are already required.
    #[must_use]
    pub fn with_require(self, guarantees: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.with_value("require", Value::List(guarantees.into_iter().map(|text| Value::Text(text.into())).collect()))
    }

    /// Sets the URL of the service to migrate to.
    #[must_use]
    pub fn with_migrate_to(self, url: impl Into<String>) -> Self {
        self.with_value("migrate_to", Value::Text(url.into()))
    }

    fn with_value(self, field: &str, value: Value) -> Self {
        self.try_with(|fields| fields.with_value(field, &value))
    }

    fn with(self, change: impl FnOnce(Fields) -> Fields) -> Self {
        Self(self.0.map(change))
    }

    fn try_with(self, change: impl FnOnce(Fields) -> Result<Fields>) -> Self {
        Self(self.0.and_then(change))
    }
}
