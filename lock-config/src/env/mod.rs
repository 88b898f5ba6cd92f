//! Reads a configuration from `LOCK_URL` and `LOCK_CONFIG`. lockctl and applications share this code, so that the same
//! environment gives them the same locks.
pub(crate) mod file;
mod hints;
pub(crate) mod nested;
pub(crate) mod selection;
mod url_text;

use lock_core::Result;

use self::nested::{CONFIG, URL};
use self::selection::{Selection, Selector};
use crate::LockConfig;
use crate::fields::invalid;

impl LockConfig {
    /// Reads the configuration from the environment, as lockctl does. A service and its operator then see the same
    /// locks, and so does a program under `lockctl run`. This needs the cargo feature `env`.
    ///
    /// - `LOCK_CONFIG` is the path of a TOML, JSON or YAML file, or the configuration itself in JSON.
    /// - `LOCK_URL` is a URL. If both are set, it replaces the configuration, except for the fields `namespace`,
    ///   `takeover_delay` and `require`.
    ///
    /// A setting that has no effect is logged as a `lock.config_ignored` event. That is a misplaced field, or a file
    /// that does not exist while `LOCK_URL` is set.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if the file cannot be read, or the URL or a field
    /// cannot be parsed. Unlike lockctl, it also fails if neither variable is set. With lockctl's default, local file
    /// locks, each replica of a service would have its own locks.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use lock_config as fencelock;
    /// # async fn example() -> lock_core::Result<()> {
    /// let locks = fencelock::LockConfig::from_env()?.with_require(["scope:network"]).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn from_env() -> Result<Self> {
        let Some(Selection { config, .. }) = (Selector { flags: None, warn: log_ignored }).select()? else {
            return Err(invalid(format!("set {URL} or {CONFIG}; for locks on this host only, set {URL}=file:")));
        };
        config.url()?;
        Ok(config)
    }
}

fn log_ignored(reason: &str) {
    tracing::event!(
        name: "lock.config_ignored",
        tracing::Level::WARN,
        event = "lock.config_ignored",
        reason,
        "a part of the lock configuration is ignored"
    );
}
