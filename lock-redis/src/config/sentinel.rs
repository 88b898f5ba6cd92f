//! The typed configuration for Sentinel.
use std::path::PathBuf;

use lock_core::{Address, CredentialsProvider, Password, Secret, Tls};
use lock_net::merge_tls;

/// Configuration for Redis Sentinel: the sentinels, their credentials, and the service whose primary stores the locks.
///
/// The sentinels have their own credentials. Those of the [`RedisConfig`](crate::RedisConfig) are sent only to the
/// primary.
///
/// # Examples
///
/// ```
/// # mod fencelock { pub use {lock_redis as redis}; }
/// use fencelock::redis::{RedisBackend, RedisConfig, SentinelConfig};
///
/// let sentinels = SentinelConfig::new(["s1", "s2", "s3"].map(|host| (host, SentinelConfig::DEFAULT_PORT)), "main")
///     .with_password_file("/run/secrets/sentinel");
/// let config = RedisConfig::via_sentinel(sentinels).with_password_file("/run/secrets/redis").with_replicas(1);
/// let backend = RedisBackend::new(config);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SentinelConfig {
    pub(crate) sentinels: Vec<Address>,
    pub(crate) service: String,
    pub(crate) tls: Option<Tls>,
    pub(crate) user: Option<Secret>,
    pub(crate) password: Option<Password>,
}

impl SentinelConfig {
    /// The default Sentinel port, used when a URL has none.
    pub const DEFAULT_PORT: u16 = 26379;

    /// Creates a configuration without TLS or credentials. `service` is the name in the sentinels' `sentinel monitor`
    /// directive. URL: `redis+sentinel://host1,host2,host3/service`.
    ///
    /// If `sentinels` is empty, every operation fails with [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    pub fn new<A: Into<Address>>(sentinels: impl IntoIterator<Item = A>, service: impl Into<String>) -> Self {
        let sentinels = sentinels.into_iter().map(Into::into).collect();
        Self { sentinels, service: service.into(), tls: None, user: None, password: None }
    }

    /// Connects to the sentinels and to the primary over TLS. URL: `rediss+sentinel://...`.
    ///
    /// [`RedisConfig::with_tls`](crate::RedisConfig::with_tls) changes the same settings, and describes which earlier
    /// ones still apply.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        self.tls = Some(merge_tls(self.tls.as_ref(), tls));
        self
    }

    /// Authenticates on the sentinels as an ACL user, or with the password alone if `user` is empty. Replaces any
    /// earlier credentials.
    ///
    /// URL options: `sentinel_username`, and `sentinel_password` or `sentinel_password_file`.
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        self.user = Some(Secret::new(user));
        self.password = Some(password);
        self
    }

    /// Sets the ACL user on the sentinels. URL option: `sentinel_username`.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(Secret::new(user));
        self
    }

    /// Sets the password for the sentinels. URL option: `sentinel_password`.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_password(mut self, password: Secret) -> Self {
        self.password = Some(Password::Given(password));
        self
    }

    /// Reads the password for the sentinels from `file`, for each new connection. URL option: `sentinel_password_file`.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_password_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.password = Some(Password::InFile(file.into()));
        self
    }

    /// Authenticates each connection to a sentinel with credentials from `provider`, in place of a password.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_credentials(mut self, provider: CredentialsProvider) -> Self {
        self.password = Some(Password::Provider(provider));
        self
    }
}
