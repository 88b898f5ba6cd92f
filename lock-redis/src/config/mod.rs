//! The typed configuration.
mod endpoint;
pub(crate) mod sentinel;
#[cfg(test)]
mod tests;
mod url;

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use lock_core::{Address, CredentialsProvider, Password, Secret, Tls};
use lock_net::merge_tls;

pub(crate) use self::endpoint::{Endpoint, Role};
use self::sentinel::SentinelConfig;
use crate::hash_slot::hash_tag;

pub(crate) const REDLOCK_NEEDS_SERVERS: &str = "Redlock cannot use a proxy, because it reads each server's identity \
    and uptime from INFO to detect restarts; list the servers themselves";

const TLS_NEEDS_TCP: &str = "TLS cannot be used with a Unix socket; connect to a host and a port, or remove with_tls";

/// The range of valid lock delays. It is the same as the range of valid TTLs.
pub(crate) const LOCK_DELAYS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(24 * 60 * 60);

/// Configuration for Redis or Valkey.
///
/// It specifies where to connect: to one server, through sentinels, or to the seeds of a cluster. It also holds the
/// settings for the protocol, TLS, credentials, database, key prefix, replicas and lock delay.
///
/// See `docs/backends/redis.md` for the URL options and the required ACL permissions.
#[derive(Clone, Debug)]
pub struct RedisConfig {
    pub(crate) endpoint: Endpoint,
    /// The user is masked because it might be a password: redis-cli reads `word` in `redis://word@host` as a password.
    pub(crate) user: Option<Secret>,
    pub(crate) password: Option<Password>,
    pub(crate) database: u32,
    pub(crate) prefix: String,
    pub(crate) is_eviction_allowed: bool,
    pub(crate) deletes_foreign: bool,
    pub(crate) replicas: u32,
    pub(crate) replica_timeout: Duration,
    pub(crate) lock_delay: Option<Duration>,
    pub(crate) is_resp2: bool,
    pub(crate) is_proxied: bool,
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
    /// This is the same as [`new`](Self::new) followed by [`with_tls`](Self::with_tls).
    pub fn over_tls(host: impl Into<String>, port: u16, tls: Tls) -> Self {
        Self::at(Endpoint::Tcp { server: (host, port).into(), tls: Some(tls), role: Role::Any })
    }

    /// Creates a configuration that connects to a Unix socket. URL: `redis+unix:///path/to/redis.sock`.
    pub fn at_socket(path: impl Into<PathBuf>) -> Self {
        Self::at(Endpoint::Unix { path: path.into(), tls: None })
    }

    /// Creates a configuration that connects to the primary which the sentinels name, and follows each failover. URL:
    /// `redis+sentinel://host1,host2,host3/service`.
    ///
    /// A failover can lose locks unless [`with_replicas`](Self::with_replicas) is set. Redlock does not accept this
    /// configuration.
    pub fn via_sentinel(sentinels: SentinelConfig) -> Self {
        Self::at(Endpoint::Sentinel(Box::new(sentinels)))
    }

    /// Creates a configuration for the Redis Cluster to which the nodes `seeds` belong. URL:
    /// `redis+cluster://host1,host2`.
    ///
    /// One reachable seed is enough. A failover can lose locks unless [`with_replicas`](Self::with_replicas) is set.
    /// Redlock does not accept this configuration.
    ///
    /// Every operation fails with [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) if `seeds` is empty, the
    /// database is not 0, or the prefix has a `{` but no hash tag.
    pub fn in_cluster<A: Into<Address>>(seeds: impl IntoIterator<Item = A>) -> Self {
        Self::at(Endpoint::Cluster { seeds: seeds.into_iter().map(Into::into).collect(), tls: None })
    }

    /// The same as [`in_cluster`](Self::in_cluster) followed by [`with_tls`](Self::with_tls). URL:
    /// `rediss+cluster://host1,host2`.
    pub fn in_cluster_over_tls<A: Into<Address>>(seeds: impl IntoIterator<Item = A>, tls: Tls) -> Self {
        Self::at(Endpoint::Cluster { seeds: seeds.into_iter().map(Into::into).collect(), tls: Some(tls) })
    }

    /// Returns the server's address as it appears in messages, such as `redis at localhost:6379`.
    pub fn address(&self) -> impl fmt::Display + '_ {
        &self.endpoint
    }

    pub(crate) fn tls(&self) -> Option<&Tls> {
        match &self.endpoint {
            Endpoint::Tcp { tls, .. } | Endpoint::Cluster { tls, .. } => tls.as_ref(),
            Endpoint::Sentinel(sentinels) => sentinels.tls.as_ref(),
            Endpoint::Unix { .. } => None,
        }
    }

    pub(crate) fn role(&self) -> Role {
        match self.endpoint {
            Endpoint::Tcp { role, .. } => role,
            Endpoint::Unix { .. } | Endpoint::Sentinel(_) | Endpoint::Cluster { .. } => Role::Any,
        }
    }

    pub(crate) fn uses_resp2(&self) -> bool {
        self.is_resp2 || self.is_proxied
    }

    fn has_tls_on_socket(&self) -> bool {
        matches!(self.endpoint, Endpoint::Unix { tls: Some(_), .. })
    }

    /// Returns the reason why the settings cannot be combined, or `None` if they can.
    pub(crate) fn conflict(&self) -> Option<&'static str> {
        let is_cluster = matches!(self.endpoint, Endpoint::Cluster { .. }) || self.role().is_in_cluster();
        let is_direct = matches!(self.endpoint, Endpoint::Unix { .. } | Endpoint::Tcp { role: Role::Any, .. });
        if self.has_tls_on_socket() {
            Some(TLS_NEEDS_TCP)
        } else if is_cluster && self.database != 0 {
            Some("invalid database for a cluster: expected 0; separate the locks with prefix= instead")
        } else if is_cluster && self.prefix.contains('{') && hash_tag(&self.prefix).is_none() {
            Some("invalid prefix for a cluster: expected no \"{\", or a hash tag that is not empty, as in {locks}:")
        } else if self.is_proxied && !is_direct {
            Some("proxy=true needs the proxy's own address, as in redis://host:port?proxy=true")
        } else if self.is_proxied && self.database != 0 {
            Some("invalid database with proxy=true: expected 0, because proxies do not forward SELECT")
        } else if self.is_proxied && self.replicas > 0 {
            Some("replicas cannot be combined with proxy=true, because proxies do not forward WAIT")
        } else if self.lock_delay.is_some_and(|delay| !LOCK_DELAYS.contains(&delay)) {
            Some("invalid lock_delay: expected 100ms to 24h, and at least the longest TTL; for no delay, omit it")
        } else if self.lock_delay.is_some() && self.is_proxied {
            Some("lock_delay cannot be combined with proxy=true, because each server would need its own marker")
        } else if self.lock_delay.is_some() && is_cluster && hash_tag(&self.prefix).is_none() {
            Some(
                "lock_delay on a cluster needs a prefix with a hash tag, such as prefix={locks}:; clients with \
                 different prefixes do not share locks, so change the prefix of locks in use with migrate_to",
            )
        } else {
            None
        }
    }

    /// Returns the advice for a server that turns out to be a node of a cluster.
    pub(crate) fn cluster_advice(&self) -> String {
        let scheme = if self.tls().is_some() { "rediss+cluster" } else { "redis+cluster" };
        let host = match &self.endpoint {
            Endpoint::Tcp { server, .. } => server.to_string(),
            _ => "HOST:PORT".to_owned(),
        };
        let database = if self.database == 0 { "" } else { ", but without the database" };
        format!("use {scheme}://{host} with the same credentials and options{database}")
    }

    /// Returns the reason why Redlock cannot use this configuration, or `None` if it can.
    #[doc(hidden)]
    pub fn redlock_conflict(&self) -> Option<&'static str> {
        if self.is_proxied {
            Some(REDLOCK_NEEDS_SERVERS)
        } else if self.replicas > 0 || matches!(self.endpoint, Endpoint::Sentinel(_) | Endpoint::Cluster { .. }) {
            Some("Redlock needs independent servers; use the Redis backend for Sentinel, Cluster and replicas")
        } else if self.lock_delay.is_some() {
            Some("only the Redis backend has a lock delay; Redlock already denies a restarted server its vote for 60 s")
        } else if self.has_tls_on_socket() {
            Some(TLS_NEEDS_TCP)
        } else {
            None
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
            deletes_foreign: false,
            replicas: 0,
            replica_timeout: Duration::from_secs(1),
            lock_delay: None,
            is_resp2: false,
            is_proxied: false,
        }
    }

    /// Requires TLS for all connections, including those to sentinels and to every node of a cluster. An earlier CA
    /// file and server name still apply, unless `tls` has its own or turns verification off. The other TLS settings are
    /// replaced.
    ///
    /// URL: a scheme that starts with `rediss`, with the options `ca`, `cert`, `key`, `tls_server_name`, and
    /// `tls_verify` or `ssl_cert_reqs`.
    ///
    /// With a Unix socket, every operation then fails with [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig).
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        let setting = match &mut self.endpoint {
            Endpoint::Tcp { tls, .. } | Endpoint::Unix { tls, .. } | Endpoint::Cluster { tls, .. } => tls,
            Endpoint::Sentinel(sentinels) => &mut sentinels.tls,
        };
        *setting = Some(merge_tls(setting.as_ref(), tls));
        self
    }

    /// Authenticates as an ACL user, or with the password alone if `user` is empty. Replaces any earlier credentials.
    ///
    /// URL: `user:password@`, or `user@` with the option `password_file`.
    ///
    /// These credentials are not sent to sentinels, which have [their own](SentinelConfig::with_login).
    #[must_use]
    pub fn with_login(mut self, user: impl Into<String>, password: Password) -> Self {
        self.user = Some(Secret::new(user));
        self.password = Some(password);
        self
    }

    /// Sets the ACL user to authenticate as. URL: `redis://user@host`.
    ///
    /// The default is the server's `default` user.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_user(mut self, user: impl Into<String>) -> Self {
        self.user = Some(Secret::new(user));
        self
    }

    /// Sets the password to authenticate with. URL: `redis://user:password@host` or `redis://:password@host`.
    ///
    /// By default, no password is sent.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_password(mut self, password: Secret) -> Self {
        self.password = Some(Password::Given(password));
        self
    }

    /// Reads the password from `file`, ignoring a trailing newline. URL option: `password_file`.
    ///
    /// The file is read again for each new connection, so the password can be rotated.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
    #[must_use]
    pub fn with_password_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.password = Some(Password::InFile(file.into()));
        self
    }

    /// Authenticates each connection with credentials from `provider`, in place of a password.
    ///
    /// [`with_login`](Self::with_login) sets the user and the password together.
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

    /// Sets whether a force-release with an empty prefix deletes a key that has no expiry and is not in this crate's
    /// format. URL option: `delete_foreign`.
    ///
    /// By default, such a force-release fails with [`Denied`](lock_core::ErrorKind::Denied), since the key might hold
    /// an application's data.
    #[must_use]
    pub fn with_delete_foreign(mut self, deletes_foreign: bool) -> Self {
        self.deletes_foreign = deletes_foreign;
        self
    }

    /// Sets how many replicas must confirm each grant and extension. URL option: `replicas`.
    ///
    /// The default is 0. If fewer than `replicas` replicas confirm an operation, it fails with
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

    /// Prevents a second holder after a restart, a flush or a failover. URL option: `lock_delay`.
    ///
    /// On first use, and whenever the server might have lost locks, every acquire fails with
    /// [`Unavailable`](lock_core::ErrorKind::Unavailable) until `delay` has passed. `delay` is also the maximum TTL, so
    /// each lost lease expires before the server grants locks again. Holders whose locks survived keep them. All
    /// clients need the same delay. See `docs/backends/redis-lock-delay.md` for the failures that the delay does not
    /// cover.
    ///
    /// A delay that exceeds the TTL also covers an old primary that keeps serving after a failover, for as long as the
    /// difference. A delay below 30 s lowers the default TTL.
    ///
    /// By default there is no delay. Every operation fails with [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig)
    /// if `delay` is not between 100 ms and 24 h, if the server is a proxy, or if a cluster is used with a prefix that
    /// has no hash tag. Redlock does not accept this setting.
    #[must_use]
    pub fn with_lock_delay(mut self, delay: Duration) -> Self {
        self.lock_delay = Some(delay);
        self
    }

    /// Sets whether to use RESP2, for a server that does not support RESP3. URL option: `protocol=resp2`.
    ///
    /// The default is RESP3. With RESP2, the client opens a second connection when it first subscribes to a lock.
    #[must_use]
    pub fn with_resp2(mut self, is_resp2: bool) -> Self {
        self.is_resp2 = is_resp2;
        self
    }

    /// Sets whether the server is a proxy such as twemproxy or Envoy. URL option: `proxy=true`.
    ///
    /// The client then uses RESP2, and sends only `AUTH`, `PING`, `EVAL` and `EVALSHA`. It polls, cannot list locks and
    /// cannot check the server's settings. Every operation fails with
    /// [`InvalidConfig`](lock_core::ErrorKind::InvalidConfig) in combination with Sentinel, a cluster, replicas or a
    /// database other than 0. Redlock does not accept this setting.
    #[must_use]
    pub fn with_proxy(mut self, is_proxied: bool) -> Self {
        self.is_proxied = is_proxied;
        self
    }
}
