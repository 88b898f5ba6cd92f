use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::internal::{URL_LIMIT, excerpt, truncate};
use lock_core::{Address, CredentialsProvider, Password, Secret, Tls};

use crate::sentinel_config::SentinelConfig;

/// Configuration for one Redis or Valkey primary: its address or its sentinels, TLS, credentials, database, key prefix
/// and replicas.
///
/// See `docs/redis.md` for the URL options, the required ACL permissions and the stored format.
#[derive(Clone, Debug)]
pub struct RedisConfig {
    pub(crate) endpoint: Endpoint,
    /// Masked, since redis-cli reads the user of `redis://word@host` as a password.
    pub(crate) user: Option<Secret>,
    pub(crate) password: Option<Password>,
    pub(crate) database: u32,
    pub(crate) prefix: String,
    pub(crate) is_eviction_allowed: bool,
    pub(crate) replicas: u32,
    pub(crate) replica_timeout: Duration,
}

/// Where the server listens.
#[derive(Clone, Debug)]
pub(crate) enum Endpoint {
    Tcp { server: Address, tls: Option<Tls>, role: Role },
    Unix(PathBuf),
    Sentinel(Box<SentinelConfig>),
}

/// What a server is expected to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Any,
    /// The primary that the sentinels have named.
    Primary,
    Sentinel,
}

impl RedisConfig {
    /// The default Redis port, used when a URL has none.
    pub const DEFAULT_PORT: u16 = 6379;

    /// Creates a configuration that connects over TCP, without TLS. URL: `redis://host:port` or `valkey://host:port`.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self::at(Endpoint::Tcp { server: (host, port).into(), tls: None, role: Role::Any })
    }

    /// Creates a configuration that connects over TLS. URL: `rediss://host:port` or `valkeys://host:port`.
    ///
    /// `tls` corresponds to the URL options `ca`, `cert`, `key`, `tls_server_name`, and `tls_verify` or
    /// `ssl_cert_reqs`.
    pub fn over_tls(host: impl Into<String>, port: u16, tls: Tls) -> Self {
        Self::at(Endpoint::Tcp { server: (host, port).into(), tls: Some(tls), role: Role::Any })
    }

    /// Creates a configuration that connects to a Unix socket. URL: `redis+unix:///path/to/redis.sock`.
    pub fn at_socket(path: impl Into<PathBuf>) -> Self {
        Self::at(Endpoint::Unix(path.into()))
    }

    /// Creates a configuration that connects to the primary which the sentinels name, and follows each failover. URL:
    /// `redis+sentinel://host1,host2,host3/service`.
    ///
    /// A failover can lose locks unless [`with_replicas`](Self::with_replicas) is set. Redlock does not accept this
    /// configuration.
    pub fn via_sentinel(sentinels: SentinelConfig) -> Self {
        Self::at(Endpoint::Sentinel(Box::new(sentinels)))
    }

    /// Returns the server's address as it appears in messages, such as `redis at localhost:6379`.
    pub fn address(&self) -> impl fmt::Display + '_ {
        &self.endpoint
    }

    pub(crate) fn tls(&self) -> Option<&Tls> {
        match &self.endpoint {
            Endpoint::Tcp { tls, .. } => tls.as_ref(),
            Endpoint::Sentinel(sentinels) => sentinels.tls.as_ref(),
            Endpoint::Unix(_) => None,
        }
    }

    pub(crate) fn role(&self) -> Role {
        match self.endpoint {
            Endpoint::Tcp { role, .. } => role,
            Endpoint::Unix(_) | Endpoint::Sentinel(_) => Role::Any,
        }
    }

    pub(crate) fn at(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            user: None,
            password: None,
            database: 0,
            prefix: "lock:".to_owned(),
            is_eviction_allowed: false,
            replicas: 0,
            replica_timeout: Duration::from_secs(1),
        }
    }

    /// Sets the ACL user to authenticate as. URL: `redis://user@host`.
    ///
    /// The default is the server's `default` user.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(Secret::new(user));
        self
    }

    /// Sets the password to authenticate with. URL: `redis://user:password@host` or `redis://:password@host`.
    ///
    /// By default, no password is sent.
    #[must_use]
    pub fn with_password(mut self, password: Secret) -> Self {
        self.password = Some(Password::Given(password));
        self
    }

    /// Reads the password from `file`, ignoring a trailing newline. URL option: `password_file`.
    ///
    /// The file is read again for each new connection, so the password can be rotated.
    #[must_use]
    pub fn with_password_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.password = Some(Password::InFile(file.into()));
        self
    }

    /// Authenticates each connection with credentials from `provider`, in place of a password.
    #[must_use]
    pub fn with_credentials(mut self, provider: CredentialsProvider) -> Self {
        self.password = Some(Password::Provider(provider));
        self
    }

    /// Selects the logical database that stores the locks. URL: the path, as in `redis://host/1`, or the option `db`.
    ///
    /// The default is 0.
    #[must_use]
    pub fn with_database(mut self, database: u32) -> Self {
        self.database = database;
        self
    }

    /// Sets the prefix of all keys. URL option: `prefix`.
    ///
    /// The default is `lock:`, which separates locks from application data. For mutual exclusion with another Redis
    /// lock library, use the same prefix as that library, which may be empty.
    #[must_use]
    pub fn with_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets whether to accept a server that evicts keys when it reaches `maxmemory`. URL option: `eviction=allowed`.
    ///
    /// By default, the preflight checks reject such a server when the client connects. Many eviction policies evict
    /// lock keys first, and evicting a held lock allows two concurrent holders.
    #[must_use]
    pub fn with_eviction_allowed(mut self, is_allowed: bool) -> Self {
        self.is_eviction_allowed = is_allowed;
        self
    }

    /// Sets how many replicas must confirm each grant and extension. URL option: `replicas`.
    ///
    /// The default is 0. With fewer confirmations, the operation fails with
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable). A lock survives a failover if the promoted replica has
    /// confirmed it. Redlock does not accept this setting.
    #[must_use]
    pub fn with_replicas(mut self, replicas: u32) -> Self {
        self.replicas = replicas;
        self
    }

    /// Sets how long to wait for the [replicas](Self::with_replicas). URL option: `replica_timeout`.
    ///
    /// The default is 1 s. The wait is at least 1 ms, and is cut to just under half of the client's `op_timeout`.
    #[must_use]
    pub fn with_replica_timeout(mut self, timeout: Duration) -> Self {
        self.replica_timeout = timeout;
        self
    }
}

/// As messages show the server.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sentinel(sentinels) => write!(f, "redis service \"{}\"", excerpt(&sentinels.service)),
            Self::Tcp { server, role: Role::Sentinel, .. } => write!(f, "sentinel at {server}"),
            Self::Tcp { server, .. } => write!(f, "redis at {server}"),
            Self::Unix(path) => write!(f, "redis at {}", truncate(&path.to_string_lossy(), URL_LIMIT)),
        }
    }
}
