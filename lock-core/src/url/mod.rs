//! URLs, and how a backend reads its settings from them.

mod access;
mod ambiguity;
mod credentials;
mod display;
mod parse;
mod secret;
mod settings;

use crate::{Error, ErrorKind, Result};

pub use self::access::{Address, Password, Tls, read_files};
pub use self::credentials::{Credentials, CredentialsProvider};
pub use self::secret::Secret;
pub use self::settings::Settings;

/// Where a lock service is and how to use it. All backends share this URL grammar.
///
/// ```text
/// scheme://[user[:password]@][host[:port]{,host[:port]}][/path][?option=value{&option=value}]
/// scheme:[/path][?option=value{&option=value}]
/// ```
///
/// User, password, path and options are percent-decoded. An IPv6 address is in brackets. Wherever `@` and `#` are part
/// of a value they have to be written as `%40` and `%23`, so that a typing error can't turn a part of a password into a
/// path.
///
/// A path or option that looks like a pasting mistake, such as a trailing space or a second host, is refused unless it
/// is percent-encoded. Other whitespace around the URL is ignored. A URL has at most 64 KiB.
///
/// `Display` masks the password, a user without a password or `password_file`, and options whose names suggest a
/// secret. Otherwise it gives a text that parses to the same URL. `Debug` and the alternate form `{:#}` are meant for
/// logs: they show only the option values that are known to be harmless.
///
/// ```
/// use lock_core::LockUrl;
///
/// let url: LockUrl = "redis://app:s3cret@10.0.0.1:6379,10.0.0.2/0?timeout=500ms".parse()?;
/// assert_eq!(url.hosts()[1].name(), "10.0.0.2");
/// assert_eq!(url.to_string(), "redis://app:***@10.0.0.1:6379,10.0.0.2/0?timeout=500ms");
/// # Ok::<(), lock_core::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct LockUrl {
    scheme: String,
    user: Option<String>,
    password: Option<Secret>,
    provider: Option<CredentialsProvider>,
    hosts: Vec<Host>,
    path: String,
    options: Vec<(String, String)>,
}

/// One host of a [`LockUrl`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Host {
    name: String,
    port: Option<u16>,
}

impl Host {
    /// The name or address, an IPv6 address without its brackets.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The port, if the URL names one.
    pub fn port(&self) -> Option<u16> {
        self.port
    }
}

impl LockUrl {
    /// The scheme, in lower case.
    pub fn scheme(&self) -> &str {
        &self.scheme
    }

    /// The user, if there is one.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The password, if there is one. It may be empty.
    pub fn password(&self) -> Option<&Secret> {
        self.password.as_ref()
    }

    /// The hosts, in the order of the URL.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// The path with its leading slash, or nothing.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The names and values of the options, in the order of the URL.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Adds an option that a program keeps elsewhere in its settings.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] when the URL has it already.
    pub fn with_option(mut self, name: impl Into<String>, value: impl Into<String>) -> Result<Self> {
        let name = name.into();
        if self.options.iter().any(|(given, _)| *given == name) {
            let message = format!("lock URL: option {name:?} is given in the URL and beside it; keep one of them");
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        self.options.push((name, value.into()));
        Ok(self)
    }

    /// Removes an option that the client reads instead of the backend.
    #[doc(hidden)]
    #[must_use]
    pub fn without_option(mut self, name: &str) -> Self {
        self.options.retain(|(given, _)| given != name);
        self
    }

    /// Sets a provider in place of a password or `password_file`. A backend that takes no password refuses it.
    #[must_use]
    pub fn with_credentials(mut self, provider: CredentialsProvider) -> Self {
        self.provider = Some(provider);
        self
    }

    /// Reads the URL into a typed configuration, and refuses what nobody asked for.
    pub fn settings(&self) -> Settings<'_> {
        Settings::new(self)
    }
}
