//! [`Schemes`]: selects the backend for a URL, builds a client and connects.
use std::time::Duration;

use lock_core::internal::{block_on, excerpt};
use lock_core::unstable::migration::Migration;
use lock_core::unstable::show_role;
use lock_core::{Backend, Capabilities, Error, ErrorKind, LockClient, LockClientBuilder, LockUrl, Result};

use crate::builtin::{self, Description};
use crate::connection_string::with_equivalent;
use crate::fields::{Fields, invalid};
use crate::requirement::Requirement;
use crate::{LockConfig, Scheme, SchemeProperties, preflight, setup};

/// A registry of URL schemes, each of which selects a backend.
///
/// ```
/// # mod fencelock { pub use {lock_config::*, lock_core::*}; }
/// use fencelock::{LockUrl, MemoryBackend, Result, Schemes};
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

/// The two services of a migration.
pub(crate) struct MigrationServices {
    /// The builders for the old and the new service.
    pub(crate) builders: [LockClientBuilder; 2],
    /// The scheme names of the old and the new service, joined by a hyphen, such as `redis-etcd`. These are the main
    /// names, even if a URL uses an alias.
    pub(crate) kinds: String,
}

impl Schemes {
    /// Returns a registry with no schemes.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Returns a registry with the built-in schemes whose cargo features are enabled.
    pub fn builtin() -> Self {
        Self(builtin::descriptions().into_iter().filter_map(Description::into_scheme).collect())
    }

    /// Adds a scheme that calls `build` to create a backend from a URL.
    ///
    /// If a scheme of that name exists, only its backend is replaced: it keeps its aliases, description and example
    /// URL. The exceptions are the built-in `postgres`, `mysql`, `kubernetes` and `s3` schemes, which are replaced
    /// entirely.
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
        let replaced = self.iter().find(|earlier| earlier.name() == scheme.name() && !earlier.is_weak);
        let scheme = match replaced {
            Some(replaced) => replaced.clone().with_backend_of(&scheme),
            None => scheme,
        };
        self.with_scheme(scheme)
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
            Some(MigrationServices { builders, kinds }) => Migration::builder(builders, &kinds, fields.token_offset)?,
            None => self.service(&fields.url, &fields)?.token_offset(fields.token_offset),
        };
        client.check()?;
        Ok(client)
    }

    /// Returns the scheme properties of the service in `config`, followed by those of the new service if `config` is a
    /// migration.
    ///
    /// It also updates each URL in `config`, so that the URL shows or masks its user as `SchemeProperties::is_sql`
    /// specifies.
    pub(crate) fn describe(&self, config: &mut LockConfig) -> Vec<SchemeProperties> {
        let mut described = Vec::new();
        for url in config.urls_mut() {
            let properties = self.properties_of(url);
            show_role(url, properties.is_sql);
            described.push(properties);
        }
        described
    }

    /// Returns the properties that the URL's scheme declares. If it declares none, returns the properties of the
    /// built-in scheme with the same name.
    fn properties_of(&self, url: &LockUrl) -> SchemeProperties {
        if let Ok(scheme) = self.scheme_of(url)
            && let Some(declared) = scheme.properties
        {
            return declared;
        }
        Description::find(url.scheme()).unwrap_or_default().properties
    }

    /// Returns the builders for both services of a migration, or `None` if the configuration has no `migrate_to`.
    pub(crate) fn migration_services(&self, fields: &Fields) -> Result<Option<MigrationServices>> {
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
        Ok(Some(MigrationServices { builders: [old, new], kinds }))
    }

    /// Returns a builder for one service, without the token offset.
    fn service(&self, url: &LockUrl, fields: &Fields) -> Result<LockClientBuilder> {
        let client = fields.apply(self.scheme_of(url)?.builder(url)?)?;
        self.check_capabilities(&fields.require, &client.capabilities(), url.scheme())?;
        Ok(client)
    }

    pub(crate) fn scheme_of(&self, url: &LockUrl) -> Result<&Scheme> {
        self.find(url.scheme()).ok_or_else(|| with_equivalent(self.unknown_scheme(url.scheme()), &url.to_string()))
    }

    /// Finds a scheme by its name, then by an alias, and then by the name that another driver uses for it.
    fn find(&self, name: &str) -> Option<&Scheme> {
        // A scheme that a program has added takes precedence over another scheme's alias with the same name.
        if let Some(scheme) = self.iter().find(|scheme| scheme.name() == name && !scheme.is_weak) {
            return Some(scheme);
        }
        let mut candidates = self.iter().filter(|scheme| scheme.names().any(|alias| alias == name));
        // For a weak alias, a scheme that the program has added takes precedence over the built-in scheme. Added
        // schemes come after the built-in ones, so pick the last candidate.
        let by_alias = if builtin::is_weak_alias(name) { candidates.last() } else { candidates.next() };
        if by_alias.is_some() {
            return by_alias;
        }
        let built_in = Description::for_driver(name)?;
        self.iter().find(|scheme| scheme.name() == built_in.name)
    }

    fn check_capabilities(&self, requirements: &[Requirement], backend: &Capabilities, scheme: &str) -> Result<()> {
        let Some(needed) = requirements.iter().find(|needed| !needed.is_met_by(backend)) else { return Ok(()) };
        // A backend for one host or one process is no replacement for one that excludes other hosts.
        let alternatives = self.alternatives(&[requirements, &[Requirement::Scope(backend.scope)]].concat());
        let remedy = if alternatives.is_empty() {
            "remove the requirement".to_owned()
        } else {
            format!("use {alternatives}, or remove the requirement")
        };
        Err(invalid(format!("\"{needed}\" is required, but {}; {remedy}", needed.shortfall(scheme, backend))))
    }

    /// Lists the simplest setup of each scheme that meets all `requirements`, separated by commas.
    fn alternatives(&self, requirements: &[Requirement]) -> String {
        let simplest = self.iter().filter_map(|scheme| setup::meeting(scheme, requirements).into_iter().next());
        // Any backend can be set up with a takeover delay. List those setups only if no setup meets the requirements
        // without a delay.
        let (with_delay, without_delay): (Vec<_>, Vec<_>) = simplest.partition(|setup| setup.needs_takeover_delay);
        let setups = if without_delay.is_empty() { with_delay } else { without_delay };
        Vec::from_iter(setups.into_iter().map(|setup| setup.name)).join(", ")
    }

    fn unknown_scheme(&self, scheme: &str) -> Error {
        let known = self.iter().flat_map(Scheme::names).collect::<Vec<_>>().join(", ");
        let absence = builtin::reason_for_absence(scheme).map(|reason| format!(" ({reason})")).unwrap_or_default();
        Error::new(
            ErrorKind::InvalidConfig,
            format!("invalid lock URL: unknown scheme \"{}\"{absence}: expected one of {known}", excerpt(scheme)),
        )
    }

    /// Connects to the service that a URL or a [`LockConfig`] specifies, checks that its settings are safe for
    /// locks, and returns a client.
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
        // The properties are not needed here. The call sets how the URLs are displayed in errors and logs.
        self.describe(&mut config);
        let locks = settings(self.builder(&config)?).build();
        let wait = Duration::ZERO;
        preflight::check(&config, &locks, wait, |_error, _duration| ()).await?;
        Ok(locks)
    }
}

/// Connects to the service at `url`, checks that its settings are safe for locks, and returns a client. It supports the
/// built-in schemes. It does not check permissions: [`LockClient::preflight`] does.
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
/// # use lock_config as fencelock;
/// let locks = fencelock::connect_blocking("memory:")?;
/// locks.lock("report").run_blocking(|lease| println!("fencing token {}", lease.token()))?;
/// # Ok::<(), lock_core::Error>(())
/// ```
pub fn connect_blocking(url: &str) -> Result<LockClient> {
    Schemes::builtin().connect_blocking(url)
}

impl LockConfig {
    /// Connects to the service, checks its settings, and returns a client. This calls [`Schemes::connect`] with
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
