//! Resolves a server's address, and opens TCP, TLS or Unix connections to it.
use std::collections::BTreeMap;
use std::future::pending;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::{BoxFuture, join_all};
use lock_core::internal::{ConnectionLog, lock};
use lock_core::{Address, Error, ErrorKind, Result, Secret, Tls};
use lock_net::{Authenticator, CredentialSet, Deadline, Login, RemoteHost, SharedTimeouts, Stream, TlsClient};
use redis::aio::PubSub;
use tokio::time::timeout;

use crate::config::{Endpoint, RedisConfig, Role};
use crate::connection::handshake::{Handshake, Wire};
use crate::connection::info::Info;
use crate::connection::permissions;

/// How long the client tries one address of a host before it also tries the next.
///
/// A misconfigured host name can lead to a second server with different locks. So the client must not move on just
/// because the first server pauses to fork, and this delay is longer than such a pause.
const ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// The longest time that a new client waits for a majority of its sentinels or seeds, counted from the first response.
/// The first response alone is not trusted: it may come from a server that is nearer than the others, but wrong.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(2);

/// The source of a server address that is not in the URL: the sentinels or the cluster.
#[derive(Clone, Copy)]
pub(crate) struct Announcer {
    pub(crate) name: &'static str,
    /// Advice on the settings that change the announced address.
    pub(crate) settings: &'static str,
}

/// Returns a future that checks for a failover, and resolves once the server has been replaced.
pub(crate) type FailoverCheck = Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Opens the connections to one server.
pub(crate) struct Dialer {
    pub(crate) config: RedisConfig,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: Arc<ConnectionLog>,
    pub(crate) failover_check: Option<FailoverCheck>,
    pub(crate) announcer: Option<Announcer>,
    /// How many requests have failed because their connection was closed or dead.
    pub(crate) lost_requests: AtomicU64,
    target: Target,
    authenticator: Authenticator,
    is_for_redlock: bool,
}

enum Target {
    Tcp(Box<RemoteHost>, Option<Tls>),
    Unix(PathBuf),
    /// A configuration that cannot be dialed, and why.
    Invalid(&'static str),
}

impl Target {
    fn of(config: &RedisConfig) -> Self {
        if let Some(conflict) = config.conflict() {
            return Self::Invalid(conflict);
        }
        match config.endpoint.clone() {
            Endpoint::Tcp { server, tls, .. } => {
                Self::Tcp(Box::new(RemoteHost::new(server).with_attempt_delay(ATTEMPT_DELAY)), tls)
            }
            Endpoint::Unix { path, .. } => Self::Unix(path),
            Endpoint::Sentinel(_) | Endpoint::Cluster { .. } => Self::Invalid("expected the address of one server"),
        }
    }
}

impl Dialer {
    pub(crate) fn new(config: RedisConfig) -> Self {
        Self {
            target: Target::of(&config),
            authenticator: Authenticator::new(config.user.clone(), config.password.clone(), config.tls().cloned()),
            timeouts: SharedTimeouts::default(),
            log: Arc::default(),
            failover_check: None,
            announcer: None,
            lost_requests: AtomicU64::new(0),
            is_for_redlock: false,
            config,
        }
    }

    /// Returns a dialer that connects only to an independent server.
    pub(crate) fn for_redlock(config: RedisConfig) -> Self {
        let mut dialer = Self::new(config);
        dialer.is_for_redlock = true;
        if let Some(conflict) = dialer.config.redlock_conflict() {
            dialer.target = Target::Invalid(conflict);
        }
        dialer
    }

    /// Returns a dialer for one server of this deployment. The new dialer shares this dialer's timeouts and accepted
    /// credentials.
    pub(crate) fn for_server(&self, server: Address, role: Role) -> Self {
        let endpoint = Endpoint::Tcp { server, tls: self.config.tls().cloned(), role };
        Self {
            timeouts: self.timeouts.clone(),
            // A log reports each change of server as a failover. So only the successive primaries of a Sentinel service
            // share a log, and every other server gets its own.
            log: if role == Role::Primary { Arc::clone(&self.log) } else { Arc::default() },
            authenticator: self.authenticator.for_other_server(),
            ..Self::new(RedisConfig { endpoint, ..self.config.clone() })
        }
    }

    pub(crate) fn majority_timeout(&self) -> Duration {
        MAJORITY_TIMEOUT.min(self.timeouts.request() / 2)
    }

    /// Resolves if a failover replaces the server. A request polls this future only while it waits for a connection, or
    /// while its response is overdue.
    pub(crate) async fn replaced(&self) {
        match &self.failover_check {
            Some(check) => check().await,
            None => pending().await,
        }
    }

    pub(crate) async fn dial(&self) -> Result<Wire> {
        let open = |credentials| self.open(credentials).map_err(|error| self.with_origin(error));
        let check = |wire| permissions::check(wire, &self.config, self.is_for_redlock);
        let wire = self.authenticator.authenticate(&self.timeouts, open, check).await;
        // No command about a lock has been sent yet, so the failure had no effect.
        wire.map_err(|error| error.without_effect().in_context(format_args!("connecting to {}", self.config.endpoint)))
    }

    /// If the server is unreachable and its address was announced, adds the announcer and its advice to `error`.
    fn with_origin(&self, error: Error) -> Error {
        let Some(Announcer { name, settings }) = self.announcer else { return error };
        if error.kind() != ErrorKind::Unavailable {
            return error;
        }
        let origin = format!("{name} announced this address; behind NAT or port mapping, {settings}");
        // A refused connection normally does not count as short-lived. Here it should, because a failover may replace
        // this server. So the new error omits the original cause.
        Error::new(error.kind(), format!("{error}; {origin}"))
    }

    /// Opens a connection for subscriptions to the server that `wire` is connected to.
    pub(crate) async fn dial_pubsub(&self, wire: &Wire) -> Result<PubSub> {
        let open = |credentials: CredentialSet| async move {
            let open = self.open_pubsub(wire.address, &credentials);
            Ok((self.timeouts.connect_deadline().run("the server", open).await?, credentials))
        };
        // A connection for subscriptions cannot send other commands, so the check needs a second connection.
        let check = |(pubsub, credentials): (PubSub, CredentialSet)| async move {
            permissions::check(self.open(credentials.clone()).await?, &self.config, self.is_for_redlock).await?;
            Ok((pubsub, credentials))
        };
        let (pubsub, _) = self.authenticator.authenticate(&self.timeouts, open, check).await?;
        Ok(pubsub)
    }

    async fn open_pubsub(&self, address: Option<SocketAddr>, credentials: &CredentialSet) -> Result<PubSub> {
        let login = credentials.login.clone().or_else(|| self.login_without_password());
        let handshake = self.handshake(login.as_ref());
        match (&self.target, address) {
            (Target::Tcp(host, tls), Some(address)) => {
                let tls = credentials.tls.load(tls.as_ref(), &host.address().host).await?;
                handshake.pubsub(Stream::connect(address, tls.as_ref()).await?.with_response_limit()).await
            }
            (Target::Unix(path), _) => handshake.pubsub(connect_unix(path).await?).await,
            _ => Err(Error::new(ErrorKind::Unexpected, "the connection has no address")),
        }
    }

    /// Returns one address for each distinct primary that the host name leads to. Returns an empty list unless the host
    /// name has several addresses.
    pub(crate) async fn primaries(&self) -> Result<Vec<SocketAddr>> {
        let Target::Tcp(host, tls) = &self.target else { return Ok(Vec::new()) };
        let addresses = &host.resolve().await?;
        if addresses.len() == 1 {
            return Ok(Vec::new());
        }
        let accepted = self.authenticator.accepted().unwrap_or_default();
        let tls = accepted.tls.load(tls.as_ref(), &host.address().host).await?;
        let login = accepted.login.or_else(|| self.login_without_password());
        let primary_run_id = async |address: SocketAddr| {
            let mut wire = self.connect(address, tls.as_ref(), login.as_ref()).await.ok()?;
            let info = wire.info().await?;
            if info.get("role") != Some("master") {
                return None;
            }
            info.get("run_id").map(str::to_owned)
        };
        let limit = self.timeouts.request() / 3;
        let run_ids = join_all(addresses.iter().map(|address| timeout(limit, primary_run_id(*address)))).await;

        let mut by_run_id = BTreeMap::new();
        for (address, run_id) in addresses.iter().zip(run_ids) {
            if let Ok(Some(run_id)) = run_id {
                by_run_id.insert(run_id, *address);
            }
        }
        Ok(by_run_id.into_values().collect())
    }

    async fn open(&self, credentials: CredentialSet) -> Result<Wire> {
        let deadline = self.timeouts.connect_deadline();
        let login = credentials.login.or_else(|| self.login_without_password());
        let login = login.as_ref();
        match &self.target {
            Target::Tcp(host, tls) => {
                let tls = credentials.tls.load(tls.as_ref(), &host.address().host).await?;
                self.open_tcp(host, tls.as_ref(), login, deadline).await
            }
            Target::Unix(path) => self.open_unix(path, login, deadline).await,
            Target::Invalid(reason) => Err(Error::new(ErrorKind::InvalidConfig, *reason)),
        }
    }

    async fn open_unix(&self, path: &Path, login: Option<&Login>, deadline: Deadline) -> Result<Wire> {
        let connect = async { self.handshake(login).wire(connect_unix(path).await?).await };
        deadline.run("the server", connect).await
    }

    /// Connects to one of the addresses of `host`, and prefers a server that can grant locks.
    async fn open_tcp(
        &self,
        host: &RemoteHost,
        tls: Option<&TlsClient>,
        login: Option<&Login>,
        deadline: Deadline,
    ) -> Result<Wire> {
        // A server that cannot grant locks is used only if no other address works. Such a server is better than none:
        // the client can still inspect its locks, and its errors explain why it cannot grant any.
        let last_resort = &Mutex::new(None);
        let attempt = |address, has_other_addresses| async move {
            let mut wire = self.connect(address, tls, login).await?;
            let cannot_grant = |info: Info| info.get("role") == Some("slave") || info.get("loading") == Some("1");
            if has_other_addresses && !self.config.is_proxied && wire.info().await.is_some_and(cannot_grant) {
                lock(last_resort).replace(wire);
                return Err(Error::new(ErrorKind::Unavailable, "the server is a replica, or is loading its data"));
            }
            Ok(wire)
        };
        match host.connect(deadline, attempt).await {
            Ok(wire) => Ok(wire),
            Err(error) => lock(last_resort).take().ok_or(error),
        }
    }

    async fn connect(&self, address: SocketAddr, tls: Option<&TlsClient>, login: Option<&Login>) -> Result<Wire> {
        let stream = Stream::connect(address, tls).await?.with_response_limit();
        let status = stream.status();
        let mut wire = Handshake { status: Some(&status), ..self.handshake(login) }.wire(stream).await?;
        wire.address = Some(address);
        Ok(wire)
    }

    /// Returns the configured user with an empty password. If it were given no password at all, the `redis` crate would
    /// skip authentication and ignore the user.
    fn login_without_password(&self) -> Option<Login> {
        let hint = match self.config.role() {
            Role::Sentinel => "sentinel_username was given without a password",
            _ => "a user was given without a password; for a password alone, use redis://:password@host",
        };
        self.config.user.clone().map(|user| Login { user: Some(user), password: Secret::new(""), hint: Some(hint) })
    }

    fn handshake<'a>(&'a self, login: Option<&'a Login>) -> Handshake<'a> {
        Handshake { config: &self.config, login, is_for_redlock: self.is_for_redlock, status: None }
    }
}

#[cfg(unix)]
async fn connect_unix(path: &Path) -> Result<Stream> {
    Ok(Stream::connect_unix(path).await?.with_response_limit())
}

#[cfg(not(unix))]
async fn connect_unix(_path: &Path) -> Result<Stream> {
    Err(Error::new(ErrorKind::InvalidConfig, "Unix sockets are not supported on this platform; use redis://host"))
}
