use lock_core::internal::{URL_LIMIT, block_on, excerpt, truncate};
use lock_core::{Backend, Capabilities, Error, ErrorKind, Level, LockClient, LockClientBuilder, LockUrl, Result};

use crate::config::invalid;
use crate::equivalent::with_equivalent;
use crate::requirement::Requirement;
use crate::{LockConfig, Scheme, builtin};

/// The schemes that a program's lock URLs may have.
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
    /// None.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Those that come with this crate and whose feature is on.
    pub fn builtin() -> Self {
        Self(builtin::schemes())
    }

    /// Adds a scheme whose URLs `build` turns into backends. If there is a scheme of that name, it keeps its aliases
    /// and its description.
    ///
    /// `build` opens nothing and reads the URL through [`LockUrl::settings`], which refuses what it does not ask for.
    #[must_use]
    pub fn with<B: Backend>(
        self,
        name: impl Into<String>,
        build: impl Fn(&LockUrl) -> Result<B> + Send + Sync + 'static,
    ) -> Self {
        let scheme = Scheme::new(name, build);
        let earlier = self.0.iter().find(|earlier| earlier.name() == scheme.name()).cloned();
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

    /// All of them: those of this crate first, then in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = &Scheme> {
        self.0.iter()
    }

    /// A client of the service that a URL or a [`LockConfig`] describes. It can still be configured. This opens and
    /// checks nothing.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidConfig`] when the URL can't be read or its scheme is not known, when the configuration has something wrong
    /// in it or requires what the backend does not promise, and what the backend refuses of the URL.
    pub fn builder(&self, config: impl Into<LockConfig>) -> Result<LockClientBuilder> {
        let fields = config.into().into_fields()?;
        let backend = self.scheme_of(&fields.url)?.builder(&fields.url)?;
        for needed in &fields.require {
            self.check_promise(*needed, &backend.capabilities(), fields.url.scheme())?;
        }
        let client = fields.apply(backend);
        client.check()?;
        Ok(client)
    }

    fn scheme_of(&self, url: &LockUrl) -> Result<&Scheme> {
        // A scheme that a program has added takes precedence over an alias of another one.
        let by_name = self.iter().find(|scheme| scheme.name() == url.scheme());
        let mut by_alias = self.iter().filter(|scheme| scheme.names().any(|name| name == url.scheme()));
        let by_alias = if builtin::WEAK_ALIASES.contains(&url.scheme()) { by_alias.last() } else { by_alias.next() };
        by_name.or(by_alias).ok_or_else(|| with_equivalent(self.unknown(url.scheme()), &url.to_string()))
    }

    fn check_promise(&self, needed: Requirement, promised: &Capabilities, scheme: &str) -> Result<()> {
        if needed.is_kept_by(promised) {
            return Ok(());
        }
        let keeps = |scheme: &&Scheme| scheme.capabilities().is_ok_and(|promised| needed.is_kept_by(&promised));
        let others = self.iter().filter(keeps).map(Scheme::name).collect::<Vec<_>>().join(", ");
        let remedy =
            if others.is_empty() { "require less".to_owned() } else { format!("use {others}, or require less") };
        let instead = needed.instead(promised);
        let meaning = instead.meaning().trim_end_matches('.');
        Err(invalid(format!("require has \"{needed}\", and {scheme} has {instead} instead ({meaning}); {remedy}")))
    }

    fn unknown(&self, scheme: &str) -> Error {
        let known = self.iter().flat_map(Scheme::names).collect::<Vec<_>>().join(", ");
        let left_out = builtin::reason_for_absence(scheme).map(|reason| format!(" ({reason})")).unwrap_or_default();
        Error::new(
            ErrorKind::InvalidConfig,
            format!("lock URL: there is no scheme \"{}\"{left_out}; the schemes are {known}", excerpt(scheme)),
        )
    }

    /// A client of the service that a URL or a [`LockConfig`] describes, after a check that the service is there and
    /// fit for locks.
    ///
    /// If locks promise less than you would expect, that is a tracing event of level WARN.
    ///
    /// # Errors
    ///
    /// As for [`builder`](Self::builder); Unavailable when the service gives no answer within the client's timeouts;
    /// the error of the first finding that makes locks impossible.
    ///
    /// # Cancel safety
    ///
    /// Dropping it closes what has been opened.
    pub async fn connect(&self, config: impl Into<LockConfig>) -> Result<LockClient> {
        self.connect_with(config, |client| client).await
    }

    /// Blocks until [`connect`](Self::connect) completes. It works outside a tokio runtime, in `spawn_blocking` and in
    /// `block_in_place`.
    ///
    /// # Errors
    ///
    /// As for [`connect`](Self::connect), and [`ErrorKind::Unsupported`] in async code.
    pub fn connect_blocking(&self, config: impl Into<LockConfig>) -> Result<LockClient> {
        block_on(self.connect(config))?
    }

    /// Like [`connect`](Self::connect), with settings that can't be in a configuration:
    /// `connect_with(url, |client| client.on_runtime(Handle::current()))`.
    ///
    /// # Errors
    ///
    /// As for [`connect`](Self::connect).
    ///
    /// # Cancel safety
    ///
    /// As for [`connect`](Self::connect).
    pub async fn connect_with(
        &self,
        config: impl Into<LockConfig>,
        settings: impl FnOnce(LockClientBuilder) -> LockClientBuilder,
    ) -> Result<LockClient> {
        let config = config.into();
        let locks = settings(self.builder(&config)?).build();
        Self::check(&config, &locks).await?;
        Ok(locks)
    }

    /// Runs the check of [`connect`](Self::connect) on a client that was built from `config`.
    #[doc(hidden)]
    pub async fn check(config: &LockConfig, locks: &LockClient) -> Result<()> {
        let url = truncate(&format!("{:#}", config.url()?), URL_LIMIT);
        for finding in locks.quick_preflight().await.map_err(|error| error.in_context(&url))? {
            let (check, found) = (finding.check, finding.found.as_str());
            let (consequence, remedy) = (finding.consequence.as_str(), finding.remedy.as_str());
            if finding.level == Level::Warning {
                tracing::event!(
                    name: "lock.finding", tracing::Level::WARN, event = "lock.finding", %url, check, found, consequence,
                    remedy, "locks promise less than one would expect"
                );
            }
            if let Some(error) = finding.into_error() {
                return Err(error.in_context(url));
            }
        }
        Ok(())
    }
}

/// A client of the service that `url` describes, by the schemes that come with this crate.
///
/// # Errors
///
/// As for [`Schemes::connect`].
///
/// # Cancel safety
///
/// As for [`Schemes::connect`].
pub async fn connect(url: &str) -> Result<LockClient> {
    Schemes::builtin().connect(url).await
}

/// Blocks until [`connect`] completes.
///
/// # Errors
///
/// As for [`Schemes::connect_blocking`].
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
