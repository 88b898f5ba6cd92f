use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::join_all;
use lock_core::internal::ConnectionLog;
use lock_core::{Address, Error, ErrorKind, Result, Secret, Tls};
use lock_net::{Authenticator, Login, RemoteHost, SharedTimeouts, Stream, TlsClient};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, ProtocolVersion, RedisConnectionInfo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{AbortHandle, coop};
use tokio::time::timeout;

use crate::RedisConfig;
use crate::config::{Endpoint, Role};
use crate::error::classify_handshake;
use crate::info::Info;
use crate::subscriptions::Subscriptions;

/// How long one address is tried before the next one starts beside it. It outlasts the pause of a fork, since another
/// address may by mistake be another server, with other locks.
const ATTEMPT_DELAY: Duration = Duration::from_secs(1);

/// How many commands may wait to be written. Any more would only wait elsewhere.
const QUEUE: usize = 1024;

/// A connection that is logged in, and the task that drives it until this is dropped.
pub(crate) struct Wire {
    pub(crate) redis: MultiplexedConnection,
    /// Each request that is under way has a clone.
    pub(crate) requests: Arc<()>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    /// `None` for a Unix socket.
    pub(crate) address: Option<SocketAddr>,
    driver: AbortHandle,
}

impl Wire {
    /// Returns `None` if `INFO` is denied or fails.
    async fn info(&mut self) -> Option<Info> {
        redis::cmd("INFO").query_async(&mut self.redis).await.ok().map(Info)
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Opens the connections to one server.
pub(crate) struct Dialer {
    pub(crate) config: RedisConfig,
    pub(crate) timeouts: SharedTimeouts,
    pub(crate) log: Arc<ConnectionLog>,
    target: Target,
    authenticator: Arc<Authenticator>,
}

enum Target {
    Tcp(Box<RemoteHost>, Option<Tls>),
    Unix(PathBuf),
    /// A configuration that only the router can serve.
    NotStandalone,
}

impl Dialer {
    pub(crate) fn new(config: RedisConfig) -> Self {
        let target = match config.endpoint.clone() {
            Endpoint::Tcp { server, tls, .. } => {
                Target::Tcp(Box::new(RemoteHost::new(server).with_attempt_delay(ATTEMPT_DELAY)), tls)
            }
            Endpoint::Unix(path) => Target::Unix(path),
            Endpoint::Sentinel(_) => Target::NotStandalone,
        };
        let authenticator = Arc::new(Authenticator::new(config.user.clone(), config.password.clone()));
        Self { config, timeouts: SharedTimeouts::default(), log: Arc::default(), target, authenticator }
    }

    /// Returns a dialer that refuses to connect if `config` has sentinels or replicas.
    pub(crate) fn standalone(config: RedisConfig) -> Self {
        let dialer = Self::new(config);
        if dialer.config.replicas == 0 { dialer } else { Self { target: Target::NotStandalone, ..dialer } }
    }

    /// Returns a dialer for the primary at `server`, which shares this one's timeouts, log and accepted credentials.
    pub(crate) fn for_primary(&self, server: Address) -> Self {
        let endpoint = Endpoint::Tcp { server, tls: self.config.tls().cloned(), role: Role::Primary };
        Self {
            timeouts: self.timeouts.clone(),
            log: Arc::clone(&self.log),
            authenticator: Arc::clone(&self.authenticator),
            ..Self::new(RedisConfig { endpoint, ..self.config.clone() })
        }
    }

    pub(crate) async fn dial(&self) -> Result<Wire> {
        let wire = self.authenticator.authenticate(&self.timeouts, |login| self.open(login)).await;
        // No command about a lock was sent.
        wire.map_err(|error| error.without_effect().in_context(format_args!("connecting to {}", self.config.endpoint)))
    }

    /// Returns one address for each distinct primary that the host name leads to, if it has several addresses.
    pub(crate) async fn primaries(&self) -> Result<Vec<SocketAddr>> {
        let Target::Tcp(host, tls) = &self.target else { return Ok(Vec::new()) };
        let addresses = &host.resolve().await?;
        if addresses.len() == 1 {
            return Ok(Vec::new());
        }
        let tls = TlsClient::load(tls.as_ref(), &host.address().host).await?;
        let login = self.authenticator.accepted().or_else(|| self.login_without_password());
        let identify = async |address: SocketAddr| {
            let info = self.connect(address, tls.as_ref(), login.as_ref()).await.ok()?.info().await?;
            Some((info.get("run_id").filter(|_| info.get("role") == Some("master"))?.to_owned(), address))
        };
        let limit = self.timeouts.request() / 3;
        let servers = join_all(addresses.iter().map(|address| timeout(limit, identify(*address)))).await;
        Ok(BTreeMap::from_iter(servers.into_iter().flatten().flatten()).into_values().collect())
    }

    async fn open(&self, login: Option<Login>) -> Result<Wire> {
        let deadline = self.timeouts.connect_deadline();
        let login = login.or_else(|| self.login_without_password());
        let login = login.as_ref();
        let (host, tls) = match &self.target {
            Target::Tcp(host, tls) => (host, &TlsClient::load(tls.as_ref(), &host.address().host).await?),
            Target::Unix(path) => {
                let connect = async { self.handshake(connect_unix(path).await?, login).await };
                return deadline.run("the server", connect).await;
            }
            Target::NotStandalone => {
                let message = "Redlock needs independent servers; use the Redis backend for Sentinel and replicas";
                return Err(Error::new(ErrorKind::InvalidConfig, message));
            }
        };
        // A server that cannot grant locks is the last resort. It can still be inspected, and reports why it cannot.
        let last_resort = &Mutex::new(None);
        let attempt = |address, has_others| async move {
            let mut wire = self.connect(address, tls.as_ref(), login).await?;
            let is_unfit = |info: Info| info.get("role") == Some("slave") || info.get("loading") == Some("1");
            if has_others && wire.info().await.is_some_and(is_unfit) {
                last_resort.lock().unwrap_or_else(PoisonError::into_inner).replace(wire);
                return Err(Error::new(ErrorKind::Unavailable, "the server is a replica, or is loading its data"));
            }
            Ok(wire)
        };
        let wire = host.connect(deadline, attempt).await;
        wire.or_else(|error| last_resort.lock().unwrap_or_else(PoisonError::into_inner).take().ok_or(error))
    }

    async fn connect(&self, address: SocketAddr, tls: Option<&TlsClient>, login: Option<&Login>) -> Result<Wire> {
        let stream = Stream::connect(address, tls).await?;
        let status = stream.status();
        let mut wire = self.handshake(stream, login).await.map_err(|error| status.failure().unwrap_or(error))?;
        wire.address = Some(address);
        Ok(wire)
    }

    /// Without a password, the client crate would skip authentication and ignore the user.
    fn login_without_password(&self) -> Option<Login> {
        let hint = match self.config.role() {
            Role::Sentinel => "sentinel_username was given without a password",
            _ => "a user was given without a password; for a password alone, use redis://:password@host",
        };
        self.config.user.clone().map(|user| Login { user: Some(user), password: Secret::new(""), hint: Some(hint) })
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        login: Option<&Login>,
    ) -> Result<Wire> {
        let mut info = RedisConnectionInfo::default()
            .set_db(self.config.database.into())
            // With RESP3, messages about releases arrive on the same connection as responses.
            .set_protocol(ProtocolVersion::RESP3)
            .set_skip_set_lib_name();
        let mut secret = &Secret::new("");
        if let Some(Login { user, password, .. }) = login {
            info = info.set_password(password.expose());
            if let Some(user) = user {
                info = info.set_username(user.expose());
            }
            // A user without a password may be a misplaced password.
            secret = user.as_ref().filter(|_| password.expose().is_empty()).unwrap_or(password);
        }
        let subscriptions = Arc::new(Subscriptions::new());
        let receiver = Arc::clone(&subscriptions);
        let settings = AsyncConnectionConfig::new()
            // Each request has its own timeout.
            .set_response_timeout(None)
            .set_connection_timeout(None)
            .set_pipeline_buffer_size(QUEUE)
            .set_push_sender(move |push| receiver.push(push));
        let options = "sentinels use sentinel_username, and sentinel_password or sentinel_password_file";
        let hint = login.and_then(|login| login.hint).or((self.config.role() == Role::Sentinel).then_some(options));
        let dialed = MultiplexedConnection::new_with_config(&info, stream, settings).await;
        let (redis, driver) = dialed.map_err(|error| classify_handshake(error, secret).with_rejection_hint(hint))?;
        let requests = Arc::new(());
        let driver = tokio::spawn(drive(driver, Arc::downgrade(&requests))).abort_handle();
        Ok(Wire { redis, requests, subscriptions, address: None, driver })
    }
}

/// Drives a connection, and takes its turns when that is best for the callers.
///
/// If there are several callers, it waits for all that are ready now, so that their requests are sent together. That
/// costs both sides less than one write for each.
///
/// If there is only one, nothing should come between an answer and the next request. On a multi-threaded runtime, a
/// task that is woken runs at once, in the same turn as the task that woke it. But that works only three times in a
/// row, and here it takes four: keeper, caller, keeper, and the driver again. The last one would wake another thread.
/// So the driver uses up its turn, and the keeper begins a new one.
async fn drive(driver: impl Future<Output = ()>, requests: Weak<()>) {
    let mut driver = pin!(driver);
    let is_shared = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
    let mut gave_way = false;
    poll_fn(|cx| {
        // One of them belongs to the connection.
        let has_several = requests.strong_count() > 2;
        gave_way = has_several && !gave_way;
        if gave_way {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let ended = driver.as_mut().poll(cx);
        while is_shared && !has_several && coop::has_budget_remaining() {
            if let Poll::Ready(unit) = coop::poll_proceed(cx) {
                unit.made_progress();
            }
        }
        ended
    })
    .await;
}

#[cfg(unix)]
async fn connect_unix(path: &Path) -> Result<tokio::net::UnixStream> {
    tokio::net::UnixStream::connect(path).await.map_err(lock_net::io_error)
}

#[cfg(not(unix))]
async fn connect_unix(_path: &Path) -> Result<Stream> {
    Err(Error::new(ErrorKind::InvalidConfig, "Unix sockets are not supported on this platform; use redis://host"))
}
