//! [`Scheme`]: one URL scheme and its backend.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::unstable::without_client_options;
use lock_core::{Backend, Capabilities, LockClient, LockClientBuilder, LockUrl, Result};

use crate::catalog::Catalog;
use crate::properties::SchemeProperties;

/// A URL scheme, such as `redis`, and the function that creates its backend.
#[derive(Clone)]
pub struct Scheme {
    name: String,
    aliases: Vec<String>,
    about: String,
    example: String,
    build: Arc<Build>,
    has_timeout_options: bool,
    pub(crate) properties: Option<SchemeProperties>,
    pub(crate) catalog: Catalog,
    /// Whether this is a built-in scheme that was added after the first release. Programs might already use its name
    /// for their own schemes, so a program's scheme with that name or alias takes precedence.
    pub(crate) is_weak: bool,
}

pub(crate) type Build = dyn Fn(&LockUrl) -> Result<LockClientBuilder> + Send + Sync;

impl Scheme {
    /// Creates a scheme that calls `build` to create a backend from a URL.
    ///
    /// `build` must not open connections or files. It should read the URL through [`LockUrl::settings`], whose `finish`
    /// rejects any component or option that was not read.
    pub fn new<B: Backend>(
        name: impl Into<String>,
        build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
    ) -> Self {
        Self::from_build(&name.into().to_ascii_lowercase(), Arc::new(move |url| build(url).map(LockClient::builder)))
    }

    pub(crate) fn from_build(name: &str, build: Arc<Build>) -> Self {
        Self {
            name: name.to_owned(),
            aliases: Vec::new(),
            about: String::new(),
            example: format!("{name}:"),
            build,
            has_timeout_options: false,
            properties: None,
            catalog: Catalog::default(),
            is_weak: false,
        }
    }

    /// Accepts the client's `op_timeout` and `connect_timeout` as URL options, and hides them from the backend.
    #[must_use]
    pub fn with_timeout_options(self) -> Self {
        Self { has_timeout_options: true, ..self }
    }

    /// Sets the properties. Without this call, a scheme that replaces a built-in scheme inherits the built-in scheme's
    /// properties.
    #[must_use]
    pub fn with_properties(self, properties: SchemeProperties) -> Self {
        Self { properties: Some(properties), ..self }
    }

    /// Replaces the backend with that of `other`, and keeps the names and the description.
    pub(crate) fn with_backend_of(self, other: &Self) -> Self {
        Self { build: Arc::clone(&other.build), has_timeout_options: other.has_timeout_options, ..self }
    }

    /// Sets a one-line description of the backend.
    #[must_use]
    pub fn with_about(mut self, about: impl Into<String>) -> Self {
        self.about = about.into();
        self
    }

    /// Sets alternative names for the scheme, such as a TLS variant, and replaces any earlier aliases. `build` can
    /// distinguish them with [`LockUrl::scheme`].
    #[must_use]
    pub fn with_aliases<N: Into<String>>(mut self, aliases: impl IntoIterator<Item = N>) -> Self {
        self.aliases = aliases.into_iter().map(|alias| alias.into().to_ascii_lowercase()).collect();
        self
    }

    /// Sets a minimal valid URL for the scheme. The default is the name followed by a colon.
    #[must_use]
    pub fn with_example(mut self, url: impl Into<String>) -> Self {
        self.example = url.into();
        self
    }

    /// Returns the name, in lower case and without the colon.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name and then the aliases.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.aliases).map(String::as_str)
    }

    /// Returns the one-line description of the backend, which may be empty.
    pub fn about(&self) -> &str {
        &self.about
    }

    /// Returns a minimal valid URL for the scheme.
    pub fn example(&self) -> &str {
        &self.example
    }

    /// Returns the capabilities of the backend for the [`example`](Self::example) URL. It does not connect.
    ///
    /// # Errors
    ///
    /// Returns an error if that URL cannot be parsed or the backend rejects it, usually
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    pub fn capabilities(&self) -> Result<Capabilities> {
        Ok(self.builder_at(&self.example)?.capabilities())
    }

    pub(crate) fn builder_at(&self, url: &str) -> Result<LockClientBuilder> {
        self.builder(&url.parse()?)
    }

    pub(crate) fn builder(&self, url: &LockUrl) -> Result<LockClientBuilder> {
        if !self.has_timeout_options {
            return (self.build)(url);
        }
        let mut client = (self.build)(&without_client_options(url))?;
        let is_sql = self.properties.unwrap_or_default().is_sql;
        if let Some(timeout) = timeout_option(url, "op_timeout", is_sql)? {
            client = client.op_timeout(timeout);
        }
        if let Some(timeout) = timeout_option(url, "connect_timeout", is_sql)? {
            client = client.connect_timeout(timeout);
        }
        Ok(client)
    }
}

fn timeout_option(url: &LockUrl, name: &'static str, is_sql: bool) -> Result<Option<Duration>> {
    let mut settings = url.settings();
    match settings.duration(name)? {
        // In SQL drivers, `connect_timeout=0` disables the timeout, so applications' existing URLs often contain it.
        // Accept it, and use the default timeout.
        Some(Duration::ZERO) if name == "connect_timeout" && is_sql => Ok(None),
        Some(Duration::ZERO) => Err(settings.invalid(format!("invalid {name} 0: expected a positive duration"))),
        timeout => Ok(timeout),
    }
}

impl fmt::Debug for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheme").field("name", &self.name).finish_non_exhaustive()
    }
}
