use std::time::Duration;

use lock_core::internal::{block_on, excerpt};
use lock_core::migration::Migration;
use lock_core::{Backend, Capabilities, Error, ErrorKind, LockClient, LockClientBuilder, LockUrl, Result};

use crate::builtin::{self, Description};
use crate::connection_string::with_equivalent;
use crate::fields::{Fields, invalid};
use crate::requirement::Requirement;
use crate::{LockConfig, Scheme, SchemeProperties, preflight, setup};

/// A registry of URL schemes, each of which selects a backend.
///
/// ```
/// use lock_config::Schemes;
/// use lock_core::{LockUrl, MemoryBackend, Result};
///
/// fn isolated(url: &LockUrl) -> Result<MemoryBackend> {
///     url.settings().finish()?;
///     Ok(MemoryBackend::new())
/// }
///
/// let schemes = Schemes::builtin().with("isolated", isolated);
/// let locks = schemes.builder("isolated:")?.build();
/// # Ok::<(), lock_core::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Schemes(Vec<Scheme>);

impl Schemes {
    /// Returns a registry with no schemes.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Returns a registry with the built-in schemes whose cargo features are enabled.
    pub fn builtin() -> Self {
        Self(builtin::descriptions().into_iter().filter_map(Description::into_scheme).collect())
    }

    /// Adds a scheme that calls `build` to create a backend from a URL. If a scheme of that name exists, this replaces
    /// its backend and keeps its aliases, description and example URL. The built-in `postgres`, `mysql`, `kubernetes`
    /// and `s3` are replaced entirely.
    ///
    /// `build` must not open connections or files. It should read the URL through [`LockUrl::settings`], whose `finish`
    /// rejects any component or option that was not read.
    #[must_use]
    pub fn with<B: Backend>(
        self,
        name: impl Into<String>,
        build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
    ) -> Self {
        let scheme = Scheme::new(name, build);
        let earlier = self.0.iter().find(|earlier| earlier.name() == scheme.name() && !earlier.is_weak).cloned();
        self.with_scheme(earlier.map_or_else(|| scheme.clone(), |earlier| earlier.built_as(&scheme)))
    }

    /// Adds a scheme, or replaces the one of the same name.
    #[must_use]
    pub fn with_scheme(mut self, scheme: Scheme) -> Self {
        match self.0.iter_mut().find(|earlier| earlier.name() == scheme.name()) {
            Some(earlier) => *earlier = scheme,
            None => self.0.push(scheme),
        }
        self
    }

    /// Returns the schemes in the order in which they were added. Those from [`builtin`](Self::builtin) come first.
    pub fn iter(&self) -> impl Iterator<Item = &Scheme> {
        self.0.iter()
    }

    /// Validates a URL or a [`LockConfig`] and returns a client builder for further options. It does not connect or run
    /// the preflight checks, so it checks required guarantees only against the URL.
    ///
    /// # Errors
    ///
    /// Returns [`ErrorKind::InvalidConfig`] if the URL is malformed, its scheme is unknown, a field is invalid, or the
    /// backend lacks a required guarantee. If the backend rejects the URL, returns the backend's error.
    pub fn builder(&self, config: impl Into<LockConfig>) -> Result<LockClientBuilder> {
        let fields = config.into().into_fields()?;
        let client = match self.migration_services(&fields)? {
            Some((services, kinds)) => Migration::builder(services, &kinds, fields.token_offset)?,
            None => self.service(&fields.url, &fields)?.token_offset(fields.token_offset),
        };
        client.check()?;
        Ok(client)
    }

    /// Returns the properties of the service in `config`, and then those of a migration's new service. Its URLs are
    /// displayed accordingly from now on.
    pub(crate) fn describe(&self, config: &mut LockConfig) -> Vec<SchemeProperties> {
        let describe = |url: &mut LockUrl| {
            let declared = self.scheme_of(url).ok().and_then(|scheme| scheme.properties);
            let properties = declared.unwrap_or_else(|| Description::find(url.scheme()).unwrap_or_default().properties);
            url.show_role(properties.is_sql);
            properties
        };
        config.urls_mut().map(describe).collect()
    }

    /// Returns builders for the old and the new service, and a name for their kinds that does not depend on aliases.
    pub(crate) fn migration_services(&self, fields: &Fields) -> Result<Option<([LockClientBuilder; 2], String)>> {
        let Some(target) = &fields.migrate_to else { return Ok(None) };
        if *target == fields.url {
            return Err(invalid(
                "migrate_to is the same as url, which has to stay the old service; to finish a migration, use the \
                 configuration that `lockctl migrate switch` prints",
            ));
        }
        let old = self.service(&fields.url, fields)?;
        let new = self.service(target, fields).map_err(|error| error.in_context("migrate_to"))?;
        let kinds = format!("{}-{}", self.scheme_of(&fields.url)?.name(), self.scheme_of(target)?.name());
        Ok(Some(([old, new], kinds)))
    }

    /// Returns a builder for one service, without the token offset.
    fn service(&self, url: &LockUrl, fields: &Fields) -> Result<LockClientBuilder> {
        let client = fields.apply(self.scheme_of(url)?.builder(url)?)?;
        self.check_capabilities(&fields.require, &client.capabilities(), url.scheme())?;
        Ok(client)
    }

    pub(crate) fn scheme_of(&self, url: &LockUrl) -> Result<&Scheme> {
        // A scheme that a program has added takes precedence over an alias of another one.
        let by_name = self.iter().find(|scheme| scheme.name() == url.scheme() && !scheme.is_weak);
        let mut by_alias = self.iter().filter(|scheme| scheme.names().any(|name| name == url.scheme()));
        let by_alias = if builtin::is_weak_alias(url.scheme()) { by_alias.last() } else { by_alias.next() };
        let by_driver = || {
            let name = Description::for_driver(url.scheme())?.name;
            self.iter().find(|scheme| scheme.name() == name)
        };
        by_name
            .or(by_alias)
            .or_else(by_driver)
            .ok_or_else(|| with_equivalent(self.unknown(url.scheme()), &url.to_string()))
    }

    fn check_capabilities(&self, requirements: &[Requirement], backend: &Capabilities, scheme: &str) -> Result<()> {
        let Some(needed) = requirements.iter().find(|needed| !needed.is_met_by(backend)) else { return Ok(()) };
        let simplest = self.iter().filter_map(|scheme| setup::meeting(scheme, requirements).into_iter().next());
        // Any backend has a setup with a takeover delay, which is only worth naming if none works without it.
        let (delayed, plain): (Vec<_>, Vec<_>) = simplest.partition(|setup| setup.needs_takeover_delay);
        let setups = if plain.is_empty() { delayed } else { plain };
        let remedy = match Vec::from_iter(setups.into_iter().map(|setup| setup.name)).join(", ") {
            others if others.is_empty() => "remove the requirement".to_owned(),
            others => format!("use {others}, or remove the requirement"),
        };
        Err(invalid(format!("\"{needed}\" is required, but {}; {remedy}", needed.shortfall(scheme, backend))))
    }

    fn unknown(&self, scheme: &str) -> Error {
        let known = self.iter().flat_map(Scheme::names).collect::<Vec<_>>().join(", ");
        let left_out = builtin::reason_for_absence(scheme).map(|reason| format!(" ({reason})")).unwrap_or_default();
        Error::new(
            ErrorKind::InvalidConfig,
            format!("invalid lock URL: unknown scheme \"{}\"{left_out}: expected one of {known}", excerpt(scheme)),
        )
    }

    /// Connects to the service that a URL or a [`LockConfig`] specifies, runs the preflight checks and returns a
    /// client.
    ///
    /// It retries a transient failure, such as throttling or an election, for up to 15 s with the default timeouts. A
    /// refused connection fails immediately. Each preflight warning is logged as a `lock.finding` tracing event at
    /// level WARN.
    ///
    /// # Errors
    ///
    /// - [`ErrorKind::InvalidConfig`], or any other error from [`builder`](Self::builder).
    /// - [`ErrorKind::InvalidConfig`] if the server's settings contradict a required guarantee.
    /// - [`ErrorKind::Unavailable`] if the service does not respond within the client's timeouts.
    /// - The error of the first preflight check that fails, such as [`ErrorKind::Denied`] for wrong credentials.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes any connections that it has opened.
    pub async fn connect(&self, config: impl Into<LockConfig>) -> Result<LockClient> {
        self.connect_with(config, |client| client).await
    }

    /// Blocks until [`connect`](Self::connect) completes. It works outside a tokio runtime, in `spawn_blocking` and in
    /// `block_in_place`.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect), or [`ErrorKind::Unsupported`] if called from async code.
    pub fn connect_blocking(&self, config: impl Into<LockConfig>) -> Result<LockClient> {
        block_on(self.connect(config))?
    }

    /// Connects like [`connect`](Self::connect), after applying builder options that a [`LockConfig`] cannot express:
    /// `connect_with(url, |client| client.on_runtime(Handle::current()))`.
    ///
    /// # Errors
    ///
    /// See [`connect`](Self::connect).
    ///
    /// # Cancel safety
    ///
    /// See [`connect`](Self::connect).
    pub async fn connect_with(
        &self,
        config: impl Into<LockConfig>,
        settings: impl FnOnce(LockClientBuilder) -> LockClientBuilder,
    ) -> Result<LockClient> {
        let mut config = config.into();
        self.describe(&mut config);
        let locks = settings(self.builder(&config)?).build();
        preflight::check(&config, &locks, Duration::ZERO, |_, _| ()).await?;
        Ok(locks)
    }
}

/// Connects to the service at `url`, runs the preflight checks and returns a client. It supports the built-in schemes.
///
/// # Errors
///
/// See [`Schemes::connect`].
///
/// # Cancel safety
///
/// See [`Schemes::connect`].
pub async fn connect(url: &str) -> Result<LockClient> {
    Schemes::builtin().connect(url).await
}

/// Blocks until [`connect`] completes.
///
/// # Errors
///
/// See [`Schemes::connect_blocking`].
///
/// # Examples
///
/// ```
/// let locks = lock_config::connect_blocking("memory:")?;
/// locks.lock("report").run_blocking(|lease| println!("fencing token {}", lease.token()))?;
/// # Ok::<(), lock_core::Error>(())
/// ```
pub fn connect_blocking(url: &str) -> Result<LockClient> {
    Schemes::builtin().connect_blocking(url)
}

impl LockConfig {
    /// Connects to the service, runs the preflight checks and returns a client. This calls [`Schemes::connect`] with
    /// the built-in schemes.
    ///
    /// # Errors
    ///
    /// See [`Schemes::connect`].
    ///
    /// # Cancel safety
    ///
    /// See [`Schemes::connect`].
    pub async fn connect(&self) -> Result<LockClient> {
        Schemes::builtin().connect(self).await
    }

    /// Blocks until [`connect`](Self::connect) completes.
    ///
    /// # Errors
    ///
    /// See [`Schemes::connect_blocking`].
    pub fn connect_blocking(&self) -> Result<LockClient> {
        Schemes::builtin().connect_blocking(self)
    }

    /// Validates the configuration and returns a client builder for further options. It does not connect.
    ///
    /// # Errors
    ///
    /// See [`Schemes::builder`].
    pub fn builder(&self) -> Result<LockClientBuilder> {
        Schemes::builtin().builder(self)
    }
}
