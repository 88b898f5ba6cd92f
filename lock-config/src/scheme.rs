use std::fmt;
use std::sync::Arc;

use lock_core::{Backend, Capabilities, LockClient, LockClientBuilder, LockUrl, Result};

use crate::url::timeout_option;

/// The first word of a URL, and the backend that it stands for.
#[derive(Clone)]
pub struct Scheme {
    name: String,
    aliases: Vec<String>,
    about: String,
    example: String,
    build: Arc<Build>,
}

type Build = dyn Fn(&LockUrl) -> Result<LockClientBuilder> + Send + Sync;

impl Scheme {
    /// A scheme whose URLs `build` turns into backends.
    ///
    /// `build` opens nothing and reads the URL through [`LockUrl::settings`], which refuses what it does not ask for.
    pub fn new<B: Backend>(
        name: impl Into<String>,
        build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
    ) -> Self {
        let name = name.into().to_ascii_lowercase();
        let example = format!("{name}:");
        let (about, aliases) = Default::default();
        Self { name, aliases, about, example, build: Arc::new(move |url| build(url).map(LockClient::builder)) }
    }

    /// Accepts the client's timeouts as URL options, and hides them from the backend.
    #[allow(dead_code, reason = "only the network backends use it, and each is a feature")]
    pub(crate) fn with_timeout_options(self) -> Self {
        let inner = Arc::clone(&self.build);
        let build = move |url: &LockUrl| {
            let mut client = inner(&url.clone().without_option("op_timeout").without_option("connect_timeout"))?;
            if let Some(timeout) = timeout_option(url, "op_timeout")? {
                client = client.op_timeout(timeout);
            }
            if let Some(timeout) = timeout_option(url, "connect_timeout")? {
                client = client.connect_timeout(timeout);
            }
            Ok(client)
        };
        Self { build: Arc::new(build), ..self }
    }

    /// The same scheme, whose URLs `other` turns into backends.
    pub(crate) fn built_as(self, other: &Self) -> Self {
        Self { build: Arc::clone(&other.build), ..self }
    }

    /// Sets a description of the backend, in one line.
    #[must_use]
    pub fn with_about(mut self, about: impl Into<String>) -> Self {
        self.about = about.into();
        self
    }

    /// Adds other schemes for the same backend, for TLS for example. `build` sees which one a URL has.
    #[must_use]
    pub fn with_aliases<N: Into<String>>(mut self, aliases: impl IntoIterator<Item = N>) -> Self {
        self.aliases = aliases.into_iter().map(|alias| alias.into().to_ascii_lowercase()).collect();
        self
    }

    /// Sets the simplest URL that works, if that is not the name and a colon.
    #[must_use]
    pub fn with_example(mut self, url: impl Into<String>) -> Self {
        self.example = url.into();
        self
    }

    /// The name, in lower case and without the colon.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// All schemes that its URLs may have, beginning with the name.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.aliases).map(String::as_str)
    }

    /// The description of the backend, in one line. May be empty.
    pub fn about(&self) -> &str {
        &self.about
    }

    /// The simplest URL that works.
    pub fn example(&self) -> &str {
        &self.example
    }

    /// What the backend promises, with the simplest URL. This opens nothing.
    ///
    /// # Errors
    ///
    /// The backend's error if it refuses that URL, usually [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    pub fn capabilities(&self) -> Result<Capabilities> {
        Ok(self.builder(&self.example.parse()?)?.build().capabilities().clone())
    }

    pub(crate) fn builder(&self, url: &LockUrl) -> Result<LockClientBuilder> {
        (self.build)(url)
    }
}

impl fmt::Debug for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scheme").field("name", &self.name).finish_non_exhaustive()
    }
}
